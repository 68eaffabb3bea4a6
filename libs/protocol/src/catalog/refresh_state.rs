//! The refresh state of a derived table: its published version, computed and forced windows, input cursors and active runs.

use super::delta_state::{DeltaState, TimeCursors};
use common::ids::{RunId, Seq, TableId};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use serde::{Deserialize, Serialize};

/// Where a derived table stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefreshState {
    /// The derived table.
    pub table: TableId,
    /// Its newest version; 0: nothing published.
    pub version: Seq,
    /// When that was published.
    #[serde(default)]
    pub published_at: Micros,
    /// Output times that have been computed at least once.
    pub windows: RangeSet,
    /// Output times computed from complete inputs.
    pub complete: RangeSet,
    /// Output times due by force (backfill, changed definition).
    pub forced: RangeSet,
    /// Those of them that are due for nothing but added columns, unless an input has changed there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacking: Option<MissingColumns>,
    /// How far it has followed each input.
    pub inputs: Vec<FollowedInput>,
    /// Live claims: the windows no other run may compute (everything for a claim of the whole table).
    pub claimed: RangeSet,
    /// The runs that have those claims, oldest first.
    #[serde(default)]
    pub under_way: Vec<ActiveRun>,
    /// The newest runs that somebody has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cancelled: Vec<RunId>,
    /// Windows that somebody has computed anew, until all are.
    #[serde(default)]
    pub backfill: Option<Backfill>,
    /// Up to when it had computed all that its schedule let it, as far as a runner has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caught_up: Option<Micros>,
    /// Rows that have come for frozen windows, or were left out by `late: ignore`, up to its cursors.
    #[serde(default)]
    pub late_rows: u64,
    /// How often it was resumed, or had windows ordered anew: each time all runners forget what has failed.
    #[serde(default)]
    pub resumed: u64,
    /// Published runs that some tablet has not yet reported as applied, oldest first.
    pub runs: Vec<(RunId, Seq)>,
    /// Whether the tablets may have a later version than this, after a restore of the masters or the loss of a WAL. Readers wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resyncing: bool,
    /// Its hidden state and the cost of its rebuild; `None` if no run has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delta: Option<DeltaState>,
    /// The windows that stay frozen although the retention of an input has become longer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<ExpiredInput>,
}

impl RefreshState {
    /// See [`DeltaState::times`].
    #[must_use]
    pub fn times(&self) -> Option<TimeCursors> {
        self.delta.as_ref()?.times
    }

    /// The windows of lifetime totals that froze before a run had counted their rows.
    #[must_use]
    pub fn missed(&self) -> RangeSet {
        self.expired.iter().filter(|entry| entry.is_missed).fold(RangeSet::empty(), |all, entry| all.union(&entry.windows))
    }
}

/// What an input had lost, and its reader had published, when the input's retention became longer or the reader fell behind it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredInput {
    /// The input's name, without an environment.
    pub input: String,
    /// Its rows before this time may have expired.
    pub before: Micros,
    /// Output times. Those of them that read such rows are frozen.
    pub windows: RangeSet,
    /// Whether rows of these windows may have expired before lifetime totals counted them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missed: bool,
}

/// Windows whose rows are those of a table with fewer columns, and right in these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingColumns {
    /// The columns that they do not have yet; one at least.
    pub columns: Vec<String>,
    /// Output times; everything for a table without windows.
    pub windows: RangeSet,
}

impl MissingColumns {
    /// What is left without some windows; `None` if nothing is.
    #[must_use]
    pub fn without(&self, windows: &RangeSet) -> Option<Self> {
        let windows = self.windows.subtract(windows);
        (!windows.is_empty()).then(|| Self { columns: self.columns.clone(), windows })
    }
}

/// A run that holds a claim on its windows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveRun {
    /// The run.
    pub run: RunId,
    /// Who runs it.
    pub runner: String,
    /// When it claimed them.
    pub since: Micros,
}

/// Windows that somebody wants computed anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// All of them, done or not: those still to do are due by force.
    pub windows: RangeSet,
    /// Whether tables that read them wait until all are published.
    pub hold: bool,
    /// Since when.
    pub since: Micros,
}

/// How far a derived table has followed one input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowedInput {
    /// The input.
    pub input: TableId,
    /// All changes up to here are in `dirty` or computed.
    pub cursor: VersionMap,
    /// Output times that changes of this input reach and no run has computed since.
    pub dirty: RangeSet,
}
