//! Retry policy: records failed runs in the [table states](TableStates), and decides when their windows run again.
//!
//! A window first uses its `retries`. After that, each change that could repair it earns one more attempt:
//!
//! - A change of an input that reaches the window. Before a table has cursors, every change of an input counts.
//! - A publish of another window, if stored rows were involved, as in a `unique` test.
//! - Any other change of its [cause](failure_cause).

use super::peers::Scope;
use crate::detect::input_tracker::{InputTracker, Tick};
use crate::report::failure_bisect::Suspects;
use crate::report::failure_cause;
use crate::report::failures::{self, Failed, FailedTables};
use crate::report::table_states::TableStates;
use crate::run_spec::RunSpec;
use common::ids::TableId;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Reason};
use derived::Artifact;
use derived::due::{Decision, Failure};
use protocol::catalog::table_state::{FailureCause, FailureRecord};
use protocol::catalog::{Catalog, Definition, RefreshState};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// The delay before the attempt that a change earns, for each failed attempt. Under steady writes, a failing table thus runs ever
/// less often.
const DELAY_PER_ATTEMPT: Duration = Duration::from_secs(1);
/// The cap on that delay.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// A failure ends without a run only if inputs were polled this long after it. Another runner may have seen newer inputs.
const OBSERVATION_MARGIN: Duration = Duration::from_millis(500);

/// The failures of all tables, as one scheduler acts on them.
pub struct Retries {
    scope: Scope,
    started: Micros,
    /// What the runs in progress depend on.
    causes: HashMap<TableId, FailureCause>,
    /// Windows that input changes have reached during a run. The run may still fail on older versions.
    reached: HashMap<TableId, RangeSet>,
    suspects: Suspects,
    held: BTreeMap<TableId, Vec<Failure>>,
    shown: FailedTables,
}

impl Retries {
    /// The policy of a runner that starts at `started`.
    #[must_use]
    pub fn new(scope: Scope, started: Micros) -> Self {
        let (causes, reached, held, shown) = Default::default();
        Self { scope, started, causes, reached, suspects: Suspects::default(), held, shown }
    }

    /// See [`derived::due::Facts::failures`].
    #[must_use]
    pub fn held(&self) -> &BTreeMap<TableId, Vec<Failure>> {
        &self.held
    }

    /// The failures for status, alerts and metrics.
    #[must_use]
    pub fn shown(&self) -> &FailedTables {
        &self.shown
    }

    /// The ranges in which failing windows are still being searched.
    #[must_use]
    pub fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// Whether this runner takes up the end of a run at this time. A one-time updater leaves retries and intervals to its caller.
    #[must_use]
    pub fn remembers(&self, name: &str, ended: Micros) -> bool {
        ended >= self.started || !matches!(&self.scope, Scope::Once(own) if own == name)
    }

    /// Notes the start of a run.
    pub fn begun(&mut self, work: &RunSpec, tick: &Tick, tracker: &InputTracker) {
        let definition = tick.catalog.definition(&work.table.name);
        let cause = definition.and_then(|definition| failure_cause::current(definition, &tick.catalog, tracker, tick.now));
        self.causes.insert(work.table.id, cause.unwrap_or_default());
    }

    /// Ends the failures of the windows that a run has published.
    pub fn succeeded(&mut self, states: &mut TableStates, table: TableId, windows: &RangeSet) {
        self.causes.remove(&table);
        self.suspects.clear(table, windows);
        states.update(table, |state| failures::clear(&mut state.failures, windows));
    }

