//! Segmented execution: sorts and window functions over an input that arrives in small groups, such as the events of each user.
//!
//! A *segment* is one batch of complete groups. It is processed by itself, so the time is linear and nothing spills.
//! DataFusion's operator takes the last rows of the input, and each group that is too large for a segment.
//!
//! - `sort` sorts each group, if the input is already sorted by the first keys.
//! - `running` computes ranks, shifts and running aggregates by column.
//! - `large_group` cuts a group that is too large off the input.

mod large_group;
mod running;
mod sort;

use super::rest::RestExec;
use super::spool::{Batches, batch_bytes};
use super::{Expr, Plan};
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::compute::kernels::partition::partition;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::expressions::{CastExpr, Column, Literal};
use datafusion::physical_expr::{OrderingRequirements, ScalarFunctionExpr};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, PlanProperties, SendableRecordBatchStream,
    replace_children_if_necessary,
};
use futures::channel::oneshot;
use futures::stream::{self, Fuse, StreamExt, TryStreamExt};
use large_group::Remainder;
use parking_lot::Mutex;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// A group is too large if it has the rows of more than this many batches, or more than this many bytes.
const MAX_GROUP_BATCHES: usize = 16;
const MAX_GROUP_BYTES: usize = 8 << 20;
/// After this many large groups, the operator takes all other rows. The plan keeps the metrics of each.
const MAX_LARGE_GROUPS: usize = 1024;
/// The rows of a segment are in memory as input batches, as one batch, and as a result.
const COPIES: usize = 3;
/// The functions that put times into buckets, as partition keys often do.
const TIME_BUCKETS: [&str; 3] = ["date_bin", "date_trunc", "day_of"];

/// The computation of an operator on one segment.
trait Kernel: fmt::Debug + Send + Sync {
    /// Adjacent rows with equal keys are a group. There is at least one key.
    fn keys(&self) -> &[Expr];

    /// The operator's output for `rows`, which `groups` cover in order.
    fn apply(&self, rows: &RecordBatch, groups: &[Range<usize>]) -> Result<Vec<ArrayRef>>;
}

/// The replacement of a sort or of a `BoundedWindowAggExec`, if it has a kernel.
pub(super) fn replacement(node: &Plan) -> Option<Plan> {
    let kernel = sort::kernel(node).or_else(|| running::kernel(node)).filter(|_| original(node).is_none())?;
    Some(SegmentedExec::plan(node.clone(), kernel))
}

/// Undoes [`replacement`].
pub(super) fn original(node: &Plan) -> Option<Plan> {
    // An ordinary downcast sees through this node.
    (node.as_ref() as &dyn std::any::Any).downcast_ref::<SegmentedExec>().map(|segmented| segmented.operator.clone())
}

/// Whether an expression takes no time worth mentioning. A kernel cannot be preempted within a segment.
fn is_cheap(expr: &Expr) -> bool {
    expr.downcast_ref::<Column>().is_some()
        || expr.downcast_ref::<Literal>().is_some()
        || expr.downcast_ref::<CastExpr>().is_some_and(|cast| is_cheap(cast.expr()))
        || expr
            .downcast_ref::<ScalarFunctionExpr>()
            .is_some_and(|call| TIME_BUCKETS.contains(&call.name()) && call.args().iter().all(is_cheap))
}

/// Whether a key is cheap, and all of Arrow's and DataFusion's comparisons agree on which of its values are equal.
fn is_plain_key(key: &Expr, input: &Schema) -> bool {
    is_cheap(key) && key.data_type(input).is_ok_and(|ty| !ty.is_nested() && !ty.is_floating() && ty != DataType::Null)
}

/// The runs of rows with equal keys.
fn runs<'a>(keys: impl Iterator<Item = &'a Expr>, rows: &RecordBatch) -> Result<Vec<Range<usize>>> {
    let columns = keys.map(|key| key.evaluate(rows)?.into_array(rows.num_rows())).collect::<Result<Vec<_>>>()?;
    Ok(partition(&columns)?.ranges())
}

/// Has the name, the properties and the results of `operator`, which has one input.
#[derive(Clone, Debug)]
struct SegmentedExec {
    operator: Plan,
    kernel: Arc<dyn Kernel>,
    metrics: ExecutionPlanMetricsSet,
    /// The copies of `operator` that have taken over, for their metrics. The lock is held only to add or to read them.
    successors: Arc<Mutex<Vec<Plan>>>,
}

impl SegmentedExec {
    fn plan(operator: Plan, kernel: Arc<dyn Kernel>) -> Plan {
        Arc::new(Self { operator, kernel, metrics: ExecutionPlanMetricsSet::new(), successors: Arc::default() })
    }

    fn input(&self) -> &Plan {
        self.operator.children()[0]
    }
}

impl DisplayAs for SegmentedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.operator.fmt_as(format, f)
    }
}

