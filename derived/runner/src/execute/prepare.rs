//! Carries out a [`Plan`] as far as it can be given up: computes the delta, or finds the rows to recompute. Nothing is staged.

use super::facts::gather;
use super::handover::Handover;
use super::recompute::appended::NewRows;
use super::recompute::keys::{DirtyKeys, Key};
use super::recompute::method::Refresh;
use super::recompute::whole::Whole;
use super::recompute::windows::Windows;
use super::step::{Attempt, DeltaPlans, RunInputs, Stepped, TableCache, stamp_of};
use crate::plan::choice::{Facts, Plan, Scope, plan};
use crate::plan::policy::Costs;
use crate::plan::reason::Reason;
use crate::plan::window_policy;
use crate::queries::affected_rows::ChangedRows;
use crate::run_spec::RunSpec;
use crate::table::snapshot::TargetSnapshot;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::execution::session_state::SessionState;
use delta::{AccessPaths, DeltaPlan};
use protocol::catalog::{DeltaState, InputLookup, RunRecord};
use std::sync::Arc;

/// A plan that is ready to be staged.
pub enum Prepared {
    /// The edits of a delta.
    Delta(Box<Stepped>),
    /// A rebuild of the table and its state by this plan, so that deltas can follow.
    Rebuild(Reason, Arc<DeltaPlan>, Box<dyn AccessPaths>),
    /// Rows to recompute from the SQL, which leaves the table without state.
    Recompute(Box<dyn Refresh>),
}

/// The preparation of one run.
pub struct Preparation<'a> {
    /// The table at the run's base version.
    pub base: &'a TargetSnapshot<'a>,
    /// Reads the inputs at the run's pins.
    pub session: SessionState,
    /// The time at which it judges the ages of rows.
    pub aged_at: Option<Micros>,
    /// Makes the session for another such time.
    pub new_session: &'a (dyn Fn(Option<Micros>) -> Result<SessionState> + Sync),
    /// The run.
    pub work: &'a RunSpec,
    /// Its [lookback](crate::plan::lookback) range.
    pub lookback: &'a RangeSet,
    /// The plans of this process.
    pub plans: &'a DeltaPlans,
    /// The table's cache. It is valid afterwards only if the run is a delta.
    pub cache: TableCache,
    /// The bytes that a delta may hold.
    pub max_delta_bytes: usize,
    /// The changes of some inputs.
    pub handover: &'a Handover,
}

