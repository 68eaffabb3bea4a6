//! The run pipeline: computes the output or its delta, compares it with the stored rows, and stages the edits.
//!
//! This is the CPU- and memory-intensive part of a run. It needs no master, so a dedicated worker process can execute it.
//! A large result is sorted on disk, or by the stage workers; see [`super::parallel`].

use super::data_tests::stored_rows;
use super::handover::Handover;
use super::in_process::difference;
use super::parallel::{self, Job};
use super::prepare::{Preparation, Prepared};
use super::recompute::{Rebuilt, Whole, Windows};
use super::results::Results;
use super::stage_stats::Stages;
use super::staging::Run;
use super::step::{DeltaPlans, TableCaches, stamp_of};
use super::{key_layout, ticks};
use crate::queries::window_plan::{self, reuse_plans};
use crate::run_spec::{MAX_LARGE_RUNS, RunSpec};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::Cluster;
use common::ids::Seq;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::execution::session_state::SessionState;
use derived::artifact::Distribution;
use derived::artifact::data_tests::digest;
use protocol::catalog::{RunRecord, TimeCursors};
use query::distributed::{Tasks, set_tasks};
use query::{Footprint, Sql, fit_merge_reservation, plan_for_run};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bytes of rows that a delta may hold. It cannot spill, so a larger one gives way to a rebuild.
const MAX_DELTA_BYTES: usize = 256 << 20;
/// A delta holds at most this fraction of its process's memory. Its peak is several times what it holds.
const DELTA_MEMORY_DIVISOR: u64 = 16;
/// A result is compared in memory if it takes less than this fraction of its process's memory. That makes several copies of it.
const RESULT_MEMORY_DIVISOR: u64 = 10;
/// The memory that a process without a limit plans for.
const DEFAULT_MEMORY_BYTES: u64 = 4 << 30;

/// The number of stored rows that fail each test that could run, by its [`digest`].
pub type FailingRows = BTreeMap<String, u64>;

/// Executes runs in this process.
pub struct RunPipeline {
    cluster: Arc<Cluster>,
    sql: Arc<Sql>,
    plans: DeltaPlans,
    caches: TableCaches,
    /// The bytes that this process may use.
    memory: u64,
}

