//! Builds the [`RunSpec`] of a table's next run, with every input pinned to a version.

use super::delta_windows::{self, Selection};
use super::next_run;
use super::size_estimate::{FullRuns, expected, is_small, is_small_with_deltas};
use crate::detect::definition_cache::CompiledDefinition;
use crate::detect::input_tracker::InputTracker;
use crate::plan::lookback;
use crate::report::failure_bisect::Suspects;
use crate::report::wait_reasons::WaitReasons;
use crate::run_spec::{DeltaWindows, PinnedInput, RunSpec};
use common::ids::{Seq, TableId};
use common::schema::Table;
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::due::{AtCut, Decision, TableClock, frozen_until};
use protocol::catalog::cuts::Cut;
use protocol::catalog::{Catalog, RefreshState, RunMethod, RunRecord, TimeCursors};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Builds run specs from the state of one tick.
pub struct RunSpecBuilder<'a> {
    /// Wall clock.
    pub now: Micros,
    /// Tables and published versions.
    pub catalog: &'a Catalog,
    /// Definitions, and the versions of inputs that were looked at.
    pub tracker: &'a InputTracker,
    /// The ranges that failed runs have made suspect.
    pub suspects: &'a Suspects,
    /// The last run of each table, by its name.
    pub last: &'a HashMap<String, RunRecord>,
    /// The runs that predict sizes where the last ones cannot.
    pub full_runs: &'a FullRuns,
    /// What windows have waited for.
    pub waited: &'a WaitReasons,
    /// The default memory limit of a run, in bytes.
    pub run_memory: Option<u64>,
}