impl Preparation<'_> {
    /// Plans the run until a plan proves possible. `record` gets the estimates, the rows read so far, and the table's next delta state.
    ///
    /// # Errors
    /// The errors of cluster reads, and `InvalidArgument` for a query that fails.
    pub async fn run(&mut self, record: &mut RunRecord) -> Result<Prepared> {
        let (mut facts, mut inputs) = gather(self.base.cluster, self.work, record).await?;
        let unopened = || Error::internal("a run with state has not opened its inputs");
        loop {
            match plan(&facts) {
                Plan::Delta => match Box::pin(self.delta(facts.costs, inputs.as_mut().ok_or_else(unopened)?, record)).await? {
                    Ok(stepped) => return Ok(Prepared::Delta(Box::new(stepped))),
                    Err(why) => facts.no_delta = Some(why),
                },
                Plan::Recompute(Scope::AllWithState, why) => match self.rebuild(why, inputs.take().ok_or_else(unopened)?, record).await? {
                    Ok(rebuild) => return Ok(rebuild),
                    Err(why) => facts = Facts { obstacle: Some(why), no_subset: None, ..facts },
                },
                Plan::Recompute(Scope::All, why) => return self.all(&why, record).await.map(Prepared::Recompute),
                Plan::Recompute(scope, why) => match self.subset(scope, why).await? {
                    Ok(rows) => return Ok(Prepared::Recompute(rows)),
                    Err(why) => facts.no_subset = Some(why),
                },
            }
        }
    }

    async fn delta(&mut self, costs: Costs, inputs: &mut RunInputs, record: &mut RunRecord) -> Result<Result<Stepped, Reason>> {
        let (work, last) = (&*self.work.for_delta(), self.work.delta.clone().unwrap_or_default());
        let (costs, lookback) = work.delta_windows.as_ref().map_or((costs, self.lookback), |delta| {
            (costs.with_rebuild(window_policy::rebuild_rows(work, inputs).max(delta.rebuild_rows.unwrap_or_default())), &delta.lookback)
        });
        let planned = self.plans.cached(&self.session, work, lookback).await?;
        let Some(plan) = planned.ok().filter(|plan| stamp_of(plan) == last.stamp) else { return Ok(Err(Reason::NoState)) };
        let costs = if work.is_streaming { costs.under_stream() } else { costs };
        let attempt =
            Attempt { base: self.base, work, lookback, plan: &plan, costs, max_bytes: self.max_delta_bytes, handover: self.handover };
        let stepped = attempt.run(&self.session, inputs, &mut self.cache, record).await?;
        Ok(stepped.inspect(|_| vouch(record, work, &plan, inputs.with_scans(last.lookups))))
    }

    async fn rebuild(&mut self, why: Reason, mut inputs: RunInputs, record: &mut RunRecord) -> Result<Result<Prepared, Reason>> {
        let (work, aged_at) = (self.work, self.aged_at);
        // A cached plan tells as well that there is none.
        let cached = if work.has_cursors() { self.plans.cached(&self.session, work, self.lookback).await?.err() } else { None };
        let planned = match cached {
            Some(unsupported) => Err(unsupported),
            None => {
                self.age_at(aged_at.map(|time| time.max(record.started_at)))?;
                self.plans.fresh(&self.session, work, self.lookback).await?
            }
        };
        let plan = match planned {
            Ok(plan) => plan,
            Err(unsupported) => {
                record.delta = record.delta.take().map(|sizes| DeltaState { stamp: 0, lookups: Vec::new(), ..sizes });
                return self.age_at(aged_at).map(|()| Err(Reason::Unsupported(unsupported.0)));
            }
        };
        inputs.sample().await;
        let needed = plan.lookups(&inputs).into_iter().filter(|index| inputs.needs_index(index));
        let lookups = needed.map(|index| InputLookup { table: index.table, columns: index.columns });
        let known = work.delta.iter().filter(|last| last.stamp == stamp_of(&plan)).flat_map(|last| last.lookups.clone());
        vouch(record, work, &plan, inputs.with_scans(lookups.chain(known)));
        Ok(Ok(Prepared::Rebuild(why, plan, Box::new(inputs))))
    }

    async fn all(&mut self, why: &Reason, record: &RunRecord) -> Result<Box<dyn Refresh>> {
        let work = self.work;
        // No change detection has looked at an input that expires.
        let may_be_idle = self.aged_at.is_some() && work.has_cursors() && work.run_time == work.last_times().clock;
        if may_be_idle && ChangedRows::of_run(self.base.cluster, work, 0).await?.is_ok() {
            return Ok(boxed(DirtyKeys::NONE));
        }
        self.age_at(self.aged_at.map(|time| time.max(record.started_at)))?;
        Ok(if work.artifact.window.is_some() { boxed(Windows) } else { boxed(Whole(why.to_string())) })
    }

    /// Without a cut, a run that computes all rows reads them at the present: tablets may have removed those of an earlier time.
    fn age_at(&mut self, time: Option<Micros>) -> Result<()> {
        if time != self.aged_at && !self.work.has_fixed_ages {
            (self.session, self.aged_at) = ((self.new_session)(time)?, time);
        }
        Ok(())
    }

    /// The rows that the changes reach. Otherwise the reason for computing all rows, which is `why` if no such method applies.
    async fn subset(&self, scope: Scope, mut why: Reason) -> Result<Result<Box<dyn Refresh>, Reason>> {
        let (base, work) = (self.base, self.work);
        if let Some(driver) = work.inputs.iter().find(|input| Some(&input.table.name) == work.artifact.driver.as_ref()) {
            return Ok(NewRows::find(base.cluster, work, driver).await?.map(boxed).map_err(|whole| Reason::Changes(whole.0)));
        }
        for (key, is_allowed) in [(Key::Prefix, self.lookback.is_empty()), (Key::Declared, true), (Key::Inferred, scope == Scope::AnyKeys)]
        {
            if is_allowed && key.applies_to(work) {
                match DirtyKeys::find(key, base, &self.session, work).await? {
                    Ok(keys) => return Ok(Ok(boxed(keys))),
                    Err(untraced) if key == Key::Declared => why = Reason::Changes(untraced),
                    // It would hide the reason that the author can act on.
                    Err(untraced) => tracing::debug!(table = %work.table.name, ?key, untraced, "cannot refresh by key"),
                }
            }
        }
        Ok(Err(why))
    }
}

/// Reports that the run leaves the windows of `work` ready for the deltas of `plan`.
fn vouch(record: &mut RunRecord, work: &RunSpec, plan: &DeltaPlan, lookups: Vec<InputLookup>) {
    let sizes = record.delta.take().unwrap_or_default();
    record.delta = Some(DeltaState { stamp: stamp_of(plan), windows: work.windows(), lookups, ..sizes });
}

fn boxed(method: impl Refresh + 'static) -> Box<dyn Refresh> {
    Box::new(method)
}
