//! Staging: computes and tests the rows of a prepared run, and sends their difference from the stored rows to the tablets.

use super::data_tests::self_references::SelfReferences;
use super::data_tests::written_rows::{self, Targets, WrittenRowTests};
use super::evaluate::{Computed, Rows};
use super::facts;
use super::in_process::{added_cells, difference};
use super::parallel::{self, Job, ParallelRun, Staged};
use super::rebuild::{Built, Cost, StateRebuild};
use super::recompute::{Rebuilt, Refresh, Whole, Windows};
use super::results::Results;
use super::stage_stats::Stages;
use super::step::Stepped;
use crate::plan::lookback;
use crate::plan::reason;
use crate::queries::window_plan;
use crate::run_spec::{MAX_SMALL_RUN_ROWS, RunSpec};
use crate::table::added_columns;
use crate::table::diff::Diff;
use crate::table::encode::Output;
use crate::table::row_checks;
use crate::table::snapshot::TargetSnapshot;
use crate::table::state::{Replaced, Size, StateWriter};
use crate::table::tally::Tallies;
use crate::table::unique_check;
use crate::table::window_records::{self, Coverage, WindowRecord};
use cluster_client::WriteToken;
use common::ids::Seq;
use common::key::KeyRange;
use common::version::RangeSet;
use common::{Error, ErrorKind, Reason, Result};
use datafusion::execution::session_state::SessionState;
use delta::{AccessPaths, DeltaPlan};
use derived::artifact::Strategy;
use futures::TryStreamExt;
use protocol::catalog::{DeltaState, RunMethod, RunRecord};
use protocol::environment;
use query::{Footprint, enable_fast_path};
use std::time::Duration;

/// The bytes of unchanged rows that a run tests again, while stored rows fail a test. The next audit covers the rest.
const MAX_RETESTED_BYTES: usize = 64 << 20;

/// One run, once its method is chosen. Each method stages its edits, and returns whether the hidden state has any.
pub(super) struct Run<'a> {
    pub base: &'a TargetSnapshot<'a>,
    pub work: &'a RunSpec,
    pub lookback: &'a RangeSet,
    pub record: &'a mut RunRecord,
    pub stages: &'a mut Stages,
    /// A result of this size is sorted on disk.
    pub max_result_bytes: usize,
    /// Whether edits of visible rows may have reached a tablet.
    pub may_have_staged: bool,
}