impl ExecutionPlan for SegmentedExec {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.operator.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.operator.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.operator.input_distribution_requirements()
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        self.operator.required_input_ordering()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.operator.maintains_input_order()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.operator.apply_expressions(f)
    }

    /// The kernel stays, because no plan is optimized after [`super::install`].
    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Self::plan(replace_children_if_necessary(self.operator.clone(), children)?, self.kernel.clone()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let segments = Segments {
            node: self.clone(),
            partition,
            input: self.input().execute(partition, context.clone())?.boxed().fuse(),
            lent: None,
            held: Vec::new(),
            reservation: MemoryConsumer::new("Segment").register(context.memory_pool()),
            metrics: BaselineMetrics::new(&self.metrics, partition),
            context,
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::try_unfold(Some(segments), advance).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut all = self.metrics.clone_inner();
        for metrics in self.successors.lock().iter().filter_map(|successor| successor.metrics()) {
            metrics.iter().for_each(|metric| all.push(metric.clone()));
        }
        Some(all)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.operator.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.operator.statistics_from_inputs(inputs, args)
    }
}

/// The execution of one partition.
struct Segments {
    node: SegmentedExec,
    partition: usize,
    context: Arc<TaskContext>,
    input: Fuse<Batches>,
    /// Returns the input once the operator has read a large group.
    lent: Option<oneshot::Receiver<Remainder>>,
    /// The rows that were read, and have no result yet. They begin with a group.
    held: Vec<RecordBatch>,
    reservation: MemoryReservation,
    metrics: BaselineMetrics,
}

enum Step {
    /// The result of a segment.
    Result(RecordBatch),
    /// The held rows begin a group that is too large.
    LargeGroup,
    /// The input has ended, or memory is short.
    Rest,
}

/// The state is `None` once the operator has taken all other rows.
async fn advance(state: Option<Segments>) -> Result<Option<(Batches, Option<Segments>)>> {
    let Some(mut segments) = state else { return Ok(None) };
    if let Some(mut lent) = segments.lent.take() {
        let returned = lent.try_recv().ok().flatten();
        (segments.held, segments.input) = returned.ok_or_else(|| internal_datafusion_err!("a large group was not read to its end"))?;
    }
    Ok(Some(match segments.next_step().await? {
        Step::Result(batch) => (stream::iter([Ok(batch)]).boxed(), Some(segments)),
        Step::LargeGroup if segments.node.successors.lock().len() < MAX_LARGE_GROUPS => {
            let (group, lent) = large_group::split(segments.take_remainder(), segments.node.kernel.keys().to_vec());
            segments.lent = Some(lent);
            (segments.hand_over(group)?, Some(segments))
        }
        Step::LargeGroup | Step::Rest => {
            let (held, input) = segments.take_remainder();
            (segments.hand_over(stream::iter(held).map(Ok).chain(input).boxed())?, None)
        }
    }))
}

impl Segments {
    async fn next_step(&mut self) -> Result<Step> {
        let batch_rows = self.context.session_config().batch_size();
        let mut rows: usize = self.held.iter().map(RecordBatch::num_rows).sum();
        let (mut bytes, mut wanted) = (self.held.iter().map(batch_bytes).sum::<usize>(), batch_rows.div_ceil(2));
        while let Some(batch) = self.input.try_next().await? {
            (rows, bytes) = (rows + batch.num_rows(), bytes + batch_bytes(&batch));
            self.held.extend((batch.num_rows() > 0).then_some(batch));
            if self.reservation.try_resize(COPIES * bytes).is_err() {
                break;
            }
            let is_full = rows > MAX_GROUP_BATCHES * batch_rows || bytes > MAX_GROUP_BYTES;
            if rows >= wanted || is_full {
                let result = self.take_complete_groups()?;
                if result.is_some() || is_full {
                    return Ok(result.map_or(Step::LargeGroup, Step::Result));
                }
                wanted = 2 * rows;
            }
        }
        Ok(Step::Rest)
    }

    /// The result of all held groups but the last, which may go on. `None` if there is no other.
    fn take_complete_groups(&mut self) -> Result<Option<RecordBatch>> {
        let _timer = self.metrics.elapsed_compute().timer();
        let (kernel, rows) = (&self.node.kernel, concat_batches(&self.node.input().schema(), &self.held)?);
        let groups = runs(kernel.keys().iter(), &rows)?;
        let Some((open, complete)) = groups.split_last().filter(|(open, _)| open.start > 0) else { return Ok(None) };
        // A slice of `rows` would pass the buffers of all string views on from one segment to the next.
        let mut taken = open.start;
        self.held.retain_mut(|batch| {
            let own = taken.min(batch.num_rows());
            taken -= own;
            *batch = batch.slice(own, batch.num_rows() - own);
            batch.num_rows() > 0
        });
        self.metrics.record_output(open.start);
        Ok(Some(RecordBatch::try_new(self.node.schema(), kernel.apply(&rows.slice(0, open.start), complete)?)?))
    }

    fn take_remainder(&mut self) -> Remainder {
        self.reservation.free();
        (std::mem::take(&mut self.held), std::mem::replace(&mut self.input, stream::empty().boxed().fuse()))
    }

    /// The operator's own results for complete groups.
    fn hand_over(&self, rows: Batches) -> Result<Batches> {
        let rest = RestExec::plan(self.node.input(), rows);
        let successor = replace_children_if_necessary(self.node.operator.clone(), vec![rest])?.reset_state()?;
        self.node.successors.lock().push(successor.clone());
        Ok(successor.execute(self.partition, self.context.clone())?.boxed())
    }
}
