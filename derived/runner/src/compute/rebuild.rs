//! Rebuilds with state: runs the state queries of a delta plan, stages the state, and returns the plan that computes the result.
//!
//! A large query runs on the stage workers. Its rows come to this process, which sorts the entries within its memory limit, on disk if
//! need be. Nothing is staged before all queries have ended.

use super::parallel::{self, Entry, EntryBuilder, Kind, SortedEntries};
use crate::materialize::snapshot::TargetSnapshot;
use crate::state::{Replaced, StateWriter};
use crate::window_query::window_plan;
use common::key::KeyRange;
use common::time::Micros;
use common::{Error, ErrorKind, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::SendableRecordBatchStream;
use delta::{Abandoned, AccessPaths, DeltaPlan, Rebuild, StateEntry};
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, TryStreamExt};
use protocol::catalog::{RunRecord, RunStage};
use query::distributed::Coordinator;
use query::from_datafusion;

/// Bytes of sorted entries that are compared at a time.
const CHUNK_BYTES: usize = 2 << 20;
/// The most bytes of groups that stay in memory after a distributed query. Later queries send them to the stage workers.
const MAX_SHIPPED_BYTES: usize = 8 << 20;

/// The rebuild of one table's state.
pub struct StateRebuild<'a> {
    /// The table at the run's base version.
    pub base: &'a TargetSnapshot<'a>,
    /// Reads the inputs at the run's pins, and optimizes no plan.
    pub session: &'a SessionState,
    /// The definition's plan, whose scans are those of `session`.
    pub plan: &'a DeltaPlan,
    /// See [`DeltaPlan::rebuild`].
    pub paths: Option<&'a dyn AccessPaths>,
    /// The most bytes of groups that stay in memory, so that the result need not compute them again.
    pub memory_bytes: usize,
    /// The sorted ranges of entry keys that are replaced. New entries outside them are dropped.
    pub ranges: &'a [KeyRange],
    /// Restricts each plan that is run.
    pub restrict: &'a (dyn Fn(LogicalPlan) -> Result<LogicalPlan> + Sync),
}

/// A state that is staged.
pub struct Built {
    /// The plan of the result.
    pub plan: LogicalPlan,
    /// What was staged.
    pub replaced: Replaced,
}

/// What the state queries have cost.
#[derive(Default)]
pub struct Cost {
    /// The input rows that they have read.
    pub rows_read: u64,
    /// The rows that they have returned.
    pub rows_given: u64,
    /// The stages of those that ran on the stage workers.
    pub remote: Vec<RunStage>,
}

