//! Refresh by delta: evaluates one step of the definition's delta plan, and turns it into edits of the result and of the state.
//!
//! The stored rows and the state equal the SQL at the input cursors. A step moves both to the pins. It stages nothing, so a run can
//! give it up at any point and rebuild the table instead.
//!
//! - `plans` plans definitions, and caches the plans.
//! - `changes` reads the changed rows of the inputs.
//! - `inputs` serves these changes, and lookups, to the plan.
//! - `windows` restricts a plan and its result to the run's windows.
//! - `merge` applies the result to the parts of a merge.

mod changes;
mod inputs;
mod merge;
mod plans;
mod windows;

pub use inputs::RunInputs;
pub use plans::{DeltaPlans, stamp_of};

use super::policy::{Costs, MAX_DELTA_ROWS};
use crate::materialize::snapshot::TargetSnapshot;
use crate::materialize::weighted_delta::{Applied, StoredRows};
use crate::run_spec::RunSpec;
use crate::state::StoredState;
use common::Result;
use common::version::RangeSet;
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::execution::session_state::SessionState;
use delta::{Abandoned, Budget, DeltaPlan};
use merge::MergeStep;
use protocol::catalog::RunRecord;
use query::enable_fast_path;
use windows::RunWindows;

/// The start of [`RunRecord::path`] for a run by delta.
pub const PATH_LABEL: &str = "delta";
/// The start of the reason of a rebuild that repairs a table.
pub const REPAIR_REASON: &str = "repair";

/// The edits of a step.
pub struct Stepped {
    /// The changed row images of the inputs.
    pub images: u64,
    /// The rows that the SQL's result has gained.
    pub added: RecordBatch,
    /// The edits of the visible rows.
    pub rows: Applied,
    /// The edits of the state.
    pub state: crate::state::Edits,
}

/// One attempt at a delta.
pub struct Attempt<'a> {
    /// The table at the run's base version.
    pub base: &'a TargetSnapshot<'a>,
    /// The run. Each input has a cursor, at which the table's state is valid for `plan`.
    pub work: &'a RunSpec,
    /// Its [lookback](crate::compute::lookback) range.
    pub lookback: &'a RangeSet,
    /// The definition's plan.
    pub plan: &'a DeltaPlan,
    /// Limits the rows that it reads.
    pub costs: Costs,
    /// Limits the bytes that it holds.
    pub max_bytes: usize,
}

impl Attempt<'_> {
    /// Computes the edits, or the reason why the run must rebuild the table. Either way, `record` gets the rows that were read.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn run(&self, session: &SessionState, inputs: &mut RunInputs, record: &mut RunRecord) -> Result<Result<Stepped, String>> {
        inputs.limit(self.costs.max_examined(), self.max_bytes);
        let outcome = match self.obstacle(inputs, record).await? {
            Some(why) => Err(why),
            None => self.step(session, inputs, record).await?,
        };
        record.rows_in += inputs.rows_read();
        inputs.check_available().map(|()| outcome)
    }

    /// Reads the changes, and returns the reason if a rebuild is the better way to follow them.
    async fn obstacle(&self, inputs: &mut RunInputs, record: &mut RunRecord) -> Result<Option<String>> {
        let limits = (self.costs, self.max_bytes);
        if let Some(why) = inputs.deltas.read(self.base.cluster, self.work, &self.plan.tables(), limits).await? {
            return Ok(Some(why));
        }
        let changed = inputs.deltas.by_table.iter().map(|(table, rows)| (table.clone(), rows.len() as u64)).collect();
        let mut estimate = self.plan.estimate(&changed, inputs);
        // Samples cost more than a small delta, so only a rebuild has to be justified by them.
        if !self.costs.admits(estimate) {
            inputs.sample().await;
            estimate = self.plan.estimate(&changed, inputs);
        }
        record.estimated_rows = Some(estimate);
        Ok((!self.costs.admits(estimate)).then(|| format!("a delta would read about {estimate} rows, so a rebuild is cheaper")))
    }

    async fn step(&self, session: &SessionState, inputs: &RunInputs, record: &mut RunRecord) -> Result<Result<Stepped, String>> {
        let state = StoredState::new(self.base);
        let mut stored = (StoredRows::of(self.base), MergeStep::of(self.base, self.work));
        let stepped = self.edits(session, inputs, &state, &mut stored, record).await;
        record.rows_in += state.rows_read() + stored.0.rows_read() + stored.1.as_ref().map_or(0, MergeStep::rows_read);
        Ok(stepped.map_err(|abandoned| self.explain(&abandoned)))
    }

    async fn edits(
        &self,
        session: &SessionState,
        inputs: &RunInputs,
        state: &StoredState<'_>,
        (stored, merge): &mut (StoredRows<'_>, Option<MergeStep<'_>>),
        record: &RunRecord,
    ) -> Result<Stepped, Abandoned> {
        let mut session = session.clone();
        enable_fast_path(&mut session);
        let step = self.plan.open_step(&session, inputs, state, Budget { rows: self.costs.max_rows(), bytes: self.max_bytes }).await?;
        let changes =
            RunWindows::of(self.work, self.lookback).map_or_else(|| Ok(step.rows.clone()), |windows| windows.select(&step.rows))?;
        let weights = changes.weights();
        if weights.iter().fold(0_u64, |sum, weight| sum.saturating_add(weight.unsigned_abs())) > MAX_DELTA_ROWS {
            return Err(Abandoned::OverBudget(format!("it would change more than {MAX_DELTA_ROWS} rows")));
        }
        let is_added: BooleanArray = weights.iter().map(|weight| Some(*weight > 0)).collect();
        let rows = match merge {
            Some(merge) => merge.apply(&step, &changes, record.started_at).await?,
            None => stored.apply(self.work, &changes, record.started_at).await?,
        };
        Ok(Stepped {
            images: inputs.deltas.images,
            added: filter_record_batch(changes.batch(), &is_added)?,
            rows,
            state: state.edits(&step.finish()?.state, record.started_at),
        })
    }

    /// The reason for the run log, which no erasure cleans and which therefore quotes no row.
    fn explain(&self, abandoned: &Abandoned) -> String {
        let table = &self.work.table.name;
        match abandoned {
            Abandoned::OverBudget(why) => format!("the delta was abandoned: {why}"),
            Abandoned::Inconsistent(why) => {
                tracing::error!(table, why, "a derived table contradicts its inputs, and is rebuilt");
                format!("{REPAIR_REASON}: {why}")
            }
            Abandoned::Failed(why) => {
                tracing::debug!(table, why, "a delta failed, and the table is rebuilt");
                "the delta was abandoned: a read or an expression failed".into()
            }
        }
    }
}
