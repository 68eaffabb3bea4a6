//! The operator of a shared subplan: the first copy that is polled evaluates its input, and all copies read that result from memory.
//!
//! Every copy keeps its own input. If the result does not fit, the first copy continues to stream it, and the others evaluate theirs.

use crate::bounded_memory::batch_bytes;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use futures::future::{BoxFuture, Shared, try_join_all};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

type Plan = Arc<dyn ExecutionPlan>;
type Batches = BoxStream<'static, Result<RecordBatch>>;
type Evaluation = Shared<BoxFuture<'static, Result<Arc<Outcome>, Arc<DataFusionError>>>>;

/// The largest result that is kept. It stays in memory until the query ends, and cannot spill.
const MAX_BYTES: usize = 128 << 20;

/// The state that all copies of one subplan share.
#[derive(Default)]
pub(super) struct SharedResult(OnceLock<Evaluation>);

/// The results of the shared subplans in a copy of a plan, by the address of those in the original.
#[derive(Default)]
pub(crate) struct NewResults(HashMap<usize, Arc<SharedResult>>);

impl NewResults {
    /// The operator with its new result. `None` unless it is that of a shared subplan.
    pub(crate) fn assign(&mut self, operator: &Plan) -> Option<Plan> {
        let shared = operator.downcast_ref::<SharedSubplanExec>()?;
        let result = Arc::clone(self.0.entry(Arc::as_ptr(&shared.result).addr()).or_default());
        Some(Arc::new(SharedSubplanExec { result, ..shared.clone() }))
    }
}

enum Outcome {
    Complete(Vec<Buffer>),
    /// The partitions of the copy that was evaluated. The lock is held only to take one.
    TooLarge {
        copy: usize,
        partitions: Mutex<Vec<Option<Batches>>>,
    },
}

/// The first batches of one partition.
struct Buffer {
    batches: Vec<RecordBatch>,
    memory: MemoryReservation,
}

/// Reads a partition until it ends or no longer fits. Returns its remainder in that case.
async fn fill(mut input: SendableRecordBatchStream, memory: MemoryReservation, max_bytes: usize) -> Result<(Buffer, Option<Batches>)> {
    let mut buffer = Buffer { batches: Vec::new(), memory };
    while let Some(batch) = input.try_next().await? {
        // The batches of an aggregate are slices of one buffer.
        let bytes = batch_bytes(&batch) + size_of::<RecordBatch>();
        buffer.batches.push(batch);
        if buffer.memory.size() + bytes > max_bytes || buffer.memory.try_grow(bytes).is_err() {
            return Ok((buffer, Some(input.boxed())));
        }
    }
    Ok((buffer, None))
}

async fn evaluate(copy: usize, input: Plan, context: Arc<TaskContext>) -> Result<Arc<Outcome>> {
    let (count, mut tasks) = (input.properties().partitioning.partition_count(), Vec::new());
    for partition in 0..count {
        let memory = MemoryConsumer::new("SharedSubplan").register(context.memory_pool());
        let task = SpawnedTask::spawn(fill(input.execute(partition, Arc::clone(&context))?, memory, MAX_BYTES / count));
        tasks.push(async move { task.join_unwind().await.map_err(|e| DataFusionError::ExecutionJoin(Box::new(e)))? });
    }
    let filled: Vec<(Buffer, Option<Batches>)> = try_join_all(tasks).await?;
    if filled.iter().all(|(_, rest)| rest.is_none()) {
        return Ok(Arc::new(Outcome::Complete(filled.into_iter().map(|(buffer, _)| buffer).collect())));
    }
    Ok(Arc::new(Outcome::TooLarge { copy, partitions: Mutex::new(filled.into_iter().map(|part| Some(resumed(part))).collect()) }))
}

/// The whole partition. Its reservation ends here, so that the operator which reads the batches can take that memory.
fn resumed((buffer, rest): (Buffer, Option<Batches>)) -> Batches {
    stream::iter(buffer.batches).map(Ok).chain(stream::iter(rest).flatten()).boxed()
}

/// One copy of a shared subplan. It declares no order and no partitioning, because its rows may come from another copy.
#[derive(Clone)]
pub(super) struct SharedSubplanExec {
    /// Identifies the subplan in `EXPLAIN`.
    id: usize,
    /// Unique in the plan.
    copy: usize,
    input: Plan,
    result: Arc<SharedResult>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SharedSubplanExec {
    pub(super) fn new(id: usize, copy: usize, input: Plan, result: Arc<SharedResult>) -> Self {
        let partitioning = Partitioning::UnknownPartitioning(input.properties().partitioning.partition_count().max(1));
        let equivalence = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::new(equivalence, partitioning, EmissionType::Final, input.properties().boundedness);
        Self { id, copy, input, result, properties: Arc::new(properties), metrics: ExecutionPlanMetricsSet::new() }
    }

    /// It must not start before the first poll: a scalar subquery in the input has its value only then.
    async fn read(self, partition: usize, context: Arc<TaskContext>, shared_rows: Count) -> Result<Batches> {
        let start = || evaluate(self.copy, Arc::clone(&self.input), Arc::clone(&context)).map_err(Arc::new).boxed().shared();
        let evaluation = self.result.0.get_or_init(start).clone();
        let outcome = evaluation.await.map_err(DataFusionError::Shared)?;
        let resumed = match outcome.as_ref() {
            Outcome::Complete(buffers) => {
                let own = buffers.iter().skip(partition).step_by(self.properties.partitioning.partition_count());
                let batches: Vec<RecordBatch> = own.flat_map(|buffer| buffer.batches.iter().cloned()).collect();
                shared_rows.add(batches.iter().map(RecordBatch::num_rows).sum());
                return Ok(self.with_own_names(batches));
            }
            Outcome::TooLarge { copy, partitions } if *copy == self.copy => partitions.lock().get_mut(partition).and_then(Option::take),
            Outcome::TooLarge { .. } => None,
        };
        resumed.map_or_else(|| self.input.execute(partition, context).map(StreamExt::boxed), Ok)
    }

    fn with_own_names(&self, batches: Vec<RecordBatch>) -> Batches {
        // The stream keeps the result, and so its reservation, after the plan is dropped.
        let copy = self.clone();
        let renamed = move |batch: RecordBatch| -> Result<RecordBatch> {
            let (_, columns, rows) = batch.into_parts();
            Ok(RecordBatch::try_new_with_options(copy.schema(), columns, &RecordBatchOptions::new().with_row_count(Some(rows)))?)
        };
        stream::iter(batches).map(renamed).boxed()
    }
}

impl fmt::Debug for SharedSubplanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for SharedSubplanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedSubplanExec: #{}", self.id)
    }
}

impl ExecutionPlan for SharedSubplanExec {
    fn name(&self) -> &str {
        "SharedSubplanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let mut new = Self::new(self.id, self.copy, children.swap_remove(0), Arc::clone(&self.result));
        // The operators above then need not compute their properties again.
        if Arc::ptr_eq(new.input.properties(), self.input.properties()) {
            new.properties = Arc::clone(&self.properties);
        }
        Ok(Arc::new(new))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let shared_rows = MetricBuilder::new(&self.metrics).counter("shared_rows", partition);
        let batches = stream::once(self.clone().read(partition, context, shared_rows)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::clone(&inputs[0]).to_inexact()))
    }
}
