//! The specification of one run: its definition, its windows and its pinned input versions.
//!
//! A [`RunSpec`] holds everything that the run depends on, so any process can execute it.

use common::ids::RunId;
use common::ids::Seq;
use common::schema::Table;
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::artifact::{Artifact, OutputWindow, Query};
use protocol::catalog::cuts::Cut;
use protocol::catalog::{DeltaState, TimeCursors};
pub use query::Attempt;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// The number of runs that are not [small](RunSpec::small) and start together. They share the CPU cores.
pub const MAX_LARGE_RUNS: usize = 2;
/// The maximum number of rows that a small run reads. Such a run costs mostly overhead: planning, and commits that runs can share.
pub const MAX_SMALL_RUN_ROWS: u64 = 100_000;

/// One run, with everything that it depends on fixed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunSpec {
    /// The definition.
    pub artifact: Arc<Artifact>,
    /// Its fingerprint in the catalog.
    pub fingerprint: String,
    /// The table it makes.
    pub table: Arc<Table>,
    /// The version that the decision saw.
    pub seen: Seq,
    /// See [`protocol::rpc::master::Publish::resumed`].
    pub resumed: u64,
    /// What to compute; `None`: the table has no windows.
    pub ranges: Option<RangeSet>,
    /// No run has computed any of its windows before, so the table has no rows in them.
    pub first: bool,
    /// Columns that the table's rows in its windows lack, which are right in all others; empty: that is not known.
    pub added: Vec<String>,
    /// No run computes the windows before this time any more: an input has dropped what they read.
    pub frozen_until: Micros,
    /// It may write any row: it must claim the whole table.
    pub whole: bool,
    /// Windows for which all inputs are complete and settled; others than its own may be among them.
    pub complete: RangeSet,
    /// Why it runs, as the run log calls it.
    pub reason: String,
    /// Ancestors with due windows that it does not wait for.
    pub mixed_with: Vec<String>,
    /// What its windows have waited for, for people.
    pub waited_for: Vec<String>,
    /// The scheduled time that its SQL uses.
    pub run_time: Option<Micros>,
    /// The times that a delta reaches. `None` if the table does not follow expiry.
    #[serde(default)]
    pub times: Option<TimeCursors>,
    /// The cut at which its inputs are pinned.
    #[serde(default)]
    pub cut: Option<Cut>,
    /// Its cut fixes the time at which ages are judged, also for a rebuild.
    #[serde(default)]
    pub has_fixed_ages: bool,
    /// The last published run of the table that this runner knows of.
    #[serde(default)]
    pub previous_run: Option<RunId>,
    /// Whether the table's runs follow each other closely, under a stream of writes.
    #[serde(default)]
    pub is_streaming: bool,
    /// It surely reads few rows.
    pub small: bool,
    /// The columns of the inferred key by which the table's rows are stored; empty if there are none. The pipeline fills them in.
    #[serde(default)]
    pub key_layout: Vec<String>,
    /// The table's delta state at the cursors in [`PinnedInput::since`].
    #[serde(default)]
    pub delta: Option<DeltaState>,
    /// The windows that the run covers if it applies a delta; `None` if its table has no windows, or these are not ready for one.
    #[serde(default)]
    pub delta_windows: Option<DeltaWindows>,
    /// About how many windows its table has published.
    #[serde(default)]
    pub published_windows: u64,
    /// It stages nothing, and only reports the rows and windows that it would change.
    #[serde(default)]
    pub is_dry_run: bool,
    /// How it executes. The executor changes it after an attempt that has run out of memory or lost a worker.
    #[serde(default)]
    pub attempt: Attempt,
    /// The inputs at fixed versions.
    pub inputs: Vec<PinnedInput>,
}

/// The windows of a delta. They include [`RunSpec::ranges`], which are as many as one rebuild can hold.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeltaWindows {
    /// All are clean at the cursors, and have valid state.
    pub windows: RangeSet,
    /// Their `lookback` range.
    pub lookback: RangeSet,
    /// The rows that recomputing them reads, if they are like the windows of the table's last such run.
    pub rebuild_rows: Option<u64>,
}

/// An input at a fixed version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PinnedInput {
    /// The input.
    pub table: Arc<Table>,
    /// What the run reads of it.
    pub version: VersionMap,
    /// Windows that changes from the published cursor up to this version reach.
    pub pending: RangeSet,
    /// Rows among these changes that came for windows which no change makes due.
    pub late_rows: u64,
    /// The version at which the stored rows of the run's windows equal the SQL; `None` if some of them are due for another reason.
    pub since: Option<VersionMap>,
    /// The columns whose changes count.
    pub columns: Vec<String>,
    /// Rows from this value of its time column on are not read: they are not complete yet.
    pub read_until: Option<Micros>,
}