impl RunSpecBuilder<'_> {
    /// The next run of a table whose last one began with the windows `begun`; `None` if an input was not looked at yet, or it may be a
    /// large one and those may not begin.
    #[must_use]
    pub fn work(&self, decision: &Decision, begun: Option<&RangeSet>, may_be_large: bool) -> Option<RunSpec> {
        let compiled = self.tracker.compiled(&decision.table)?;
        let CompiledDefinition { artifact, fingerprint, .. } = compiled.as_ref();
        let table = self.catalog.table(&decision.table)?.clone();
        let published = self.catalog.published(table.id);
        let after_delta = self.last.get(&decision.table).is_some_and(|run| run.method == Some(RunMethod::Delta));
        let (planned, ready) = match published.and_then(|published| delta_windows::select(artifact, decision, published, after_delta)) {
            Some(Selection::Delta(planned, ready)) => (planned, Some(ready)),
            Some(Selection::Overdue(planned)) => (planned, None),
            None => (next_run::next(decision, begun)?, None),
        };
        let window = planned.range.and(artifact.window.as_ref());
        let last = self.full_runs.around(artifact, self.last);
        let is_rollup = derived::rollup::is_generated(&artifact.file);
        let is_repair = planned.range.zip(published).is_some_and(|((start, end), published)| published.windows.meets(start, end));
        let room = |window| match last.get(&decision.table) {
            // One hour of a roll-up can have millions of rows, so its first run only measures their number.
            None if is_rollup => 1,
            Some(run) if is_rollup && is_repair => next_run::rollup_room(window, run, self.run_memory),
            Some(run) if is_rollup => next_run::rollup_room(window, run, self.run_memory).min(next_run::slow_start(window, run)),
            run => next_run::room(window, run),
        };
        let all = window.map(|w| match &ready {
            Some(ready) => delta_windows::last(w, ready, room(w)),
            None => next_run::coalesce(decision, planned, &w.windows, room(w), artifact.rows_move()),
        });
        let ranges = all.as_ref().map(|all| self.suspects.narrow(table.id, all));
        // The search for a failing window needs narrow runs.
        let ready = if ranges == all { ready } else { ready.and(ranges.clone()) };
        let rows = |input: &str| self.tracker.versions().rows(self.catalog.table(input)?.id);
        let (delta, windows) = (published.and_then(|p| p.delta.as_ref()), ranges.clone().unwrap_or_else(RangeSet::all));
        let first_input = artifact.inputs.first().and_then(|input| self.catalog.table(&input.name));
        let target = self.tracker.targets.all().get(&table.id);
        let clock = TableClock::of(artifact, self.catalog).at(target);
        let has_cursors = !clock.has_new_rules()
            && first_input.is_some_and(|input| computed_from(self.catalog, table.id, input.id, ranges.as_ref()).is_some());
        let with_deltas = if window.is_some() { ready.as_ref().map(|_| true) } else { is_small_with_deltas(delta, &windows, has_cursors) };
        // A small run has no aggregate pushdown, so a wrong estimate would make a roll-up buffer all its samples.
        let small = !is_rollup && with_deltas.unwrap_or_else(|| is_small(artifact, ranges.as_ref(), &last, rows));
        if !small && !may_be_large {
            return None;
        }
        let inputs = artifact.inputs.iter().map(|i| self.input(decision, compiled, &table, self.catalog.table(&i.name)?, ranges.as_ref()));
        let covered = ready.as_ref().unwrap_or(&windows);
        let taken = || decision.runs.iter().filter(|run| run.range.is_none_or(|(start, end)| covered.meets(start, end)));
        let mut inputs: Vec<_> = inputs.collect::<Option<_>>()?;
        if clock.has_new_rules() {
            inputs.iter_mut().for_each(|input| input.since = None);
        }
        let added = self.added(table.id, &windows, &inputs);
        // A run that is forced to compute all rows leaves no result of an expired row, and so nothing to decide.
        let stays_undecided = clock.is_undecided() && (has_cursors || !added.is_empty());
        let times = TimeCursors {
            clock: planned.run_time,
            aged_at: clock.aged_at(self.now),
            age_rules: clock.age_rules(),
            ..TimeCursors::default()
        };
        let times = (artifact.follows_expiry() && !stays_undecided).then_some(times);
        Some(RunSpec {
            // The stored columns would stand for an earlier time than the added ones.
            added: if times.is_some_and(|times| times.aged_at.is_some()) { Vec::new() } else { added },
            times,
            cut: target.and_then(|target| self.cut(target)),
            has_fixed_ages: target.is_some_and(|target| target.aged_at.is_some()),
            previous_run: self.last.get(&decision.table).filter(|run| Some(run.version) == published.map(|p| p.version)).map(|run| run.run),
            is_streaming: self.tracker.streaming.contains(&table.id),
            inputs,
            artifact: artifact.clone(),
            fingerprint: fingerprint.clone(),
            seen: self.catalog.published(table.id).map(|p| p.version).unwrap_or_default(),
            resumed: self.catalog.published(table.id).map_or(0, |p| p.resumed),
            waited_for: self.waited.of(&decision.table, &windows),
            first: self.is_first(table.id, ranges.as_ref()),
            frozen_until: frozen_until(artifact, self.catalog, self.now),
            table,
            ranges,
            // State that no window uses any more is deleted as a whole.
            whole: planned.whole || (window.is_some() && delta.is_some_and(|delta| delta.stamp == 0 && delta.state_bytes > 0)),
            complete: taken().filter(|run| run.complete).map(|run| run.range.unwrap_or((Micros::MIN, Micros::MAX))).collect(),
            reason: planned.reason.into(),
            mixed_with: taken().flat_map(|run| &run.mixed_with).collect::<BTreeSet<_>>().into_iter().cloned().collect(),
            run_time: planned.run_time,
            small,
            is_dry_run: false,
            attempt: Default::default(),
            delta: delta.cloned(),
            delta_windows: ready.clone().map(|windows| DeltaWindows {
                lookback: lookback::before(artifact, &windows, decision, self.now),
                rebuild_rows: last.get(&decision.table).and_then(|run| expected(run, run.rows_in, &windows)?.try_into().ok()),
                windows,
            }),
            published_windows: window.zip(published).map_or(0, |(window, published)| window.windows.rough_total(&published.windows)),
            key_layout: Vec::new(),
        })
    }

    /// The cut of a run, with the time that it stands for. The newest cut holds up to the last poll.
    fn cut(&self, target: &AtCut) -> Option<Cut> {
        let polled = target.is_newest.then(|| self.tracker.loads().time);
        Some(Cut { id: target.cut?, time: self.catalog.cuts.time(target.cut?).max(polled).unwrap_or(self.now) })
    }

    /// Whether no run has computed any of these windows; not while anything is due by force, as what an earlier definition made may lie
    /// in other ones.
    fn is_first(&self, table: TableId, windows: Option<&RangeSet>) -> bool {
        let published = self.catalog.published(table).filter(|p| p.forced.is_empty());
        published.zip(windows).is_some_and(|(published, windows)| published.windows.intersect(windows).is_empty())
    }

    /// See [`RunSpec::added`].
    fn added(&self, table: TableId, windows: &RangeSet, inputs: &[PinnedInput]) -> Vec<String> {
        let Some(RefreshState { lacking: Some(lacking), inputs: followed, .. }) = self.catalog.published(table) else { return Vec::new() };
        let mut changed = followed.iter().map(|f| &f.dirty).chain(inputs.iter().map(|i| &i.pending));
        let stand = windows.subtract(&lacking.windows).is_empty() && changed.all(|dirty| dirty.intersect(windows).is_empty());
        if stand { lacking.columns.clone() } else { Vec::new() }
    }

    fn input(
        &self,
        decision: &Decision,
        compiled: &CompiledDefinition,
        own: &Table,
        input: &Arc<Table>,
        windows: Option<&RangeSet>,
    ) -> Option<PinnedInput> {
        if self.tracker.versions().is_expired(input.id) {
            return None;
        }
        Some(PinnedInput {
            version: self.tracker.pin(own.id, input.id)?.clone(),
            pending: self.tracker.pending().get(&(own.id, input.id)).cloned().unwrap_or_default(),
            late_rows: self.tracker.late_rows(own.id, input.id),
            since: computed_from(self.catalog, own.id, input.id, windows),
            columns: compiled.columns(&input.name).to_vec(),
            read_until: decision.read_until.get(&input.name).copied(),
            table: input.clone(),
        })
    }
}

/// See [`PinnedInput::since`]. Windows qualify only if they were computed from complete inputs, or are kept by deltas.
fn computed_from(catalog: &Catalog, table: TableId, input: TableId, windows: Option<&RangeSet>) -> Option<VersionMap> {
    let is_clear = |due: &RangeSet| windows.map_or(due.is_empty(), |windows| due.intersect(windows).is_empty());
    let published = catalog.published(table).filter(|p| p.version != Seq::ZERO && is_clear(&p.forced))?;
    let is_complete = windows.is_none_or(|windows| {
        windows.subtract(&published.complete).is_empty() || published.delta.as_ref().is_some_and(|delta| delta.covers(windows))
    });
    let clean = is_complete && published.inputs.iter().all(|i| is_clear(&i.dirty));
    let followed = published.inputs.iter().find(|i| i.input == input && !i.cursor.is_empty())?;
    clean.then(|| followed.cursor.clone())
}
