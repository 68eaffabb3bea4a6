//! The run pipeline: computes the output or its delta, compares it with the stored rows, and stages the edits.
//!
//! This is the CPU- and memory-intensive part of a run. It needs no master, so a dedicated worker process can execute it.
//! A large run hands its rows to the stage workers instead; see [`super::parallel`].

use super::evaluate::{Computed, Rows, compute};
use super::lookback;
use super::parallel::ParallelRun;
use super::rebuild::{Built, Cost, StateRebuild};
use super::stage_stats::Stages;
use crate::data_tests::stored_rows;
use crate::data_tests::written_rows::{self, Targets, WrittenRowTests};
use crate::encode::Output;
use crate::materialize::added_columns::{self, AddedColumnsDelta};
use crate::materialize::delta::{Delta, DeltaBuilder, Scope};
use crate::materialize::merge_delta::MergeDeltaBuilder;
use crate::materialize::merge_parts::Fold;
use crate::materialize::row_checks;
use crate::materialize::scd2_delta::Scd2DeltaBuilder;
use crate::materialize::snapshot::{MAX_KEYS, TargetSnapshot};
use crate::materialize::tally::Tallies;
use crate::materialize::unique_check;
use crate::materialize::window_records::{self, Coverage, WindowRecord};
use crate::refresh::{self, Chooser, DELTA_LABEL, DeltaPlans, Method, Rebuilt, Refresh, Stepped, Whole, Windows};
use crate::run_spec::{MAX_LARGE_RUNS, MAX_SMALL_RUN_ROWS, RunSpec};
use crate::state::{Replaced, Size, StateWriter};
use crate::window_query::window_plan::reuse_plans;
use cluster_client::{Cluster, WriteToken};
use common::ids::Seq;
use common::key::KeyRange;
use common::row::Row;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, ErrorKind, Reason, Result};
use datafusion::execution::session_state::SessionState;
use delta::{AccessPaths, DeltaPlan};
use derived::artifact::Strategy;
use derived::artifact::data_tests::digest;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::catalog::{DeltaState, RunRecord};
use protocol::environment;
use query::{Sql, enable_fast_path, plan_for_run};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bytes of unchanged rows that a run tests again, while stored rows fail a test. The next audit covers the rest.
const MAX_RETESTED_BYTES: usize = 64 << 20;
/// The bytes of rows that a delta may hold. It cannot spill, so a larger one gives way to a rebuild.
const MAX_DELTA_BYTES: usize = 256 << 20;
/// A delta holds at most this fraction of its process's memory. Its peak is several times what it holds.
const DELTA_MEMORY_DIVISOR: u64 = 16;

/// The number of stored rows that fail each test that could run, by its [`digest`].
pub type FailingRows = BTreeMap<String, u64>;

/// Executes runs in this process.
pub struct RunPipeline {
    cluster: Arc<Cluster>,
    sql: Arc<Sql>,
    plans: DeltaPlans,
    max_delta_bytes: usize,
}

