//! Query attempts: chooses between one process and stages, and starts a query again after a failure.
//!
//! All attempts use one session, so they read the same table versions.
//!
//! | Failure | Next attempt |
//! |---|---|
//! | A scan cannot resume after a failover | the same |
//! | A worker is lost | without that worker; after the third loss in one process |
//! | An operator runs out of memory | once more, with a [reduced footprint](Footprint::Reduced) |

use super::Plan;
use super::coordinator::{Coordinator, Execution};
use super::failure::{is_worker_failure, obstacle};
use super::split::StagedPlan;
use crate::bounded_memory::{Attempt, Footprint};
use crate::error::{from_datafusion, into_datafusion};
use cluster_client::is_interrupted_scan;
use common::Reason;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{SendableRecordBatchStream, execute_stream};
use futures::future::BoxFuture;

/// Enough for a query that outlives the rolling restart of a few servers.
const MAX_RESTARTS: usize = 5;
/// A join finds integer keys within such a range through an array of up to 1 MiB, however few they are. Filtered dimensions have these.
const MAX_SPARSE_KEY_RANGE: usize = 1 << 18;

/// A query whose logical optimization is done.
pub(crate) trait Prepared: Send + Sync {
    /// The physical plan for one execution in this process.
    fn physical_plan<'a>(&'a self, session: &'a SessionState) -> BoxFuture<'a, Result<Plan>>;
}

/// Where an attempt runs.
pub(super) enum Route {
    /// With the reason, if the plan is large or forced and cannot be distributed.
    Local(Plan, Option<String>),
    Staged(Box<Coordinator>, StagedPlan),
}

/// A query and the failures of its attempts so far.
pub(super) struct Attempts {
    pub session: SessionState,
    plan: LogicalPlan,
    /// The result of optimizing `plan` in `session`, if the caller has it.
    optimized: Option<Box<dyn Prepared>>,
    restarts: usize,
    attempt: Attempt,
}

impl Attempts {
    pub fn new(mut session: SessionState, plan: LogicalPlan, optimized: Option<Box<dyn Prepared>>) -> Self {
        session.config_mut().options_mut().execution.perfect_hash_join_small_build_threshold = MAX_SPARSE_KEY_RANGE;
        let attempt = Attempt { footprint: Footprint::of(session.config()), ..Attempt::default() };
        Self { session, plan, optimized, restarts: 0, attempt }
    }

    /// Plans the next attempt.
    pub async fn route(&self) -> Result<Route> {
        let local = match &self.optimized {
            Some(optimized) => optimized.physical_plan(&self.session).await?,
            None => self.session.create_physical_plan(&self.plan).await?,
        };
        if self.attempt.is_local || matches!(self.plan, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_)) {
            return Ok(Route::Local(local, None));
        }
        let Some(coordinator) = Coordinator::for_query(&self.session, &local).await else { return Ok(Route::Local(local, None)) };
        let planned = coordinator.plan(&self.plan).await.map_err(into_datafusion);
        Ok(match planned.and_then(|plan| coordinator.split(&plan)) {
            Ok(staged) => Route::Staged(Box::new(coordinator), staged),
            Err(reason) => Route::Local(local, Some(obstacle(&reason))),
        })
    }

    /// Starts an attempt. Only one with stages has an [`Execution`].
    pub fn start(&self, route: Route) -> Result<(SendableRecordBatchStream, Option<Execution>)> {
        match route {
            Route::Local(plan, _) => Ok((execute_stream(plan, self.session.task_ctx())?, None)),
            Route::Staged(coordinator, plan) => coordinator.start(plan).map(|(batches, execution)| (batches, Some(execution))),
        }
    }

    /// Records the failure of an attempt, and tells whether another one should follow.
    pub fn retries(&mut self, error: &DataFusionError) -> bool {
        let error = from_datafusion(error);
        if is_worker_failure(&error) {
            tracing::warn!(%error, "a distributed query is started again");
            return self.attempt.after_lost_worker().map(|next| self.attempt = next).is_some();
        }
        if let Some(next) = self.attempt.after_exhaustion(Footprint::Reduced, false).filter(|_| error.has_reason(Reason::OutOfMemory)) {
            next.footprint.apply(&mut self.session);
            self.attempt = next;
            return true;
        }
        self.restarts += 1;
        is_interrupted_scan(&error) && self.restarts <= MAX_RESTARTS
    }
}
