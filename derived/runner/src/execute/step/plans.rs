//! Delta plans of definitions, and a cache of them. Planning costs more than a small delta.

use super::merge::routine_lookup;
use super::windows::RunWindows;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use common::Result;
use common::ids::{SchemaVersion, TableId};
use common::version::RangeSet;
use datafusion::execution::session_state::SessionState;
use delta::{DeltaPlan, Unsupported};
use parking_lot::Mutex;
use query::from_datafusion;
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of plans that one process keeps.
const MAX_CACHED_PLANS: usize = 128;

/// A delta plan, or the reason why there is none.
pub type Planned = std::result::Result<Arc<DeltaPlan>, Unsupported>;

/// All that a plan depends on.
#[derive(PartialEq)]
struct PlanKey {
    sql: String,
    inputs: Vec<(TableId, SchemaVersion)>,
    fingerprint: String,
    /// The run's windows, and its lookback range.
    windows: (RangeSet, RangeSet),
}

/// The plans that this process used last.
#[derive(Default)]
pub struct DeltaPlans {
    /// The newest is last. Never locked across an await.
    cached: Mutex<VecDeque<(TableId, PlanKey, Planned)>>,
}

impl DeltaPlans {
    /// The plan for a step. Its scans may be those of an earlier run, so it must not be executed.
    ///
    /// # Errors
    /// As [`Self::fresh`].
    pub async fn cached(&self, session: &SessionState, work: &RunSpec, lookback: &RangeSet) -> Result<Planned> {
        let key = key_of(work, lookback);
        let found =
            self.cached.lock().iter().find(|(table, known, _)| *table == work.table.id && *known == key).map(|entry| entry.2.clone());
        match found {
            Some(planned) => Ok(self.keep(work, key, planned)),
            None => self.fresh(session, work, lookback).await,
        }
    }

    /// A plan whose scans read the versions of `session`.
    ///
    /// # Errors
    /// `InvalidArgument` if the SQL cannot be planned.
    pub async fn fresh(&self, session: &SessionState, work: &RunSpec, lookback: &RangeSet) -> Result<Planned> {
        let Some(query) = work.single_query(lookback) else { return Ok(Err(Unsupported("each of its windows has its own query".into()))) };
        let clocked = work.artifact.uses_run_time.then(|| delta::with_clock(&query.sql, session));
        let (sql, session) = clocked.as_ref().map_or((&query.sql, session), |(sql, session)| (sql, session));
        let optimized = window_plan::plan(session, sql).await.and_then(|plan| {
            let plan = window_plan::restrict_inputs(plan, &window_plan::restrictions(work, query.windows))?;
            session.optimize(&plan).map_err(|e| from_datafusion(&e))
        });
        let optimized = match optimized {
            Err(_) if clocked.is_some() => return Ok(Err(Unsupported("it cannot be planned without the value of now()".into()))),
            optimized => optimized?,
        };
        let inputs = work.inputs.iter().map(|input| input.table.as_ref());
        let planned = DeltaPlan::of_inputs(&optimized, session, work.artifact.state_layout(), inputs).map(|plan| {
            let plan = plan.with_result_lookup(routine_lookup(&work.artifact, optimized.schema().as_arrow()));
            Arc::new(match (RunWindows::of(work, lookback), work.run_time) {
                (Some(windows), _) => windows.plan(plan, work),
                (None, Some(time)) => plan.at(time, session),
                (None, None) => plan,
            })
        });
        Ok(self.keep(work, key_of(work, lookback), planned))
    }

    fn keep(&self, work: &RunSpec, key: PlanKey, planned: Planned) -> Planned {
        let mut cached = self.cached.lock();
        cached.retain(|(table, ..)| *table != work.table.id);
        if cached.len() == MAX_CACHED_PLANS {
            cached.pop_front();
        }
        cached.push_back((work.table.id, key, planned.clone()));
        planned
    }
}

fn key_of(work: &RunSpec, lookback: &RangeSet) -> PlanKey {
    let inputs = work.inputs.iter().map(|input| (input.table.id, input.table.schema_version)).collect();
    let (fingerprint, windows) = (work.fingerprint.clone(), (work.windows(), lookback.clone()));
    PlanKey { sql: work.artifact.sql.clone(), inputs, fingerprint, windows }
}

/// The stamp of a plan in the catalog, where 0 stands for none.
#[must_use]
pub fn stamp_of(plan: &DeltaPlan) -> u64 {
    plan.stamp().max(1)
}
