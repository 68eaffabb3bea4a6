//! The choice of a run's refresh method: a delta, the recomputation of some rows, or a rebuild.
//!
//! | The table | Method |
//! |---|---|
//! | Is small, or cannot have deltas | Some keys if they follow from the changes, else a rebuild. It keeps no state. |
//! | Has valid state | A delta. If that would cost more, or is abandoned, a rebuild with state. |
//! | Lacks valid state | Some keys, until those runs have cost as much as a rebuild. Otherwise a rebuild with state. |
//!
//! In a table with windows, the state of each window is valid by itself, and a rebuild recomputes only the run's windows.

use super::appended::NewRows;
use super::inferred_keys::InferredKeys;
use super::keys::DirtyKeys;
use super::method::Refresh;
use super::policy::{Costs, MIN_DISCOUNTED_COST, Mode};
use super::prefixes::DirtyPrefixes;
use super::step::{Attempt, DeltaPlans, RunInputs, Stepped, stamp_of};
use super::whole::Whole;
use super::window_policy;
use super::windows::Windows;
use crate::materialize::snapshot::TargetSnapshot;
use crate::materialize::unique_check;
use crate::run_spec::RunSpec;
use common::Result;
use common::version::RangeSet;
use datafusion::execution::session_state::SessionState;
use delta::{AccessPaths, DeltaPlan};
use protocol::catalog::{DeltaState, InputLookup, MIN_DELTA_ROWS, RunRecord};
use std::sync::Arc;

/// What a run does.
pub enum Method {
    /// It stages the edits of a delta.
    Delta(Box<Stepped>),
    /// It rebuilds the table and its state by this plan, so that deltas can follow.
    Rebuild(Whole, Arc<DeltaPlan>, Box<dyn AccessPaths>),
    /// It recomputes rows from the SQL, and leaves the table without state.
    Recompute(Box<dyn Refresh>),
}

/// Chooses the method of one run.
pub struct Chooser<'a> {
    /// The table at the run's base version.
    pub base: &'a TargetSnapshot<'a>,
    /// Reads the inputs at the run's pins.
    pub session: &'a SessionState,
    /// The run.
    pub work: &'a RunSpec,
    /// Its [lookback](crate::compute::lookback) range.
    pub lookback: &'a RangeSet,
    /// The plans of this process.
    pub plans: &'a DeltaPlans,
    /// The bytes that a delta may hold.
    pub max_delta_bytes: usize,
}