impl Run<'_> {
    /// A first version is given even to an empty table: then it counts as computed.
    pub fn has_row_edits(&self) -> bool {
        self.record.rows_changed > 0 || self.base.version == Seq::ZERO
    }

    /// Tests and stages the edits of a delta.
    pub async fn apply(&mut self, session: &SessionState, Stepped { images, added, rows, state, .. }: Stepped) -> Result<bool> {
        let (base, work) = (self.base, self.work);
        self.record.method = Some(RunMethod::Delta);
        (self.record.path, self.record.windows) = (format!("delta: {images}"), work.ranges.clone().unwrap_or_default());
        (self.record.rows_out, self.record.rows_changed) = (added.num_rows() as u64, rows.found.changed);
        self.record.note_execution(Err("it applies a delta"));
        self.report_state(state.rows, Size::of(work.delta.as_ref()).plus(state.growth));
        self.stages.next(self.record.rows_changed, "stage");
        row_checks::of_given(&work.artifact, &[added])?;
        let mut edits = state.packed;
        if self.has_row_edits() {
            Box::pin(check(session, base, work, &rows.found, Some(&rows.removed))).await?;
            edits.append(&mut with_records(base, work, true, rows.found, self.record).await?);
        }
        stage(base, work, edits, self.record).await?;
        Ok(state.rows > 0)
    }

    /// Builds the state, and recomputes all rows by the delta plan. `plan` comes with its access paths and its bytes of memory.
    pub async fn rebuild(
        &mut self,
        session: SessionState,
        reason: reason::Reason,
        plan: (&DeltaPlan, &dyn AccessPaths, usize),
    ) -> Result<bool> {
        let why = Whole(reason.to_string());
        let method = if matches!(reason, reason::Reason::Repair(_)) { RunMethod::Repair } else { RunMethod::Whole };
        (self.record.path, self.record.method) = (why.label(), Some(method));
        self.stages.next(0, if plan.0.has_state() { "state" } else { "compute" });
        let (as_planned, mut cost) = (Rebuilt::session(&session), Cost::default());
        let ranges = self.state_ranges();
        let rebuild = StateRebuild {
            base: self.base,
            session: &as_planned,
            plan: plan.0,
            paths: Some(plan.1),
            memory_bytes: plan.2,
            ranges: &ranges,
            work: self.work,
            lookback: self.lookback,
        };
        let built = rebuild.run(self.record, &mut cost).await?;
        self.record.rows_in += cost.rows_read;
        if plan.0.has_state() {
            self.stages.next_after_remote(cost.rows_given, cost.remote, "compute");
        }
        let Some(Built { plan, replaced }) = built else {
            self.record.delta = self.record.delta.take().map(|delta| DeltaState { stamp: 0, lookups: Vec::new(), ..delta.invalidated() });
            return self.without_state(session, &Whole("its state cannot be built".into())).await;
        };
        self.report_replaced(&ranges, replaced);
        let rows_read = self.recompute(as_planned, Some(&session), &Rebuilt { why, plan }).await?;
        facts::record_cost(self.record, false, reason == reason::Reason::Routine, cost.rows_read + rows_read);
        Ok(replaced.rows_changed > 0)
    }

    /// Recomputes rows from the SQL. Any state would be stale afterwards, and could keep erased values, so it is deleted.
    pub async fn without_state(&mut self, session: SessionState, refresh: &dyn Refresh) -> Result<bool> {
        (self.record.path, self.record.method) = (refresh.label(), Some(refresh.method()));
        self.record.note_execution(Err("it has no rows to compute"));
        if !refresh.is_empty() || self.base.version == Seq::ZERO {
            self.stages.next(0, "compute");
            let (is_partial, rows_read) = match refresh.is_optional() {
                true => self.recompute_or_rebuild(session, refresh).await?,
                false => (refresh.is_partial(), self.recompute(session, None, refresh).await?),
            };
            facts::record_cost(self.record, is_partial, true, rows_read);
        }
        if self.work.may_have_state(self.base.version) {
            let ranges = self.state_ranges();
            let replaced = StateWriter::new(self.base, &ranges, self.record.run, self.record.started_at).finish().await?;
            self.report_replaced(&ranges, replaced);
        }
        Ok(self.record.state_rows_changed > 0)
    }

    /// Recomputes the rows of an optional method, or all rows if it fails. Returns whether it did not, and the rows read.
    async fn recompute_or_rebuild(&mut self, session: SessionState, refresh: &dyn Refresh) -> Result<(bool, u64)> {
        let error = match self.recompute(session.clone(), None, refresh).await {
            Ok(rows_read) => return Ok((true, rows_read)),
            Err(error) => error,
        };
        // The SQL fails before anything is staged. A later error of the rows themselves fails the rebuild too.
        let is_of_rows = error.kind == ErrorKind::InvalidArgument && !error.has_reason(Reason::DataTestFailed);
        if !is_of_rows && (error.kind != ErrorKind::ResourceExhausted || self.may_have_staged) {
            return Err(error);
        }
        let whole = Whole("the query of the changed keys failed".into());
        (self.record.path, self.record.method) = (whole.label(), Some(whole.method()));
        Ok((false, self.recompute(session, None, &whole).await?))
    }

    /// The state that the run replaces. That of other windows stays, unless none uses it and no other run can be under way.
    fn state_ranges(&self) -> Vec<KeyRange> {
        let is_unused = self.work.whole && self.record.delta.as_ref().is_none_or(|delta| delta.stamp == 0);
        self.work.ranges.as_ref().filter(|_| !is_unused).map_or_else(|| vec![KeyRange::ALL], delta::state_of)
    }

    fn report_replaced(&mut self, ranges: &[KeyRange], replaced: Replaced) {
        let kept = if ranges == [KeyRange::ALL] { Size::default() } else { Size::of(self.work.delta.as_ref()).minus(replaced.old) };
        self.report_state(replaced.rows_changed, kept.plus(replaced.new));
    }

    fn report_state(&mut self, rows_changed: u64, size: Size) {
        self.record.state_rows_changed = rows_changed;
        self.record.delta.iter_mut().for_each(|delta| size.report(delta));
    }

    /// The size from which on the result of `refresh` is sorted on disk.
    fn max_bytes_of(&self, refresh: &dyn Refresh) -> usize {
        match self.work.attempt.footprint {
            // Such a test needs all rows at once.
            _ if SelfReferences::of(&self.work.artifact, &self.work.table).is_none() => usize::MAX,
            Footprint::Normal => self.max_result_bytes,
            // Even a small result has many edits if it replaces many rows.
            _ if !refresh.is_partial() => 0,
            _ => self.max_result_bytes / 8,
        }
    }

    /// Computes and tests the rows of `refresh`, and stages the difference. Returns the rows read.
    ///
    /// The tests run in `for_tests` if `session` cannot plan SQL.
    async fn recompute(&mut self, mut session: SessionState, for_tests: Option<&SessionState>, refresh: &dyn Refresh) -> Result<u64> {
        let (base, work, lookback, max_bytes) = (self.base, self.work, self.lookback, self.max_bytes_of(refresh));
        let (record, stages) = (&mut *self.record, &mut *self.stages);
        let read_before = record.rows_in;
        match ParallelRun::plan(base.cluster, &session, work, refresh, lookback).await? {
            Ok(run) => {
                self.may_have_staged = true;
                let (job, old) = job_with_records(base, work, refresh, lookback, record).await?;
                let done = run.execute(base, job, record).await?;
                finish_partitioned(done, old, base, work, refresh, record, stages).await?;
                return Ok(record.rows_in - read_before);
            }
            Err(reason) => record.note_execution(Err(&reason)),
        }
        let is_small = work.small && (refresh.is_partial() || record.rebuild_rows.is_none_or(|rows| rows <= MAX_SMALL_RUN_ROWS));
        if is_small && work.attempt.footprint == Footprint::Normal {
            enable_fast_path(&mut session);
        }
        // A delta plan computes all columns.
        let widened = if refresh.plan().is_some() { None } else { widened(&session, base, work, max_bytes, record, stages).await? };
        let (found, extended) = match widened {
            Some(found) => (found, None),
            None => {
                let mut results = Results::new(&session, work, refresh, lookback);
                let Some(computed) = results.in_memory(record.run, max_bytes).await? else {
                    if refresh.is_optional() && refresh.ranges().is_none() {
                        return Err(Error::exhausted("the changed keys have too many rows", Duration::ZERO));
                    }
                    self.may_have_staged = true;
                    let (job, old) = job_with_records(base, work, refresh, lookback, record).await?;
                    let done = Box::pin(parallel::stage_here(results, base, job, &window_plan::task(&session))).await?;
                    finish_partitioned(done, old, base, work, refresh, record, stages).await?;
                    return Ok(record.rows_in - read_before);
                };
                let computed = counted(computed, record, stages);
                let extended = lookback::extended(work, computed.earliest);
                (difference(base, extended.as_ref().unwrap_or(work), computed, refresh, record.started_at).await?, extended)
            }
        };
        let work = extended.as_ref().unwrap_or(work);
        record.windows = work.ranges.clone().unwrap_or_default();
        record.rows_changed = found.changed;
        Box::pin(check(for_tests.unwrap_or(&session), base, work, &found, None)).await?;
        if found.changed > 0 || base.version == Seq::ZERO {
            self.may_have_staged = true;
            stages.next(record.rows_changed, "stage");
            stage(base, work, with_records(base, work, refresh.is_partial(), found, record).await?, record).await?;
        }
        Ok(record.rows_in - read_before)
    }
}