impl RunPipeline {
    /// A pipeline for a process without a memory limit.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, sql: Arc<Sql>) -> Self {
        Self { cluster, sql, plans: DeltaPlans::default(), max_delta_bytes: MAX_DELTA_BYTES }
    }

    /// The same for a process that may use `memory` bytes.
    #[must_use]
    pub fn within(self, memory: u64) -> Self {
        Self { max_delta_bytes: usize::try_from(memory / DELTA_MEMORY_DIVISOR).unwrap_or(usize::MAX).min(MAX_DELTA_BYTES), ..self }
    }

    /// Computes `work` for the run in `record` and stages its delta against the table's version `base`.
    /// Returns whether there is a version to publish. Even on failure, `record` describes what was done.
    ///
    /// Windows of `record` that `work` lacks are its [`lookback`]. Afterwards `record` holds the windows that were computed.
    ///
    /// # Errors
    /// `InvalidArgument` for a faulty definition, `ResourceExhausted` if memory runs out, and the errors of cluster reads.
    pub async fn execute(&self, work: &RunSpec, base: Seq, record: &mut RunRecord) -> Result<bool> {
        let mut stages = Stages::begin(&self.cluster, "reach");
        let changed = self.in_stages(work, base, record, &mut stages).await;
        record.stages = stages.end(record.rows_changed);
        changed
    }

    /// Runs the tests of `work` on the version `base` of its table.
    ///
    /// # Errors
    /// As [`stored_rows::failures`].
    pub async fn audit(&self, work: &RunSpec, base: Seq) -> Result<FailingRows> {
        let found = stored_rows::failures(&self.sql, &work.artifact, &work.table, base).await?;
        Ok(found.into_iter().map(|(test, failing)| (digest(test), failing.rows as u64)).collect())
    }

    async fn in_stages(&self, work: &RunSpec, base: Seq, record: &mut RunRecord, stages: &mut Stages) -> Result<bool> {
        if let Some(view) = work.inputs.iter().find(|input| input.table.spec.is_view()) {
            let (name, view) = (&work.table.name, &view.table.name);
            return Err(Error::invalid(format!("table '{name}': its input '{view}' has become a view: apply the project again")));
        }
        super::opt_out::check(work)?;
        let lookback = record.windows.subtract(&work.windows());
        record.windows = record.windows.subtract(&lookback);
        let pins = work.inputs.iter().map(|i| (i.table.id, i.version.clone())).collect();
        let mut session = self.sql.session(work.artifact.sql_version, pins)?;
        plan_for_run(&mut session, MAX_LARGE_RUNS);
        reuse_plans(&mut session);
        let base = TargetSnapshot { cluster: &self.cluster, table: &work.table, version: base };
        let work = &*refresh::laid_out(&base, &session, work).await?;
        if work.is_dry_run {
            return Box::pin(self.compare(&session, &base, work, record)).await.map(|()| false);
        }
        let (plans, max_delta_bytes) = (&self.plans, self.max_delta_bytes);
        let chooser = Chooser { base: &base, session: &session, work, lookback: &lookback, plans, max_delta_bytes };
        let method = Box::pin(chooser.choose(record)).await?;
        let work = &*if matches!(method, Method::Delta(_)) { work.for_delta() } else { Cow::Borrowed(work) };
        let mut run = Run { sql: &self.sql, base: &base, work, lookback: &lookback, record, stages, may_have_staged: false };
        let has_state_edits = match method {
            Method::Delta(stepped) => Box::pin(run.apply(&session, *stepped)).await?,
            Method::Rebuild(why, plan, inputs) => Box::pin(run.rebuild(session, why, (&plan, inputs.as_ref(), max_delta_bytes))).await?,
            Method::Recompute(refresh) => Box::pin(run.without_state(session, refresh.as_ref())).await?,
        };
        let has_row_edits = run.has_row_edits();
        record.is_state_only = has_state_edits && !has_row_edits;
        Ok(has_state_edits || has_row_edits)
    }

    /// Recomputes all rows, by the delta plan if `work` has its stamp. `record` gets the rows and the windows that differ.
    async fn compare(&self, session: &SessionState, base: &TargetSnapshot<'_>, work: &RunSpec, record: &mut RunRecord) -> Result<()> {
        let none = RangeSet::empty();
        let plan = match &work.delta {
            Some(delta) => self.plans.fresh(session, work, &none).await?.ok().filter(|plan| refresh::stamp_of(plan) == delta.stamp),
            None => None,
        };
        let rebuilt = plan.map(|plan| Rebuilt { why: Whole(String::new()), plan: plan.logical().clone() });
        let computed = match &rebuilt {
            Some(rebuilt) => compute(&Rebuilt::session(session), work, record.run, rebuilt, &none).await?,
            None => compute(session, work, record.run, &Windows, &none).await?,
        };
        let found = difference(base, work, computed, &Windows, record.started_at).await?;
        (record.rows_changed, record.windows) = (found.changed, found.changed_windows(work.artifact.window.as_ref(), work.windows()));
        Ok(())
    }
}

