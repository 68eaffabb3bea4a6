//! A task: the plan of one stage on one worker.
//!
//! The transport sees a task as a leaf, which has three effects:
//!
//! - This crate's codec encodes the plan. The transport's own would resolve every function by name.
//! - The plan and its memory are dropped when the query ends, although the transport's cache may keep the task longer.
//! - A panic or a cancellation ends the output with an error, and never looks like the end of the rows.

use super::codec::Codec;
use super::failure::query_ended;
use super::stage::opaque_properties;
use super::{Plan, preemption, report};
use crate::bounded_memory::{self, Footprint, batch_bytes};
use crate::error::{carry, from_datafusion};
use crate::runtime_filter;
use common::Error;
use common::metrics::{Counter, Gauge, counter, gauge};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use datafusion_distributed::DistributedTaskContext;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, LazyLock};
use tokio_util::sync::CancellationToken;

static STARTED: LazyLock<Counter> = LazyLock::new(|| counter("stele_stage_tasks", "Tasks that a stage worker has accepted"));
static ACTIVE: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_stage_tasks_active", "Tasks of a stage worker whose query has not ended"));

/// Creates the series with the value 0.
pub(super) fn register_metrics() {
    LazyLock::force(&STARTED);
    LazyLock::force(&ACTIVE);
}

/// The index of the task that executes with this context, and the number of tasks of its stage. It is `(0, 1)` outside a stage.
#[must_use]
pub fn task_of(context: &TaskContext) -> (usize, usize) {
    context.session_config().get_extension::<DistributedTaskContext>().map_or((0, 1), |task| (task.task_index, task.task_count))
}

#[derive(Clone, Debug)]
enum State {
    Active(Plan),
    /// With the last counters of the plan.
    Ended(MetricsSet),
}

#[derive(Debug)]
pub(super) struct TaskExec {
    /// Held only to read or replace the state.
    state: Arc<Mutex<State>>,
    /// Cancelled when the coordinator has finished or is gone.
    ended: CancellationToken,
    properties: Arc<PlanProperties>,
    output: ExecutionPlanMetricsSet,
}

impl TaskExec {
    pub fn new(plan: Plan, ended: CancellationToken) -> Self {
        let properties = opaque_properties(&plan);
        Self { state: Arc::new(Mutex::new(State::Active(plan))), ended, properties, output: ExecutionPlanMetricsSet::new() }
    }

    fn plan(&self) -> Result<Plan> {
        match &*self.state.lock() {
            State::Active(plan) => Ok(plan.clone()),
            State::Ended(_) => Err(carry(query_ended())),
        }
    }

    fn release_at_end(&self) {
        STARTED.inc();
        ACTIVE.inc();
        let (state, ended) = (self.state.clone(), self.ended.clone());
        tokio::spawn(async move {
            ended.cancelled().await;
            let counters = counters_of(&state);
            *state.lock() = State::Ended(counters);
            ACTIVE.dec();
        });
    }
}

fn counters_of(state: &Mutex<State>) -> MetricsSet {
    let state = state.lock().clone();
    match state {
        State::Active(plan) => report::measure(&plan),
        State::Ended(counters) => counters,
    }
}

impl DisplayAs for TaskExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "TaskExec")
    }
}

impl ExecutionPlan for TaskExec {
    fn name(&self) -> &str {
        "TaskExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (plan, ended) = (self.plan()?, self.ended.clone());
        let rows = MetricBuilder::new(&self.output).counter(report::ROWS, partition);
        let bytes = MetricBuilder::new(&self.output).counter(report::BYTES, partition);
        let mut output = RecordBatchReceiverStreamBuilder::new(self.schema(), 1);
        let sender = output.tx();
        let copy = async move {
            let mut batches = plan.execute(partition, context)?;
            while let Some(batch) = batches.try_next().await? {
                rows.add(batch.num_rows());
                bytes.add(batch_bytes(&batch));
                if sender.send(Ok(batch)).await.is_err() {
                    break;
                }
            }
            Result::<()>::Ok(())
        };
        // A Tokio task of its own, so that the operators are dropped at the end even if no consumer reads.
        output.spawn(async move {
            match ended.run_until_cancelled(AssertUnwindSafe(copy).catch_unwind()).await {
                Some(Ok(copied)) => copied.map_err(|e| carry(from_datafusion(&e))),
                Some(Err(_)) => Err(carry(Error::internal("a stage panicked: the log of its tablet server has the details"))),
                None => Err(carry(query_ended())),
            }
        });
        Ok(output.build())
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut counters = counters_of(&self.state);
        for metric in self.output.clone_inner().iter() {
            counters.push(metric.clone());
        }
        Some(counters)
    }
}

/// The transport's codec for [`TaskExec`].
#[derive(Debug)]
pub(super) struct TaskCodec {
    pub codec: Codec,
    /// For the task that it decodes.
    pub ended: CancellationToken,
}

impl PhysicalExtensionCodec for TaskCodec {
    fn try_encode(&self, node: Plan, buf: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        let Some(task) = node.downcast_ref::<TaskExec>() else { return internal_err!("{} is not a task", node.name()) };
        buf.extend(self.codec.encode(task.plan()?)?);
        Ok(())
    }

    fn try_decode(&self, buf: &[u8], _: &[Plan], context: &TaskContext, _: &dyn PhysicalProtoConverterExtension) -> Result<Plan> {
        let plan = bounded_memory::install(self.codec.decode(buf, context)?, Footprint::Normal)?;
        let plan = runtime_filter::install(preemption::watch_filters(plan, &self.ended)?)?;
        let task = TaskExec::new(preemption::add_yield_points(plan)?, self.ended.clone());
        task.release_at_end();
        Ok(Arc::new(task))
    }
}
