//! Rebuilds with state: runs the state queries of a delta plan, stages the state, and returns the plan that computes the result.
//!
//! This process sorts the entries within its memory limit, on disk if need be. A query with a large input runs on the stage workers.
//! If its result is large too, it is deferred: the stage workers run it again at the end, and compare and stage all entries.
//! Nothing is staged before all queries have ended.

use super::parallel::{self, Entry, Job, Kind, SortedEntries, StateQuery, state_batch};
use super::recompute::Windows;
use super::step::stamp_of;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use crate::table::snapshot::TargetSnapshot;
use crate::table::state::{Replaced, StateWriter};
use common::key::KeyRange;
use common::version::RangeSet;
use common::{Error, ErrorKind, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use delta::{Abandoned, AccessPaths, DeltaPlan, Rebuild, StateEntry};
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, TryStreamExt};
use protocol::catalog::{RunRecord, RunStage};
use query::distributed::Coordinator;
use query::{batch_bytes, from_datafusion};

/// Bytes of sorted entries that are compared at a time.
const CHUNK_BYTES: usize = 2 << 20;
/// The most bytes of a distributed query's result that come to this process. Later queries send them back to the stage workers.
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
    /// The run.
    pub work: &'a RunSpec,
    /// Its [lookback](crate::plan::lookback) range.
    pub lookback: &'a RangeSet,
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

/// The queries that the stage workers turn into entries.
type Deferred = Vec<(StateQuery, LogicalPlan)>;

/// What the queries in this process have produced.
struct Queried {
    /// The plan of the result.
    plan: LogicalPlan,
    deferred: Deferred,
    /// The first entries, and the others.
    chunk: Vec<Entry>,
    sorted: SortedEntries,
}