/// One run, once its method is chosen. Each method stages its edits, and returns whether the hidden state has any.
struct Run<'a> {
    sql: &'a Arc<Sql>,
    base: &'a TargetSnapshot<'a>,
    work: &'a RunSpec,
    lookback: &'a RangeSet,
    record: &'a mut RunRecord,
    stages: &'a mut Stages,
    /// Whether edits of visible rows may have reached a tablet.
    may_have_staged: bool,
}

impl Run<'_> {
    /// A first version is given even to an empty table: then it counts as computed.
    fn has_row_edits(&self) -> bool {
        self.record.rows_changed > 0 || self.base.version == Seq::ZERO
    }

    /// Tests and stages the edits of a delta.
    async fn apply(&mut self, session: &SessionState, Stepped { images, added, rows, state }: Stepped) -> Result<bool> {
        let (base, work) = (self.base, self.work);
        (self.record.path, self.record.windows) = (format!("{DELTA_LABEL}: {images}"), work.ranges.clone().unwrap_or_default());
        (self.record.rows_out, self.record.rows_changed) = (added.num_rows() as u64, rows.found.changed);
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
    async fn rebuild(&mut self, session: SessionState, why: Whole, plan: (&DeltaPlan, &dyn AccessPaths, usize)) -> Result<bool> {
        self.record.path = why.label();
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
            restrict: &Ok,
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
        refresh::record_cost(self.record, false, cost.rows_read + rows_read);
        Ok(replaced.rows_changed > 0)
    }

    /// Recomputes rows from the SQL. Any state would be stale afterwards, and could keep erased values, so it is deleted.
    async fn without_state(&mut self, session: SessionState, refresh: &dyn Refresh) -> Result<bool> {
        self.record.path = refresh.label();
        if !refresh.is_empty() || self.base.version == Seq::ZERO {
            self.stages.next(0, "compute");
            let (is_partial, rows_read) = match refresh.is_optional() {
                true => self.recompute_or_rebuild(session, refresh).await?,
                false => (refresh.is_partial(), self.recompute(session, None, refresh).await?),
            };
            refresh::record_cost(self.record, is_partial, rows_read);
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
        self.record.path = whole.label();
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

    /// Computes and tests the rows of `refresh`, and stages the difference. Returns the rows read.
    ///
    /// The tests run in `for_tests` if `session` cannot plan SQL.
    async fn recompute(&mut self, mut session: SessionState, for_tests: Option<&SessionState>, refresh: &dyn Refresh) -> Result<u64> {
        let Self { sql, base, work, lookback, .. } = *self;
        let (record, stages) = (&mut *self.record, &mut *self.stages);
        let read_before = record.rows_in;
        if let Some(run) = ParallelRun::plan(sql, &session, work, refresh, lookback).await? {
            self.may_have_staged = true;
            in_parallel(run, base, work, refresh, record, stages).await?;
            return Ok(record.rows_in - read_before);
        }
        if work.small && (refresh.is_partial() || record.rebuild_rows.is_none_or(|rows| rows <= MAX_SMALL_RUN_ROWS)) {
            enable_fast_path(&mut session);
        }
        // A delta plan computes all columns.
        let widened = if refresh.plan().is_some() { None } else { widened(&session, base, work, record, stages).await? };
        let (found, extended) = match widened {
            Some(found) => (found, None),
            None => {
                let computed = counted(compute(&session, work, record.run, refresh, lookback).await?, record, stages);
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
async fn with_records(base: &TargetSnapshot<'_>, work: &RunSpec, is_partial: bool, found: Delta, record: &RunRecord) -> Result<Vec<u8>> {
    let old = old_records(base, work, &work.windows()).await?;
    let mut tallies = Tallies::default();
    tallies.add(&window_records::boundaries(&old), &found.before, &found.after);
    let mut edits = found.edits;
    edits.splice(..0, record_edits(work, is_partial, old, &tallies, record)?);
    Ok(edits)
}

/// Evaluates the unique key and the data tests on the table as it would be published. A delta gives the rows that it has `removed`.
async fn check(session: &SessionState, base: &TargetSnapshot<'_>, work: &RunSpec, found: &Delta, removed: Option<&Output>) -> Result<()> {
    let (artifact, table, catalog) = (&work.artifact, &work.table, base.cluster.catalog());
    let retests = written_rows::has_failing_rows(&catalog, artifact, table);
    let tests = WrittenRowTests::of(artifact, table, retests);
    if tests.is_none() && removed.is_none() && !unique_check::applies(table, artifact) {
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
        tests.check(session, Targets::Deployed(&catalog), &rows, tests.own_rows(base, &touched).await?).await?;
    }
    unique_check::check(base, work, (&rows, &touched), removed).await
}

/// Has the stage workers compute, compare and stage the rows, and then stages the window records.
async fn in_parallel(
    run: ParallelRun,
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    refresh: &dyn Refresh,
    record: &mut RunRecord,
    stages: &mut Stages,
) -> Result<()> {
    let old = old_records(base, work, run.windows()).await?;
    let done = run.execute(base, work, window_records::boundaries(&old), record).await?;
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

/// The difference of a work that needs only its added columns computed; `None` if it needs more.
async fn widened(
    session: &SessionState,
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    record: &mut RunRecord,
    stages: &mut Stages,
) -> Result<Option<Delta>> {
    let Some(alone) = added_columns::alone(work) else { return Ok(None) };
    let Rows::Plain(rows) = counted(compute(session, &alone, record.run, &Windows, &RangeSet::empty()).await?, record, stages).rows else {
        return Err(Error::internal(format!("table '{}': cannot add columns to merge parts", work.table.name)));
    };
    let (windows, mut widening) = (work.windows(), AddedColumnsDelta::new(work, &rows, record.started_at));
    each(base.rows(work.artifact.window.as_ref().map(|w| (w, &windows))), |row| widening.stored(row)).await?;
    let found = widening.finish();
    match found {
        Some(_) => record.path = format!("only {}", work.added.join(", ")),
        None => stages.next(0, "compute"),
    }
    Ok(found)
}

async fn difference(base: &TargetSnapshot<'_>, work: &RunSpec, computed: Computed, refresh: &dyn Refresh, at: Micros) -> Result<Delta> {
    let windows = work.windows();
    let window = work.artifact.window.as_ref();
    match computed.rows {
        Rows::Plain(rows) => {
            if let Strategy::Scd2(spec) = &work.artifact.strategy {
                let mut versions = Scd2DeltaBuilder::new(work, spec, &rows, at)?;
                each(base.rows(None), |row| versions.stored(row)).await?;
                return versions.finish();
            }
            let scope = window.map_or(Scope::Whole, |w| Scope::Windows(&windows, w));
            let mut comparison = DeltaBuilder::new(&work.table, scope, &rows, at);
            each(refresh.stored_rows(base, work, &rows), |row| comparison.stored(row)).await?;
            Ok(comparison.finish())
        }
        Rows::Parts(parts) => {
            let Strategy::Merge(rules) = &work.artifact.strategy else {
                return Err(Error::internal(format!(
                    "table '{}': merge parts were produced for a table without the merge strategy",
                    work.table.name
                )));
            };
            let fold = Fold { table: &work.table, rules, version: work.artifact.sql_version };
            // Of one more than are read by themselves, all are.
            let keys = parts.keys().take(MAX_KEYS + 1).cloned().collect();
            let mut comparison = MergeDeltaBuilder::new(&work.table, &windows, parts, &fold, at)?.frozen_until(work.frozen_until);
            let stored = match refresh.ranges() {
                Some(ranges) => base.rows_in(ranges, None),
                None => base.rows_with_parts(&windows, keys).await?,
            };
            each(stored, |row| comparison.stored(row)).await?;
            comparison.finish()
        }
    }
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

async fn each(mut batches: BoxStream<'static, Result<Vec<Row>>>, mut take: impl FnMut(Row) -> Result<()>) -> Result<()> {
    while let Some(rows) = batches.try_next().await? {
        rows.into_iter().try_for_each(&mut take)?;
    }
    Ok(())
}