impl Chooser<'_> {
    /// Chooses the cheapest method that applies. `record` gets the estimates, the rows read so far, and the table's next delta state.
    ///
    /// # Errors
    /// The errors of cluster reads, and `InvalidArgument` for a query that fails.
    pub async fn choose(&self, record: &mut RunRecord) -> Result<Method> {
        let (work, mode) = (self.work, Mode::of(self.work.artifact.refresh, record.run));
        record.delta = Some(DeltaState::default());
        if let Some(why) = work.artifact.delta_obstacle(work.inputs.iter().map(|input| input.table.as_ref())) {
            return self.without_state(mode, why, true).await;
        }
        if window_policy::goes_without_state(work, mode) {
            record.delta = Some(work.delta.clone().unwrap_or_default().invalidated());
            return self.without_state(mode, String::new(), false).await;
        }
        let known = self.rows_of_small_inputs().map(|rows| Costs::new(mode, work.delta.as_ref(), rows)).filter(Costs::is_small);
        let (costs, inputs) = match known {
            Some(costs) => (costs, None),
            None => {
                let inputs = RunInputs::open(self.base.cluster, work).await?;
                (Costs::new(mode, work.delta.as_ref(), inputs.table_rows()), Some(inputs))
            }
        };
        let Costs { rebuild_rows, input_rows, rows_since_rebuild, .. } = costs;
        record.rebuild_rows = Some(rebuild_rows);
        record.delta = Some(DeltaState { rebuild_rows, input_rows, rows_since_rebuild, ..DeltaState::default() });
        let (inputs, mut costs) = (inputs.filter(|_| !costs.is_small()), costs);
        if let Some(inputs) = inputs.as_ref().filter(|_| work.ranges.is_some()) {
            costs = costs.of_windows(window_policy::rebuild_rows(work, inputs));
            record.rebuild_rows = Some(costs.rebuild_rows);
            // Unless the run vouches for a plan of its own, the other windows keep theirs.
            let (stamp, lookups) = work.delta.as_ref().map(|last| (last.stamp, last.lookups.clone())).unwrap_or_default();
            record.delta = record.delta.take().map(|sizes| DeltaState { stamp, lookups, ..sizes });
        }
        match inputs {
            None => self.without_state(mode, "the table is small".into(), false).await,
            Some(_) if matches!(mode, Mode::Keys | Mode::Whole) => self.without_state(mode, "a test forces it".into(), true).await,
            // Computing only those columns is cheaper than building the state.
            Some(_) if mode == Mode::Cost && !work.added.is_empty() => self.without_state(mode, work.reason.clone(), false).await,
            // A delta would scan the table for each new value of its unique key.
            Some(_) if mode == Mode::Cost && work.artifact.is_by_key() && unique_check::is_beside_row_key(&work.table, &work.artifact) => {
                self.without_state(mode, "its row key has columns beside its unique key".into(), true).await
            }
            Some(inputs) => self.with_state(costs, inputs, record).await,
        }
    }

    /// A guess at the rows of the inputs that needs no request, if all are small derived tables. The rebuild corrects a wrong guess.
    fn rows_of_small_inputs(&self) -> Option<u64> {
        let catalog = self.base.cluster.catalog();
        let rows =
            |table| catalog.published(table)?.delta.as_ref().map(|d| d.rebuild_rows).filter(|rows| (1..MIN_DELTA_ROWS).contains(rows));
        self.work.inputs.iter().map(|input| rows(input.table.id)).sum()
    }

    async fn with_state(&self, costs: Costs, mut inputs: RunInputs, record: &mut RunRecord) -> Result<Method> {
        let (work, windows) = (self.work, self.work.windows());
        let mut why = if work.has_cursors() { "it builds the state for deltas".to_owned() } else { self.forced_reason() };
        let is_ready = work.has_cursors() && work.ranges.is_some() == work.delta_windows.is_some();
        if let Some(last) = work.delta.as_ref().filter(|last| last.covers(&windows) && is_ready) {
            let (work, lookback) = (&*work.for_delta(), work.delta_windows.as_ref().map_or(self.lookback, |delta| &delta.lookback));
            let costs = work.delta_windows.as_ref().map_or(costs, |delta| {
                costs.of_windows(window_policy::rebuild_rows(work, &inputs).max(delta.rebuild_rows.unwrap_or_default()))
            });
            if let Some(plan) = self.plans.cached(self.session, work, lookback).await?.ok().filter(|plan| stamp_of(plan) == last.stamp) {
                let costs = self.with_stored_rows(costs).await?;
                let attempt = Attempt { base: self.base, work, lookback, plan: &plan, costs, max_bytes: self.max_delta_bytes };
                match attempt.run(self.session, &mut inputs, record).await? {
                    Ok(stepped) => {
                        vouch(record, work, &plan, inputs.with_scans(last.lookups.clone()));
                        return Ok(Method::Delta(Box::new(stepped)));
                    }
                    Err(reason) => why = reason,
                }
            }
        } else if work.has_cursors()
            && costs.prefers_keys()
            && let Ok(narrow) = self.narrow(String::new(), false).await?
        {
            return Ok(Method::Recompute(narrow));
        }
        // A cached plan tells as well that there is none.
        let cached = if work.has_cursors() { self.plans.cached(self.session, work, self.lookback).await?.err() } else { None };
        let planned = match cached {
            Some(unsupported) => Err(unsupported),
            None => self.plans.fresh(self.session, work, self.lookback).await?,
        };
        match planned {
            Ok(plan) => {
                inputs.sample().await;
                let needed = plan.lookups(&inputs).into_iter().filter(|index| inputs.needs_index(index));
                let lookups = needed.map(|index| InputLookup { table: index.table, columns: index.columns });
                let known = work.delta.iter().filter(|last| last.stamp == stamp_of(&plan)).flat_map(|last| last.lookups.clone());
                vouch(record, work, &plan, inputs.with_scans(lookups.chain(known)));
                Ok(Method::Rebuild(Whole(why), plan, Box::new(inputs)))
            }
            Err(unsupported) => {
                record.delta = record.delta.take().map(|sizes| DeltaState { stamp: 0, lookups: Vec::new(), ..sizes });
                self.without_state(costs.mode, unsupported.0, true).await
            }
        }
    }

    /// Asks the table's tablets for its size, if that can change the costs.
    async fn with_stored_rows(&self, costs: Costs) -> Result<Costs> {
        if costs.mode != Mode::Cost || costs.rebuild_rows <= MIN_DISCOUNTED_COST {
            return Ok(costs);
        }
        let tablets = self.base.cluster.status(&self.work.table).await?;
        Ok(costs.with_stored_rows(tablets.iter().map(|(_, status)| status.row_estimate).sum()))
    }

    /// Why a run without cursors computes all its rows. A run of windows gives no reason for that.
    fn forced_reason(&self) -> String {
        if self.work.ranges.is_some() { String::new() } else { self.work.reason.clone() }
    }

    /// The narrowest method that needs no state. `why` says why it is no delta.
    async fn without_state(&self, mode: Mode, why: String, infers_keys: bool) -> Result<Method> {
        let work = self.work;
        let why = if work.has_cursors() { why } else { work.reason.clone() };
        let narrow = match work.inputs.iter().find(|input| Some(&input.table.name) == work.artifact.driver.as_ref()) {
            Some(driver) => NewRows::find(self.base.cluster, work, driver).await?.map(boxed),
            None if mode == Mode::Whole => Err(Whole(why)),
            None => self.narrow(why, infers_keys).await?,
        };
        Ok(Method::Recompute(narrow.unwrap_or_else(|whole| if work.artifact.window.is_some() { boxed(Windows) } else { boxed(whole) })))
    }

    /// The rows of some keys or key prefixes. Otherwise the reason for computing all rows, which is `why` if no such method applies.
    async fn narrow(&self, why: String, infers_keys: bool) -> Result<Result<Box<dyn Refresh>, Whole>> {
        let Self { base, session, work, .. } = *self;
        if self.lookback.is_empty()
            && let Some(prefixes) = DirtyPrefixes::find(base.cluster, session, work).await?
        {
            return Ok(Ok(boxed(prefixes)));
        }
        Ok(match () {
            () if work.artifact.is_by_key() => DirtyKeys::find(base.cluster, session, work).await?.map(boxed),
            // Its reasons would hide the one that the author can act on.
            () if infers_keys && InferredKeys::applies_to(work) => {
                InferredKeys::find(base, session, work).await?.map(boxed).map_err(|_| Whole(why))
            }
            () => Err(Whole(why)),
        })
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

/// Completes the delta state of a run that has recomputed rows from `rows_read` input rows.
pub fn record_cost(record: &mut RunRecord, is_partial: bool, rows_read: u64) {
    let Some(state) = record.delta.as_mut().filter(|_| record.rebuild_rows.is_some()) else { return };
    if is_partial {
        state.rows_since_rebuild = state.rows_since_rebuild.saturating_add(rows_read);
    } else if record.windows.is_empty() {
        (state.rebuild_rows, state.rows_since_rebuild) = (rows_read, 0);
    } else if !record.path.is_empty() {
        // Some windows do not measure the whole table, and new ones have not replaced a run by key.
        state.rows_since_rebuild = 0;
    }
}
