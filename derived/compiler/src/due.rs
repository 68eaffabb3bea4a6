//! Refresh scheduling: a pure function from a snapshot of the cluster ([`Facts`]) to a [`Decision`] for each derived table.
//!
//! A window is *due* in any of these cases:
//!
//! - It was never computed.
//! - It was forced, by a backfill or a changed definition.
//! - It is *dirty*: an input changed in the range that it reads.
//! - It was computed before its inputs were complete, and they are complete now.
//!
//! A due window runs when each input meets its `need` and no ancestor has a due window that affects it. A failed, paused or
//! throttled ancestor is not waited for, and the run lists it in [`PlannedRun::mixed_with`]. Each table sees its inputs
//! as they are at its own cut.
//!
//! - `decider`: caches decisions and re-evaluates only the tables that changed.
//! - `table`: the decision for one table.
//! - `inputs`: the completeness and pending work of a table's inputs.
//! - `at_cut`: the inputs of a table at its cut.
//! - `clock`: the clock and expiry as causes of runs.
//! - `frozen`: windows whose input rows have expired.
//! - `missed`: windows of lifetime totals that froze before a run had counted their rows.
//! - `stretch`: skips over consecutive windows with the same state.
//! - `group`: batches windows into runs.

mod at_cut;
mod clock;
mod decider;
mod frozen;
mod group;
mod inputs;
mod missed;
mod stretch;
mod table;

use crate::artifact::{Artifact, Input};
use common::ids::TableId;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use protocol::catalog::Catalog;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use at_cut::{AtCut, Loads};
pub use clock::TableClock;
pub use decider::Decider;
pub use frozen::{expired_results, frozen, frozen_until, returning_rows_warning, why_frozen};
pub use inputs::{loader_watermark, watermark};
pub use missed::{NORMAL_LAG, expired_changes, missed};

/// Everything a decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// Wall clock. Windows that begin after it never run.
    pub now: Micros,
    /// Tables, published versions, watermarks, pauses and claims.
    pub catalog: &'a Catalog,
    /// Compiled definitions by name; those of the catalog that decode.
    pub artifacts: &'a BTreeMap<String, Arc<Artifact>>,
    /// The earliest event time of each table that has rows, as a value of its time column: of raw tables, and of
    /// derived ones without windows.
    pub earliest: &'a BTreeMap<TableId, Micros>,
    /// How far the raw tables are complete at the newest cut.
    pub loads: &'a Loads,
    /// Windows that changes past the cursor reach, by (derived table, input); see [`Artifact::dirty`].
    pub pending: &'a BTreeMap<(TableId, TableId), RangeSet>,
    /// Failed windows of derived tables, until they succeed. Those that have retries left do not wait for a schedule.
    pub failures: &'a BTreeMap<TableId, Vec<Failure>>,
    /// When each derived table's last runs ended.
    pub last_run: &'a BTreeMap<TableId, LastRun>,
    /// Up to when each derived table with a schedule has computed all that was due.
    pub idle: &'a BTreeMap<TableId, Micros>,
    /// What each table reads. One without an entry reads the newest versions.
    pub cuts: &'a BTreeMap<TableId, AtCut>,
    /// Windows of one run at most; at least 1.
    pub max_windows: usize,
}

/// Why complete windows run again.
pub const LATE_DATA: &str = "late data";
/// Why windows run that are right but for columns which they [lack](protocol::catalog::MissingColumns).
pub const ADDED_COLUMN: &str = "added column";

/// When the last runs of a table ended. Repairs have a clock of their own: were there one for both, whichever runs more often would
/// keep the other resting for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// The last one for [`LATE_DATA`].
    pub repair: Micros,
    /// The last one for any other reason.
    pub other: Micros,
}

impl LastRun {
    /// After a first run, which starts both clocks.
    #[must_use]
    pub fn at(ended: Micros) -> Self {
        Self { repair: ended, other: ended }
    }

    /// Another one has ended.
    pub fn note(&mut self, reason: &str, ended: Micros) {
        *(if reason == LATE_DATA { &mut self.repair } else { &mut self.other }) = ended;
    }
}

/// Windows of which the last run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The windows; everything for a table without windows.
    pub windows: RangeSet,
    /// Failed attempts in a row.
    pub attempts: u32,
    /// When the last one ended.
    pub at: Micros,
    /// Why, for people.
    pub error: String,
    /// The data test that failed, if that was the cause.
    pub test: Option<String>,
}

impl Failure {
    /// The failure of all windows of a table that no process runs. It counts as having used all retries.
    #[must_use]
    pub fn without_runner(at: Micros, error: String) -> Self {
        Self { windows: RangeSet::all(), attempts: u32::MAX, at, error, test: None }
    }

    /// Whether this is a failure [without a runner](Self::without_runner), for which no attempt was made.
    #[must_use]
    pub fn lacks_runner(&self) -> bool {
        self.attempts == u32::MAX
    }
}