    /// Records a failed run. Returns false if it is not yet known which of its windows fail.
    pub fn failed(&mut self, states: &mut TableStates, work: &RunSpec, error: &Error, at: Micros) -> bool {
        let (table, windows, is_transient) = (work.table.id, work.windows(), failures::is_transient(error));
        let cause = self.causes.remove(&table).unwrap_or_default();
        self.suspects.clear(table, &windows);
        if !is_transient && work.artifact.window.as_ref().is_some_and(|window| self.suspects.split(table, &window.windows, &windows)) {
            return false;
        }
        let version = cause.version.filter(|_| failure_cause::involves_other_windows(&work.artifact, error));
        let failure = FailureRecord {
            windows,
            at,
            error: error.message.clone(),
            test: error.subject_of(Reason::DataTestFailed).map(str::to_owned),
            fingerprint: work.fingerprint.clone(),
            resumed: work.resumed,
            cause: FailureCause { version, ..cause },
            ..FailureRecord::default()
        };
        states.update(table, |state| failures::add(&mut state.failures, failure, is_transient));
        true
    }

    /// Gives all failed windows of a table their retries back.
    pub fn resume(&mut self, states: &mut TableStates, table: TableId) {
        self.suspects.clear(table, &RangeSet::all());
        states.update(table, |state| state.failures.iter_mut().for_each(|failure| failure.fingerprint.clear()));
    }

    /// Takes in the input changes that a tick has found.
    pub fn note_changes(&mut self, tick: &Tick) {
        for news in &tick.news {
            let reached = self.reached.entry(news.table).or_default();
            *reached = reached.union(&news.windows);
        }
    }

    /// Forgets the tables that have no definition any more.
    pub fn retain(&mut self, catalog: &Catalog) {
        let is_defined = |table: &TableId| catalog.table_by_id(*table).is_some_and(|table| catalog.definition(&table.name).is_some());
        self.causes.retain(|table, _| is_defined(table));
        self.reached.retain(|table, _| is_defined(table));
        self.held.retain(|table, _| is_defined(table));
        self.shown.retain(|table, _| is_defined(table));
        self.suspects.retain(is_defined);
    }

    /// Marks the failures of a table whose cause has changed. Call it only while no run of the table is in progress.
    pub fn find_changes(&mut self, states: &mut TableStates, definition: &Definition, tick: &Tick, tracker: &InputTracker) {
        let table = definition.table;
        if !self.may_change(definition) || states.get(table).failures.iter().all(|failure| failure.changed_at.is_some()) {
            self.reached.remove(&table);
            return;
        }
        let Some(cause) = failure_cause::current(definition, &tick.catalog, tracker, tick.now) else { return };
        let reached = self.reached.remove(&table).unwrap_or_default();
        let is_untracked = tick.catalog.published(table).is_none_or(|p| p.inputs.iter().any(|input| input.cursor.is_empty()));
        states.update(table, |state| {
            for failure in state.failures.iter_mut().filter(|failure| failure.changed_at.is_none()) {
                let is_reached = is_untracked || !reached.intersect(&failure.windows).is_empty();
                let has_other_rows = failure.cause.version.is_some() && failure.cause.version != cause.version;
                if (is_reached && failure.cause.inputs != cause.inputs) || has_other_rows || failure.cause.context != cause.context {
                    failure.changed_at = Some(tick.now);
                }
            }
        });
    }

    /// Ends the failures of windows that need no run any more, as of inputs that were polled at `observed`. Returns whether any ended.
    pub fn prune(&self, states: &mut TableStates, tick: &Tick, tracker: &InputTracker, decision: &Decision, observed: Micros) -> bool {
        let Some(definition) = tick.catalog.definition(&decision.table).filter(|d| self.may_change(d)) else { return false };
        let count = states.get(definition.table).failures.len();
        let Some(published) = tick.catalog.published(definition.table).filter(|_| count > 0) else { return false };
        let open = open_windows(published, tracker, decision);
        let stays =
            |failure: &FailureRecord| observed < failure.at.after(OBSERVATION_MARGIN) || !failure.windows.intersect(&open).is_empty();
        states.update(definition.table, |state| state.failures.retain(stays));
        states.get(definition.table).failures.len() < count
    }

    /// An updater changes the state of its own table only.
    fn may_change(&self, definition: &Definition) -> bool {
        self.scope.table().is_none_or(|own| own == definition.name)
    }