/// The edits of `found`, behind those of the window records. Hidden rows lie before all others.
async fn with_records(base: &TargetSnapshot<'_>, work: &RunSpec, is_partial: bool, found: Diff, record: &RunRecord) -> Result<Vec<u8>> {
    let old = old_records(base, work, &work.windows()).await?;
    let mut tallies = Tallies::default();
    tallies.add(&window_records::boundaries(&old), &found.before, &found.after);
    let mut edits = found.edits;
    edits.splice(..0, record_edits(work, is_partial, old, &tallies, record)?);
    Ok(edits)
}

/// Evaluates the unique key and the data tests on the table as it would be published. A delta gives the rows that it has `removed`.
async fn check(session: &SessionState, base: &TargetSnapshot<'_>, work: &RunSpec, found: &Diff, removed: Option<&Output>) -> Result<()> {
    let (artifact, table, catalog) = (&work.artifact, &work.table, base.cluster.catalog());
    let retests = written_rows::has_failing_rows(&catalog, artifact, table);
    let tests = WrittenRowTests::of(artifact, table, retests);
    let has_rules =
        if removed.is_some() { !unique_check::Constraints::of(table, artifact).is_empty() } else { unique_check::applies(table, artifact) };
    if tests.is_none() && !has_rules {
        return Ok(());
    }
    let (windows, mut kept, mut touched) = (work.windows(), Output::default(), found.touched()?);
    if retests && !(artifact.window.is_some() && matches!(artifact.strategy, Strategy::Merge(_))) {
        let mut stored = base.rows(artifact.window.as_ref().map(|window| (window, &windows)));
        while kept.bytes() < MAX_RETESTED_BYTES
            && let Some(rows) = stored.try_next().await?
        {
            for row in rows.into_iter().filter(|row| !touched.contains(&row.key[..])) {
                written_rows::keep(artifact, table, &windows, row, &mut kept)?;
            }
        }
    }
    let mut rows = found.written()?;
    rows.extend(kept.rows());
    touched.extend(kept.rows().map(|row| row.key));
    if let Some(tests) = tests {
        tests.check(session, Targets::Deployed(&catalog), &rows, tests.own_rows(base, &rows, &touched).await?).await?;
    }
    unique_check::check(base, work, (&rows, &touched), removed).await
}