impl StateRebuild<'_> {
    /// Stages the new state for the run of `record`. `None`, with nothing staged, if it cannot be built, as when a stored sum overflows.
    /// The table must then do without, because only the SQL itself may fail a run.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn run(&self, record: &RunRecord, cost: &mut Cost) -> Result<Option<Built>> {
        let (plan, mut chunk, mut sorted) = match self.sorted_entries(cost).await {
            Err(error) if is_permanent(&error) => {
                tracing::warn!(table = %self.base.table.name, %error, "the state of a derived table cannot be built, so it gets no deltas");
                return Ok(None);
            }
            outcome => outcome?,
        };
        let mut writer = StateWriter::new(self.base, self.ranges, record.run, record.started_at);
        while !chunk.is_empty() {
            for entry in &chunk {
                writer.push(&entry.key, &entry.body).await?;
            }
            chunk = sorted.next_chunk(CHUNK_BYTES).await?;
        }
        Ok(Some(Built { plan: (self.restrict)(plan)?, replaced: writer.finish().await? }))
    }

    /// The plan of the result, the first entries, and the others. A sort has taken all its input once it returns a row.
    async fn sorted_entries(&self, cost: &mut Cost) -> Result<(LogicalPlan, Vec<Entry>, SortedEntries)> {
        let (sender, batches) = mpsc::channel(1);
        let mut sorted = SortedEntries::of(vec![batches.map(Ok).boxed()], &window_plan::task(self.session))?;
        let (plan, first) = futures::future::try_join(self.queries(sender, cost), sorted.next_chunk(CHUNK_BYTES)).await?;
        Ok((plan, first, sorted))
    }

    async fn queries(&self, sender: mpsc::Sender<RecordBatch>, cost: &mut Cost) -> Result<LogicalPlan> {
        let (session, rebuild) = (self.session, self.plan.rebuild(self.paths, self.memory_bytes).map_err(refused)?);
        let mut sink = Sink { rebuild, sender, ranges: self.ranges, rows: 0 };
        while let Some(query) = sink.rebuild.next_query(session).map_err(refused)? {
            let (query, rows_before) = ((self.restrict)(query)?, sink.rows);
            match self.query(session, &query, &mut sink, cost).await {
                Err(error) if error.has_reason(Reason::JoinOutOfMemory) && sink.rows == rows_before => {
                    let mut spilling = session.clone();
                    spilling.config_mut().options_mut().optimizer.prefer_hash_join = false;
                    self.query(&spilling, &query, &mut sink, cost).await?;
                }
                outcome => outcome?,
            }
            let last = sink.rebuild.end_query().map_err(refused)?;
            sink.send(last).await?;
        }
        cost.rows_given = sink.rows;
        sink.rebuild.result_plan().map_err(refused)
    }

    async fn query(&self, session: &SessionState, query: &LogicalPlan, sink: &mut Sink<'_>, cost: &mut Cost) -> Result<()> {
        match Coordinator::for_plans(self.base.cluster, session, std::slice::from_ref(query), parallel::codec).await? {
            Some(coordinator) => {
                sink.rebuild.limit_memory(MAX_SHIPPED_BYTES);
                let (batches, execution) = coordinator.stream(&coordinator.plan(query).await?)?;
                let rows = sink.drain(batches).await?;
                let stages = execution.stats(rows);
                cost.rows_read += stages.iter().map(|stage| stage.rows_read).sum::<u64>();
                cost.remote.extend(stages.into_iter().map(parallel::run_stage));
            }
            None => {
                let (physical, batches) = window_plan::start(session, query).await?;
                sink.drain(batches).await?;
                cost.rows_read += window_plan::rows_read(&physical);
            }
        }
        Ok(())
    }
}

/// Whether another attempt would fail in the same way.
fn is_permanent(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::InvalidArgument | ErrorKind::ResourceExhausted | ErrorKind::Unimplemented | ErrorKind::Internal)
}

fn refused(reason: Abandoned) -> Error {
    Error::invalid(reason.to_string())
}

/// Turns the rows of state queries into entries, and passes these to the sort.
struct Sink<'a> {
    rebuild: Rebuild<'a>,
    sender: mpsc::Sender<RecordBatch>,
    ranges: &'a [KeyRange],
    /// The rows of all queries so far.
    rows: u64,
}

impl Sink<'_> {
    /// Returns the number of rows.
    async fn drain(&mut self, mut batches: SendableRecordBatchStream) -> Result<usize> {
        let before = self.rows;
        while let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
            self.rows += batch.num_rows() as u64;
            let entries = self.rebuild.push(&batch).map_err(refused)?;
            self.send(entries).await?;
        }
        Ok((self.rows - before) as usize)
    }

    async fn send(&mut self, entries: Vec<StateEntry>) -> Result<()> {
        let mut batch = EntryBuilder::default();
        for (key, value) in entries {
            let earlier = &self.ranges[..self.ranges.partition_point(|range| range.start <= key)];
            if earlier.last().is_some_and(|range| range.contains(&key)) {
                batch.push(Kind::Output, &key, &key, Micros::default(), &value);
            }
        }
        self.sender.send(batch.finish()?).await.map_err(|_| Error::internal("the sort of the state has ended early"))
    }
}