    /// Brings [`Self::held`] and [`Self::shown`] up to date for a table. `outage` is the failure of its pod, and `audited` has
    /// the tests that its stored rows fail. Returns whether they changed.
    pub fn refresh(
        &mut self,
        states: &TableStates,
        definition: &Definition,
        tick: &Tick,
        artifact: Option<&Artifact>,
        outage: Option<&Failure>,
        audited: &[Failure],
    ) -> bool {
        let (mut held, mut shown) = (Vec::new(), Vec::new());
        if let Some(outage) = outage {
            held.push(outage.clone());
            shown.push(Failed { failure: outage.clone(), is_given_up: true, is_retried: false });
        }
        let records = &states.get(definition.table).failures;
        if let Some(artifact) = artifact {
            let has_version = tick.catalog.published(definition.table).is_some_and(|published| published.version.0 > 0);
            let is_owed = |record: &FailureRecord| record.changed_at.is_some_and(|at| !has_version || is_scheduled(artifact, at, tick.now));
            // All owed attempts start together, because rows may have to change places between their windows.
            let is_time = records.iter().any(|record| is_owed(record) && record.at.after(delay(record.attempts)) <= tick.now);
            // The caller of a one-time updater may never run a failed ancestor again.
            let is_abandoned = matches!(self.scope, Scope::Once(_)) && !self.may_change(definition);
            for record in records {
                let FailureRecord { windows, attempts, at, error, test, .. } = record.clone();
                let failure = Failure { windows, attempts, at, error, test };
                if !record.is_current(definition, &tick.catalog) || !self.remembers(&definition.name, at) {
                    held.push(Failure { attempts: 0, at: Micros(0), ..failure });
                    continue;
                }
                let is_given_up = attempts > artifact.timing.retries;
                let attempts = match () {
                    () if is_abandoned => attempts.max(artifact.timing.retries.saturating_add(1)),
                    () if is_time && is_owed(record) => 0,
                    () => attempts,
                };
                held.push(Failure { attempts, ..failure.clone() });
                shown.push(Failed { failure, is_given_up, is_retried: !is_given_up || is_owed(record) });
            }
        }
        shown.extend(audited.iter().map(|failure| Failed { failure: failure.clone(), is_given_up: true, is_retried: false }));
        put(&mut self.held, definition.table, held) | put(&mut self.shown, definition.table, shown)
    }
}

/// Sets or removes the list of a table. Returns whether it changed.
fn put<T: PartialEq>(all: &mut BTreeMap<TableId, Vec<T>>, table: TableId, list: Vec<T>) -> bool {
    let is_same = all.get(&table).map(Vec::as_slice).unwrap_or_default() == list.as_slice();
    if list.is_empty() {
        all.remove(&table);
    } else {
        all.insert(table, list);
    }
    !is_same
}

fn delay(attempts: u32) -> Duration {
    DELAY_PER_ATTEMPT.saturating_mul(attempts).min(MAX_DELAY)
}

/// Whether the table's schedule, if it has one, has let work start since a change.
fn is_scheduled(artifact: &Artifact, changed_at: Micros, now: Micros) -> bool {
    artifact.timing.schedule.as_ref().is_none_or(|schedule| schedule.last(now).is_some_and(|tick| tick >= changed_at))
}

/// The windows that still need a run. Unlike the due ones, they include those that wait for an input to be complete.
fn open_windows(published: &RefreshState, tracker: &InputTracker, decision: &Decision) -> RangeSet {
    let pending = published.inputs.iter().filter_map(|input| tracker.pending().get(&(published.table, input.input)));
    let changed = published.inputs.iter().map(|input| &input.dirty).chain(pending).chain([&published.forced]);
    let open = changed.fold(RangeSet::all().subtract(&published.windows), |all, windows| all.union(windows));
    let before_start = decision.start.map_or_else(RangeSet::empty, |start| RangeSet::of(Micros::MIN, start));
    open.subtract(&decision.frozen).subtract(&before_start).union(&decision.due)
}
