//! Records of the Raft state: tablets, servers, WAL fences, definitions, the refresh state of derived tables, and claims.

use common::ids::{Epoch, Incarnation, ProcedureId, RunId, Seq, ServerId, TableId};
use common::key::KeyRange;
use common::schema::TableSpec;
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::{Backfill, DeltaState, ExpiredInput, FollowedInput, MissingColumns};
use protocol::config::LogKind;
use serde::{Deserialize, Serialize};

/// A tablet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tablet {
    /// Its table.
    pub table: TableId,
    /// Its rows.
    pub range: KeyRange,
    /// Grows with every assignment; 0: never assigned.
    pub epoch: Epoch,
    /// Its owner and the owner's incarnation; `None` while it waits for one.
    pub owner: Option<(ServerId, Incarnation)>,
    /// Whether the owner has reported it open at this epoch.
    pub open: bool,
    /// The incarnations whose logs may hold what it has not flushed, oldest first: the one that its manifest names, and all that
    /// were given it since. They may have acknowledged writes before their report arrived, so they count from the
    /// assignment on.
    pub logs: Vec<WalRef>,
    /// When it was last assigned, by the leader's wall clock.
    pub assigned_at: Micros,
    /// The procedure that has it.
    #[serde(default)]
    pub procedure: Option<ProcedureId>,
    /// The object store must hold a manifest of at least this epoch. `None`: the tablet may not have a manifest yet.
    #[serde(default)]
    pub manifest_epoch: Option<Epoch>,
}

impl Tablet {
    /// A tablet that a split, merge, clone or restore has created together with its first manifest.
    #[must_use]
    pub fn with_manifest(table: TableId, range: KeyRange) -> Self {
        Self { manifest_epoch: Some(Epoch(0)), ..Self::new(table, range) }
    }

    /// Takes the tablet from its owner. An open tablet has a manifest, which a stored state may not record.
    pub(crate) fn release(&mut self) {
        if self.open {
            self.manifest_epoch = Some(self.epoch);
        }
        (self.owner, self.open) = (None, false);
    }

    /// A tablet that nobody has owned.
    #[must_use]
    pub fn new(table: TableId, range: KeyRange) -> Self {
        Self {
            table,
            range,
            epoch: Epoch(0),
            owner: None,
            open: false,
            logs: Vec::new(),
            assigned_at: Micros::default(),
            procedure: None,
            manifest_epoch: None,
        }
    }
}

/// Identifies the WAL of one tablet server incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WalRef {
    /// The server.
    pub server: ServerId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Where that incarnation writes.
    pub log: LogKind,
}

/// A log in the object store that was ended: whoever takes over reads it up to there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// Whose log.
    pub server: ServerId,
    /// Of which incarnation.
    pub incarnation: Incarnation,
    /// Number of the object that ends it.
    pub position: u64,
}

/// A tablet server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its newest incarnation; 0: it has never reported.
    pub incarnation: Incarnation,
    /// Whether that incarnation goes on.
    pub live: bool,
    /// Where its RPC listens.
    pub address: String,
    /// Where its newest incarnation writes its log.
    pub log: LogKind,
    /// Whether an operator wants it empty.
    #[serde(default)]
    pub draining: bool,
}

/// An applied definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The table it makes.
    pub table: TableId,
    /// As the compiler wrote it.
    pub document: String,
    /// Of its resolved plan.
    pub fingerprint: String,
    /// Names of the tables it reads, as its SQL has them, sorted.
    pub inputs: Vec<String>,
    /// Whether it rests.
    pub paused: bool,
    /// When it was last changed; when it was retired.
    pub applied_at: Micros,
    /// The version of all definitions that its last change made; 0: unknown.
    #[serde(default)]
    pub change: u64,
    /// Of a retired one that was changed in its place: the spec that its table had. That table has gone on under the next definition,
    /// and is not this one's to rename or drop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place: Option<Box<TableSpec>>,
}

/// The refresh state of a derived table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DerivedState {
    /// Its newest version; 0: nothing published.
    pub version: Seq,
    /// When that was published.
    #[serde(default)]
    pub published_at: Micros,
    /// Output times computed at least once.
    pub windows: RangeSet,
    /// Output times computed from complete inputs.
    pub complete: RangeSet,
    /// Output times due by force.
    pub forced: RangeSet,
    /// Output times due for added columns. Kept apart, so that whatever else forces them has them computed whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacking: Option<MissingColumns>,
    /// What somebody has had computed anew, until all of it is.
    #[serde(default)]
    pub backfill: Option<Backfill>,
    /// Up to when it had computed all that its schedule let it, as far as a runner has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caught_up: Option<Micros>,
    /// Rows that have come for windows which no change makes due.
    #[serde(default)]
    pub late_rows: u64,
    /// How often it was resumed, or had windows ordered anew.
    #[serde(default)]
    pub resumed: u64,
    /// How far it has followed each input, by input.
    pub inputs: Vec<FollowedInput>,
    /// What was published after the base of the oldest live claim.
    pub since_base: Vec<(RangeSet, Seq)>,
    /// Published runs that some tablet has not yet reported as applied, in version order.
    pub runs: Vec<(RunId, Seq)>,
    /// Aborted runs whose staged rows are still to be dropped.
    pub aborted: Vec<AbortedRun>,
    /// The newest runs that somebody has ended: who asks again is told that it is done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cancelled: Vec<RunId>,
    /// The table that it began as a clone of, and the version that the clone has at least: up to there both have the same seqs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clone_of: Option<(TableId, Seq)>,
    /// The masters' state was restored or a WAL was given up, so a tablet may have a later version than this state.
    #[serde(default)]
    pub unverified: bool,
    /// Its hidden state and the cost of its rebuild; `None` if no run has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delta: Option<DeltaState>,
    /// The windows that stay frozen although the retention of an input has become longer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<ExpiredInput>,
}

impl DerivedState {
    /// Output times that are due whatever has changed of the inputs.
    #[must_use]
    pub fn due_anyway(&self) -> RangeSet {
        self.lacking.as_ref().map_or_else(|| self.forced.clone(), |lacking| self.forced.union(&lacking.windows))
    }
}

/// A run that will never be published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedRun {
    /// The run.
    pub run: RunId,
    /// When it was aborted, by the leader's wall clock.
    pub at: Micros,
}

/// A runner's right to some windows of a derived table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The derived table.
    pub table: TableId,
    /// The run it was given for.
    pub run: RunId,
    /// The definition it computes.
    pub fingerprint: String,
    /// Output times; everything for a claim of the whole table.
    pub windows: RangeSet,
    /// The run may write any row of the table.
    pub whole: bool,
    /// The version its difference is taken against.
    pub base: Seq,
    /// The runner's name.
    pub runner: String,
    /// When it was given.
    #[serde(default)]
    pub since: Micros,
    /// Whether it has the short TTL. It is replicated, so that a restarted master also frees the claim of a dead runner early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub short_ttl: bool,
}

impl Claim {
    /// Whether two claims of one table could write the same rows.
    #[must_use]
    pub fn overlaps(&self, windows: &RangeSet, whole: bool) -> bool {
        self.whole || whole || !self.windows.intersect(windows).is_empty()
    }
}