impl RunPipeline {
    /// A pipeline for a process without a memory limit.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, sql: Arc<Sql>) -> Self {
        Self { cluster, sql, plans: DeltaPlans::default(), caches: TableCaches::default(), memory: DEFAULT_MEMORY_BYTES }
    }

    /// The same for a process that may use `memory` bytes.
    #[must_use]
    pub fn within(self, memory: u64) -> Self {
        Self { memory, ..self }
    }

    /// Computes `work` for the run in `record` and stages its delta against the table's version `base`.
    /// Returns whether there is a version to publish. Even on failure, `record` describes what was done.
    ///
    /// Windows of `record` that `work` lacks are its [lookback](crate::plan::lookback).
    /// Afterwards `record` holds the windows that were computed.
    ///
    /// # Errors
    /// `InvalidArgument` for a faulty definition, `ResourceExhausted` if memory runs out, and the errors of cluster reads.
    pub async fn execute(&self, work: &RunSpec, base: Seq, record: &mut RunRecord, handover: &mut Handover) -> Result<bool> {
        let mut stages = Stages::begin(&self.cluster, "reach");
        let changed = Box::pin(self.in_stages(work, base, record, handover, &mut stages)).await;
        record.stages = stages.end(record.rows_changed);
        if work.attempt.footprint != Footprint::Normal && !record.execution.is_empty() {
            record.execution += ", with a smaller memory footprint after a failed attempt";
        }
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

    async fn in_stages(
        &self,
        work: &RunSpec,
        base: Seq,
        record: &mut RunRecord,
        handover: &mut Handover,
        stages: &mut Stages,
    ) -> Result<bool> {
        if let Some(view) = work.inputs.iter().find(|input| input.table.spec.is_view()) {
            let (name, view) = (&work.table.name, &view.table.name);
            return Err(Error::invalid(format!("table '{name}': its input '{view}' has become a view: apply the project again")));
        }
        work.inputs.iter().try_for_each(|input| work.artifact.check_opt_out(&input.table))?;
        let lookback = record.windows.subtract(&work.windows());
        record.windows = record.windows.subtract(&lookback);
        let (aged_at, session) = (work.aged_at(), self.session(work, work.aged_at())?);
        let base = TargetSnapshot { cluster: &self.cluster, table: &work.table, version: base };
        let work = &*key_layout::laid_out(&base, &session, work).await?;
        if work.is_dry_run {
            return Box::pin(self.compare(&session, &base, work, record)).await.map(|()| false);
        }
        let (plans, max_delta_bytes) = (&self.plans, self.share(DELTA_MEMORY_DIVISOR).min(MAX_DELTA_BYTES));
        let new_session = &|aged_at| self.session(work, aged_at);
        let cache = self.caches.take(work, base.version, max_delta_bytes);
        let mut preparation =
            Preparation { base: &base, cache, session, aged_at, new_session, work, lookback: &lookback, plans, max_delta_bytes, handover };
        let method = Box::pin(preparation.run(record)).await?;
        let Preparation { session, aged_at, cache, .. } = preparation;
        let cache = matches!(method, Prepared::Delta(_)).then_some(cache);
        let next_tick = Box::pin(ticks::next_tick(&session, work, &method)).await;
        let images = if let Prepared::Delta(stepped) = &method { stepped.images } else { 0 };
        let work = &*if matches!(method, Prepared::Delta(_)) { work.for_delta() } else { Cow::Borrowed(work) };
        let max_result_bytes = self.share(RESULT_MEMORY_DIVISOR);
        let mut run = Run { base: &base, work, lookback: &lookback, record, stages, max_result_bytes, may_have_staged: false };
        let has_state_edits = match method {
            Prepared::Delta(stepped) => {
                handover.give(work, &stepped.changes);
                Box::pin(run.apply(&session, *stepped)).await?
            }
            Prepared::Rebuild(why, plan, inputs) => Box::pin(run.rebuild(session, why, (&plan, inputs.as_ref(), max_delta_bytes))).await?,
            Prepared::Recompute(refresh) => Box::pin(run.without_state(session, refresh.as_ref())).await?,
        };
        let has_row_edits = run.has_row_edits();
        let times = work.times.map(|times| TimeCursors { aged_at, next_tick, ..times });
        ticks::record_times(record, work, times, images, self.cluster.clock().now());
        record.is_state_only = has_state_edits && !has_row_edits;
        let has_edits = has_state_edits || has_row_edits;
        if let Some(cache) = cache {
            self.caches.keep(work, (record.run, if has_edits { base.version.next() } else { base.version }), cache, max_delta_bytes);
        }
        Ok(has_edits)
    }

    /// The session of a run. It reads the pinned inputs.
    fn session(&self, work: &RunSpec, aged_at: Option<Micros>) -> Result<SessionState> {
        let pins = work.inputs.iter().map(|i| (i.table.id, i.version.clone())).collect();
        let mut session = self.sql.aged_session(pins, aged_at)?;
        plan_for_run(&mut session, MAX_LARGE_RUNS);
        reuse_plans(&mut session);
        fit_merge_reservation(session.config_mut(), self.memory);
        work.attempt.footprint.apply(&mut session);
        match (work.attempt.is_local, work.artifact.timing.distribute, Tasks::of(&session)) {
            (true, ..) | (_, Distribution::Never, _) => set_tasks(&mut session, Tasks::Local),
            (_, Distribution::Always, Tasks::Auto) => set_tasks(&mut session, Tasks::Always),
            _ => {}
        }
        Ok(session)
    }

    fn share(&self, divisor: u64) -> usize {
        usize::try_from(self.memory / divisor).unwrap_or(usize::MAX)
    }

    /// Recomputes all rows, by the delta plan if `work` has its stamp. `record` gets the rows and the windows that differ.
    async fn compare(&self, session: &SessionState, base: &TargetSnapshot<'_>, work: &RunSpec, record: &mut RunRecord) -> Result<()> {
        let none = RangeSet::empty();
        let plan = match &work.delta {
            Some(delta) => self.plans.fresh(session, work, &none).await?.ok().filter(|plan| stamp_of(plan) == delta.stamp),
            None => None,
        };
        let plan = plan.map(|plan| plan.logical()).transpose().map_err(|e| Error::invalid(e.to_string()))?;
        let rebuilt = plan.map(|plan| Rebuilt { why: Whole(String::new()), plan });
        let as_planned = Rebuilt::session(session);
        let mut results = match &rebuilt {
            Some(rebuilt) => Results::new(&as_planned, work, rebuilt, &none),
            None => Results::new(session, work, &Windows, &none),
        };
        let Some(computed) = results.in_memory(record.run, self.share(RESULT_MEMORY_DIVISOR)).await? else {
            let job = Job::new(work, &Windows, &none, base.version, record);
            let found = parallel::stage_here(results, base, job, &window_plan::task(session)).await?.summary;
            (record.rows_changed, record.windows) = (found.rows_changed, found.changed_windows);
            return Ok(());
        };
        let found = difference(base, work, computed, &Windows, record.started_at).await?;
        (record.rows_changed, record.windows) = (found.changed, found.changed_windows(work.artifact.window.as_ref(), work.windows()));
        Ok(())
    }
}