impl StateRebuild<'_> {
    /// Stages the new state for the run of `record`. `None`, with nothing staged, if it cannot be built, as when a stored sum overflows.
    /// The table must then do without, because only the SQL itself may fail a run.
    ///
    /// # Errors
    /// `Unavailable` and the like, and a lack of memory that a smaller footprint may overcome.
    pub async fn run(&self, record: &mut RunRecord, cost: &mut Cost) -> Result<Option<Built>> {
        let error = match self.sorted_entries(record, cost).await {
            Ok(queried) if queried.deferred.is_empty() => return self.stage_here(queried, record).await.map(Some),
            Ok(queried) => match self.stage_on_workers(queried, record, cost).await {
                Err(error) if error.kind == ErrorKind::InvalidArgument => error,
                built => return built.map(Some),
            },
            Err(error) if self.is_permanent(&error) => error,
            Err(error) => return Err(error),
        };
        tracing::warn!(table = %self.base.table.name, %error, "the state of a derived table cannot be built, so it gets no deltas");
        Ok(None)
    }

    /// Whether another attempt would fail in the same way.
    fn is_permanent(&self, error: &Error) -> bool {
        if error.has_reason(Reason::OutOfMemory) {
            return self.work.attempt.footprint.smaller().is_none();
        }
        matches!(error.kind, ErrorKind::InvalidArgument | ErrorKind::ResourceExhausted | ErrorKind::Unimplemented | ErrorKind::Internal)
    }

    async fn stage_here(&self, Queried { plan, mut chunk, mut sorted, .. }: Queried, record: &RunRecord) -> Result<Built> {
        let mut writer = StateWriter::new(self.base, self.ranges, record.run, record.started_at);
        while !chunk.is_empty() {
            for entry in &chunk {
                writer.push(&entry.key, &entry.body).await?;
            }
            chunk = sorted.next_chunk(CHUNK_BYTES).await?;
        }
        Ok(Built { plan, replaced: writer.finish().await? })
    }

    async fn stage_on_workers(&self, queried: Queried, record: &mut RunRecord, cost: &mut Cost) -> Result<Built> {
        let (Queried { plan, deferred, mut chunk, mut sorted }, mut entries) = (queried, Vec::new());
        while !chunk.is_empty() {
            entries.push(state_batch(Kind::Output, chunk.into_iter().map(|entry| (entry.key, entry.body)))?);
            chunk = sorted.next_chunk(CHUNK_BYTES).await?;
        }
        let job = Job::new(self.work, &Windows, self.lookback, self.base.version, record);
        let job = Job { work: self.work.clone(), ranges: Some(self.ranges.to_vec()), ..job };
        let done = parallel::stage_state(self.base.cluster, self.session, job, deferred, entries, record).await?;
        cost.rows_read += done.rows_read;
        cost.remote.extend(done.stages);
        Ok(Built { plan, replaced: done.summary.state })
    }

    /// A sort has taken all its input once it returns a row.
    async fn sorted_entries(&self, record: &mut RunRecord, cost: &mut Cost) -> Result<Queried> {
        let (sender, batches) = mpsc::channel(1);
        let mut sorted = SortedEntries::of(vec![batches.map(Ok).boxed()], &window_plan::task(self.session));
        let ((plan, deferred), chunk) =
            futures::future::try_join(self.queries(sender, record, cost), sorted.next_chunk(CHUNK_BYTES)).await?;
        Ok(Queried { plan, deferred, chunk, sorted })
    }

    async fn queries(&self, sender: mpsc::Sender<RecordBatch>, record: &mut RunRecord, cost: &mut Cost) -> Result<(LogicalPlan, Deferred)> {
        let (session, rebuild) = (self.session, self.plan.rebuild(self.paths, self.memory_bytes).map_err(refused)?);
        let mut sink = Sink { rebuild, sender, ranges: self.ranges, rows: 0, deferred: Vec::new() };
        while let Some(query) = sink.rebuild.next_query(session).map_err(refused)? {
            self.query(&query, &mut sink, record, cost).await?;
            let last = sink.rebuild.end_query().map_err(refused)?;
            sink.send(last).await?;
        }
        cost.rows_given = sink.rows;
        Ok((sink.rebuild.result_plan().map_err(refused)?, sink.deferred))
    }

    async fn query(&self, query: &LogicalPlan, sink: &mut Sink<'_>, record: &mut RunRecord, cost: &mut Cost) -> Result<()> {
        let coordinator = Coordinator::for_plans(self.base.cluster, self.session, std::slice::from_ref(query), parallel::codec).await?;
        let Ok(coordinator) = coordinator else {
            let (physical, batches) = window_plan::start(self.session, query).await?;
            sink.drain(Vec::new(), batches).await?;
            cost.rows_read += window_plan::rows_read(&physical);
            return Ok(());
        };
        // Once the workers stage the state, a trial would only cost time.
        if !sink.deferred.is_empty() && self.defer(query, sink) {
            return Ok(());
        }
        sink.rebuild.limit_memory(MAX_SHIPPED_BYTES);
        let (batches, execution) = coordinator.stream(&coordinator.plan(query).await?)?;
        let mut batches: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(batches.schema(), batches.fuse()));
        record.note_execution(execution.tasks());
        let (mut first, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
            bytes += batch_bytes(&batch);
            first.push(batch);
            if bytes > MAX_SHIPPED_BYTES.min(self.memory_bytes) {
                if self.defer(query, sink) {
                    return Ok(());
                }
                break;
            }
        }
        let stages = execution.stats(sink.drain(first, batches).await?);
        cost.rows_read += stages.iter().map(|stage| stage.rows_read).sum::<u64>();
        cost.remote.extend(stages.into_iter().map(parallel::run_stage));
        Ok(())
    }

    /// Leaves the current query to the stage workers, if its kind allows that.
    fn defer(&self, query: &LogicalPlan, sink: &mut Sink<'_>) -> bool {
        let Some(id) = sink.rebuild.defer_query() else { return false };
        sink.deferred.push((StateQuery { stamp: stamp_of(self.plan), lookback: self.lookback.clone(), id }, query.clone()));
        true
    }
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
    deferred: Deferred,
}

impl Sink<'_> {
    /// Takes the `first` batches of a query and all others. Returns the number of rows.
    async fn drain(&mut self, first: Vec<RecordBatch>, others: SendableRecordBatchStream) -> Result<usize> {
        let first: Vec<datafusion::error::Result<RecordBatch>> = first.into_iter().map(Ok).collect();
        let (before, mut batches) = (self.rows, futures::stream::iter(first).chain(others));
        while let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
            self.rows += batch.num_rows() as u64;
            let entries = self.rebuild.push(&batch).map_err(refused)?;
            self.send(entries).await?;
        }
        Ok((self.rows - before) as usize)
    }

    async fn send(&mut self, mut entries: Vec<StateEntry>) -> Result<()> {
        let ranges = self.ranges;
        entries.retain(|(key, _)| {
            ranges[..ranges.partition_point(|range| range.start <= *key)].last().is_some_and(|range| range.contains(key))
        });
        let batch = state_batch(Kind::Output, entries)?;
        self.sender.send(batch).await.map_err(|_| Error::internal("the sort of the state has ended early"))
    }
}