impl PinnedInput {
    /// The windows of a run over `windows` that are dirty once the run is published.
    #[must_use]
    pub fn still_dirty(&self, artifact: &Artifact, windows: &RangeSet) -> RangeSet {
        let unread = self.read_until.zip(artifact.input(&self.table.name)).map(|(until, input)| artifact.unread(input, until));
        self.pending.subtract(windows).union(&unread.map_or_else(RangeSet::empty, |unread| unread.intersect(windows)))
    }
}

impl RunSpec {
    /// The specification of an audit of the version `seen`, which computes nothing.
    #[must_use]
    pub fn of_audit(artifact: Arc<Artifact>, table: Arc<Table>, seen: Seq) -> Self {
        Self {
            fingerprint: artifact.fingerprint.clone(),
            artifact,
            table,
            seen,
            resumed: 0,
            ranges: None,
            first: false,
            added: Vec::new(),
            frozen_until: Micros::MIN,
            whole: false,
            complete: RangeSet::empty(),
            reason: "audit".into(),
            mixed_with: Vec::new(),
            waited_for: Vec::new(),
            run_time: None,
            times: None,
            cut: None,
            has_fixed_ages: false,
            previous_run: None,
            is_streaming: false,
            small: true,
            is_dry_run: false,
            attempt: Attempt::default(),
            delta: None,
            delta_windows: None,
            published_windows: 0,
            key_layout: Vec::new(),
            inputs: Vec::new(),
        }
    }

    /// The tables that it comes with: its own and those that it reads.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.inputs.iter().map(|input| &input.table).chain([&self.table])
    }

    /// Whether only the changes since the cursors of its inputs make it due.
    #[must_use]
    pub fn has_cursors(&self) -> bool {
        !self.inputs.is_empty() && self.inputs.iter().all(|input| input.since.is_some())
    }

    /// The times for which the stored rows stand.
    #[must_use]
    pub fn last_times(&self) -> TimeCursors {
        self.delta.as_ref().and_then(|delta| delta.times).unwrap_or_default()
    }

    /// The time at which a delta judges the ages of rows.
    #[must_use]
    pub fn aged_at(&self) -> Option<Micros> {
        self.times?.aged_at
    }

    /// The times at which the old and the new rows of an input are judged, if they expire.
    #[must_use]
    pub fn ages(&self, input: &PinnedInput) -> Option<(Micros, Micros)> {
        input.table.max_age().and(self.last_times().aged_at).zip(self.aged_at())
    }

    /// Whether rows of an input may have been written, or have expired, since its cursor.
    #[must_use]
    pub fn has_moved(&self, input: &PinnedInput) -> bool {
        input.since.as_ref() != Some(&input.version) || self.ages(input).is_some_and(|(from, to)| from < to)
    }

    /// Whether the delta plan decides when the clock makes the table due.
    #[must_use]
    pub fn ticks(&self) -> bool {
        self.artifact.uses_run_time && self.artifact.timing.schedule.is_none()
    }

    /// Whether the table may have hidden state rows at the version `base`.
    #[must_use]
    pub fn may_have_state(&self, base: Seq) -> bool {
        base != Seq::ZERO && self.delta.as_ref().is_none_or(|delta| delta.state_bytes > 0)
    }

    /// The run with the windows of its delta.
    #[must_use]
    pub fn for_delta(&self) -> Cow<'_, Self> {
        match self.delta_windows.as_ref().filter(|delta| self.ranges.as_ref() != Some(&delta.windows)) {
            Some(delta) => Cow::Owned(Self { ranges: Some(delta.windows.clone()), ..self.clone() }),
            None => Cow::Borrowed(self),
        }
    }

    /// The one query that covers all its windows and its `lookback` range. `None` if each window needs its own.
    #[must_use]
    pub fn single_query(&self, lookback: &RangeSet) -> Option<Query> {
        let span = self.ranges.as_ref().and_then(|windows| windows.union(lookback).joined(1).ranges().first().copied());
        let is_per_window = |window: &OutputWindow| window.per_window && span.is_some_and(|(start, end)| window.windows.next(start) < end);
        if self.artifact.window.as_ref().is_some_and(is_per_window) {
            return None;
        }
        <[Query; 1]>::try_from(self.artifact.queries(span)).ok().map(|[query]| query)
    }

    /// The windows it computes; everything for a table without windows.
    #[must_use]
    pub fn windows(&self) -> RangeSet {
        self.ranges.clone().unwrap_or_else(RangeSet::all)
    }
}