/// The job of a run that is compared in partitions, and the window records that it may change.
async fn job_with_records(
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    refresh: &dyn Refresh,
    lookback: &RangeSet,
    record: &RunRecord,
) -> Result<(Job, Vec<WindowRecord>)> {
    let job = Job::new(work, refresh, lookback, base.version, record);
    let old = old_records(base, work, &job.windows).await?;
    Ok((Job { boundaries: window_records::boundaries(&old), ..job }, old))
}

/// Stages the window records of a run whose partitions have staged all rows.
async fn finish_partitioned(
    done: Staged,
    old: Vec<WindowRecord>,
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    refresh: &dyn Refresh,
    record: &mut RunRecord,
    stages: &mut Stages,
) -> Result<()> {
    record.rows_in += done.rows_read;
    (record.rows_out, record.rows_changed) = (done.summary.rows_given, done.summary.rows_changed);
    let extended = lookback::extended(work, done.summary.earliest);
    let work = extended.as_ref().unwrap_or(work);
    record.windows = work.ranges.clone().unwrap_or_default();
    stages.next_after_remote(record.rows_out, done.stages, "stage");
    if record.rows_changed > 0 || base.version == Seq::ZERO {
        let edits = record_edits(work, refresh.is_partial(), old, &done.summary.tallies, record)?;
        stage(base, work, edits, record).await?;
    }
    Ok(())
}

/// Ends the stage that has computed this.
fn counted(computed: Computed, record: &mut RunRecord, stages: &mut Stages) -> Computed {
    (record.rows_in, record.rows_out) = (record.rows_in + computed.rows_read, computed.rows_given);
    stages.next(record.rows_out, "compare");
    computed
}

/// The difference of a work that needs only its added columns computed; `None` if it needs more, or if those take `max_bytes`.
async fn widened(
    session: &SessionState,
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    max_bytes: usize,
    record: &mut RunRecord,
    stages: &mut Stages,
) -> Result<Option<Diff>> {
    let Some(alone) = added_columns::alone(work) else { return Ok(None) };
    let none = RangeSet::empty();
    let Some(computed) = Results::new(session, &alone, &Windows, &none).in_memory(record.run, max_bytes).await? else { return Ok(None) };
    let Rows::Plain(rows) = counted(computed, record, stages).rows else {
        return Err(Error::internal(format!("table '{}': cannot add columns to merge parts", work.table.name)));
    };
    let found = added_cells(base, work, &rows, record.started_at).await?;
    match found {
        Some(_) => (record.path, record.method) = (format!("only {}", work.added.join(", ")), Some(RunMethod::AddedColumns)),
        None => stages.next(0, "compute"),
    }
    Ok(found)
}

/// The window records of earlier runs that a run of these windows may change.
async fn old_records(base: &TargetSnapshot<'_>, work: &RunSpec, windows: &RangeSet) -> Result<Vec<WindowRecord>> {
    if work.first { Ok(Vec::new()) } else { base.records(windows).await }
}

/// The packed edits that keep the window records correct after a run.
fn record_edits(work: &RunSpec, is_partial: bool, old: Vec<WindowRecord>, tallies: &Tallies, record: &RunRecord) -> Result<Vec<u8>> {
    let is_partial = is_partial || matches!(work.artifact.strategy, Strategy::Scd2(_));
    let coverage = match (is_partial, &work.ranges) {
        (false, _) => Coverage::Windows,
        (true, None) => Coverage::SomeRows,
        (true, Some(_)) => Coverage::SomeRowsOfWindows,
    };
    let new = WindowRecord::of(record.run, work.windows(), &work.fingerprint, &[]).with_key_layout(&work.key_layout);
    window_records::edits(&work.table, window_records::update(old, tallies, new, coverage), record.started_at)
}

async fn stage(base: &TargetSnapshot<'_>, work: &RunSpec, edits: Vec<u8>, record: &RunRecord) -> Result<()> {
    let token = WriteToken { run: record.run, environment: environment::of(&work.artifact.name) };
    base.cluster.stage(&work.table, token, edits.into()).await
}