/// What to do with one derived table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// `dataset.name`.
    pub table: String,
    /// All that is due, run now or not; everything for a table without windows.
    pub due: RangeSet,
    /// Those of them that run now or soon.
    pub soon: RangeSet,
    /// See [`protocol::catalog::cuts::Contents::unsettled`].
    pub unsettled: RangeSet,
    /// See [`protocol::catalog::cuts::Contents::stalled`].
    pub stalled: BTreeMap<String, RangeSet>,
    /// The decision is not for the newest cut, at which more may be due, or it waits for a cut that is about to be made.
    pub is_behind: bool,
    /// It has no cut for which it may run.
    pub awaits_cut: bool,
    /// Windows that would be due too if an input were complete there. Further on it is: in between it has failed, or waits itself.
    pub blocked: RangeSet,
    /// Of a table with a schedule: windows that ancestors are about to make due, if their runs change anything.
    pub coming: RangeSet,
    /// Windows that ancestors will reach by themselves, at once or after a rest, and that could be computed then.
    pub awaited: RangeSet,
    /// The ancestors that hold up changes for this table: they have failed, are paused or broken, or wait for their schedule.
    pub held_by: Vec<String>,
    /// Windows whose last run has failed.
    pub failed: RangeSet,
    /// What to run, the most urgent first. Runs of one table that are `whole` must not overlap.
    pub runs: Vec<PlannedRun>,
    /// What waits, and for what.
    pub waits: Vec<Wait>,
    /// Something due waits for nothing but the least time between two runs.
    pub rests: bool,
    /// Nothing before it is computed; `None`: no input row yet, or no windows.
    pub start: Option<Micros>,
    /// The start of the first window that the clock does not allow yet; `None` for a table without windows.
    pub open: Option<Micros>,
    /// The first of the windows that wait for an input's watermark. All later ones wait too.
    pub beyond_watermark: Option<TimeRange>,
    /// The end of the gap-free complete part; `None`: there is none.
    pub watermark: Option<Micros>,
    /// Windows that are never computed again: an input no longer holds all that they read, or they keep rows of an earlier definition.
    pub frozen: RangeSet,
    /// Windows that no change makes due: the frozen ones, and with `late: ignore` all that are published. Rows for them are counted.
    pub closed: RangeSet,
    /// Inputs of which only what is complete is read: rows before these values of their time column.
    pub read_until: BTreeMap<String, Micros>,
}

/// A run to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRun {
    /// Its windows, one after the other; `None`: the table has none.
    pub range: Option<(Micros, Micros)>,
    /// The run may write any row: it must claim the whole table.
    pub whole: bool,
    /// All inputs are complete and settled for these windows.
    pub complete: bool,
    /// As the run log calls it.
    pub reason: &'static str,
    /// Ancestors with due windows that this run does not wait for.
    pub mixed_with: Vec<String>,
    /// The scheduled time that its SQL uses.
    pub run_time: Option<Micros>,
}

/// Windows that do not run yet, or never: due and blocked ones, the first that waits for its inputs to be complete, and frozen ones that
/// something would make due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The windows; everything for a table without windows.
    pub windows: RangeSet,
    /// For people.
    pub why: String,
}

/// Decides for every compiled table, ancestors first.
#[must_use]
pub fn decide(facts: &Facts<'_>) -> Vec<Decision> {
    let mut decider = Decider::default();
    decider.decide_all(facts);
    decider.into_decisions()
}

/// The windows that changes of an input at these event times add to [`Facts::pending`].
///
/// Of an input of which only what is complete is read, rows from `read_until` on add none that is still `dirty`: it is computed again
/// once all that it reads is complete, and until then it would be without them, however often it ran.
#[must_use]
pub fn pending(artifact: &Artifact, input: &Input, changed: &RangeSet, read_until: Option<Micros>, dirty: &RangeSet) -> RangeSet {
    let Some(until) = read_until else { return artifact.dirty(input, changed) };
    let read = changed.intersect(&RangeSet::of(Micros::MIN, until));
    let unread = artifact.dirty(input, &changed.subtract(&read));
    artifact.dirty(input, &read).union(&unread.subtract(dirty))
}

/// The part of a table's decision that its descendants depend on. Times are instants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TableState {
    /// Due windows that run now or soon: descendants wait for them.
    unsettled: RangeSet,
    /// Windows that will be computed without anybody's doing: who wants to see a descendant fresh waits for them.
    expected: RangeSet,
    /// Windows that hold stale rows which nobody waits for, by the ancestor (or this table) that is stuck.
    mixed: BTreeMap<String, RangeSet>,
    /// Windows that lack changes of the sources, by the table (an ancestor or this one) that holds the changes up.
    outdated: BTreeMap<String, RangeSet>,
    /// Windows that readers wait for until a backfill is published, by the table (an ancestor or this one) whose it is.
    held: BTreeMap<String, RangeSet>,
    /// Windows computed from complete inputs, and the time before the first.
    complete: RangeSet,
    /// It has a version.
    published: bool,
    /// It has no rows before.
    begin: Option<Micros>,
}

#[cfg(test)]
mod tests;
