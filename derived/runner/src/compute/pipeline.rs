//! The run pipeline: computes the output, compares it with the stored rows, and stages the delta.
//!
//! This is the CPU- and memory-intensive part of a run. It needs no master, so a dedicated worker process can execute it.
//! A large run hands its rows to the stage workers instead; see [`super::parallel`].

use super::evaluate::{Computed, Rows, compute};
use super::lookback;
use super::parallel::ParallelRun;
use super::stage_stats::Stages;
use crate::data_tests::stored_rows;
use crate::data_tests::written_rows::{self, Targets, WrittenRowTests};
use crate::encode::Output;
use crate::materialize::added_columns::{self, AddedColumnsDelta};
use crate::materialize::delta::{Delta, DeltaBuilder, Scope};
use crate::materialize::merge_delta::MergeDeltaBuilder;
use crate::materialize::merge_parts::Fold;
use crate::materialize::scd2_delta::Scd2DeltaBuilder;
use crate::materialize::snapshot::{MAX_KEYS, TargetSnapshot};
use crate::materialize::tally::Tallies;
use crate::materialize::unique_check;
use crate::materialize::window_records::{self, Coverage, WindowRecord};
use crate::refresh::{self, Refresh, Windows};
use crate::run_spec::{MAX_LARGE_RUNS, RunSpec};
use cluster_client::{Cluster, WriteToken};
use common::ids::Seq;
use common::row::Row;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::execution::session_state::SessionState;
use derived::artifact::Strategy;
use derived::artifact::data_tests::digest;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::catalog::RunRecord;
use protocol::environment;
use query::{Sql, enable_fast_path, plan_for_run};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bytes of unchanged rows that a run tests again, while stored rows fail a test. The next audit covers the rest.
const MAX_RETESTED_BYTES: usize = 64 << 20;

/// The number of stored rows that fail each test that could run, by its [`digest`].
pub type FailingRows = BTreeMap<String, u64>;

/// Executes runs in this process.
pub struct RunPipeline {
    /// The way to the tablets.
    pub cluster: Arc<Cluster>,
    /// Plans and runs queries.
    pub sql: Arc<Sql>,
}

impl RunPipeline {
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
        let work =
            &*refresh::laid_out(&TargetSnapshot { cluster: &self.cluster, table: &work.table, version: base }, &session, work).await?;
        let refresh = refresh::choose(&self.cluster, &session, work, &lookback).await?;
        let refresh = refresh.as_ref();
        record.path = refresh.label();
        if refresh.is_empty() && base != Seq::ZERO {
            return Ok(false);
        }
        stages.next(0, "compute");
        let base = TargetSnapshot { cluster: &self.cluster, table: &work.table, version: base };
        if let Some(run) = ParallelRun::plan(&self.sql, &session, work, refresh, &lookback).await? {
            return in_parallel(run, &base, work, refresh, record, stages).await;
        }
        if work.small {
            enable_fast_path(&mut session);
        }
        let (found, extended) = match widened(&session, &base, work, record, stages).await? {
            Some(found) => (found, None),
            None => {
                let computed = counted(compute(&session, work, record.run, refresh, &lookback).await?, record, stages);
                let extended = lookback::extended(work, computed.earliest);
                (difference(&base, extended.as_ref().unwrap_or(work), computed, refresh, record.started_at).await?, extended)
            }
        };
        let work = extended.as_ref().unwrap_or(work);
        record.windows = work.ranges.clone().unwrap_or_default();
        record.rows_changed = found.changed;
        Box::pin(check(&session, &base, work, &found)).await?;
        // A first version is given even to an empty table: then it counts as computed.
        let changed = found.changed > 0 || base.version == Seq::ZERO;
        if changed {
            stages.next(record.rows_changed, "stage");
            let old = old_records(&base, work, &work.windows()).await?;
            let mut tallies = Tallies::default();
            tallies.add(&window_records::boundaries(&old), &found.before, &found.after);
            let mut edits = found.edits;
            // Hidden rows lie before all others.
            edits.splice(..0, record_edits(work, refresh, old, &tallies, record)?);
            stage(&base, work, edits, record).await?;
        }
        Ok(changed)
    }
}

/// Evaluates the unique key and the data tests on the table as it would be published.
async fn check(session: &SessionState, base: &TargetSnapshot<'_>, work: &RunSpec, found: &Delta) -> Result<()> {
    let (artifact, table, catalog) = (&work.artifact, &work.table, base.cluster.catalog());
    let retests = written_rows::has_failing_rows(&catalog, artifact, table);
    let tests = WrittenRowTests::of(artifact, table, retests);
    if tests.is_none() && !unique_check::applies(table, artifact) {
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
    unique_check::check(base, artifact, &rows, &touched).await
}

/// Has the stage workers compute, compare and stage the rows, and then stages the window records. Returns whether anything changed.
async fn in_parallel(
    run: ParallelRun,
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    refresh: &dyn Refresh,
    record: &mut RunRecord,
    stages: &mut Stages,
) -> Result<bool> {
    let old = old_records(base, work, run.windows()).await?;
    let done = run.execute(base, work, window_records::boundaries(&old), record).await?;
    (record.rows_in, record.rows_out, record.rows_changed) = (done.rows_read, done.summary.rows_given, done.summary.rows_changed);
    let extended = lookback::extended(work, done.summary.earliest);
    let work = extended.as_ref().unwrap_or(work);
    record.windows = work.ranges.clone().unwrap_or_default();
    stages.next_after_remote(record.rows_out, done.stages, "stage");
    let changed = record.rows_changed > 0 || base.version == Seq::ZERO;
    if changed {
        let edits = record_edits(work, refresh, old, &done.summary.tallies, record)?;
        stage(base, work, edits, record).await?;
    }
    Ok(changed)
}

/// Ends the stage that has computed this.
fn counted(computed: Computed, record: &mut RunRecord, stages: &mut Stages) -> Computed {
    (record.rows_in, record.rows_out) = (computed.rows_read, computed.rows_given);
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
fn record_edits(work: &RunSpec, refresh: &dyn Refresh, old: Vec<WindowRecord>, tallies: &Tallies, record: &RunRecord) -> Result<Vec<u8>> {
    let is_partial = refresh.is_partial() || matches!(work.artifact.strategy, Strategy::Scd2(_));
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
