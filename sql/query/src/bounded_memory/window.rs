//! Window functions that need their whole partition, such as `sum(x) OVER (PARTITION BY k)`, `ntile` or `percent_rank`.
//!
//! DataFusion's `WindowAggExec` holds all partitions at once, and reserves no memory for them. This operator holds one, in a spool.
//! Of a partition that has spilled, an aggregate over all rows keeps only its accumulator in memory. Any other function keeps the
//! columns that it reads.

use super::Plan;
use super::asof::KeylessAsof;
use super::frames::SlidingFrames;
use super::hidden_options::may_have_filter;
use super::spool::{Batches, Spool, batch_bytes};
use crate::error::{into_datafusion, out_of_memory};
use datafusion::arrow::array::{Array, ArrayRef, NullArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::kernels::partition::partition;
use datafusion::arrow::compute::{concat, concat_batches};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, Statistics, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::PlainAggregateWindowExpr;
use datafusion::physical_expr::{OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, SpillMetrics, Time};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, PlanProperties, SendableRecordBatchStream, WindowExpr,
    replace_children_if_necessary,
};
use futures::stream::{self, StreamExt, TryStreamExt};
use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// The name of its memory reservations.
const CONSUMER: &str = "WindowPartition";
/// The assumed size of one result of a window function.
const RESULT_BYTES: usize = 16;

/// The replacement of a `WindowAggExec`.
pub(super) fn spilling(node: &Plan) -> Option<Plan> {
    let window = node.downcast_ref::<WindowAggExec>()?.clone();
    Some(Arc::new(SpillingWindowExec { window, metrics: ExecutionPlanMetricsSet::new() }))
}

/// The window operator that `node` is, or has replaced.
pub(crate) fn window_of(node: &Plan) -> Option<&WindowAggExec> {
    node.downcast_ref::<SpillingWindowExec>().map(|spilling| &spilling.window).or_else(|| node.downcast_ref::<WindowAggExec>())
}

/// Has the name, the properties and the results of `window`.
#[derive(Debug)]
struct SpillingWindowExec {
    window: WindowAggExec,
    metrics: ExecutionPlanMetricsSet,
}

impl DisplayAs for SpillingWindowExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.window.fmt_as(format, f)
    }
}

impl ExecutionPlan for SpillingWindowExec {
    fn name(&self) -> &str {
        self.window.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.window.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.window.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.window.input_distribution_requirements()
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        self.window.required_input_ordering()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.window.maintains_input_order()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.window.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let window = replace_children_if_necessary(Arc::new(self.window.clone()), children)?;
        spilling(&window).ok_or_else(|| internal_datafusion_err!("a window operator has become {}", window.name()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (input, metrics) = (self.window.input().execute(partition, context.clone())?, BaselineMetrics::new(&self.metrics, partition));
        let evaluator = Evaluator {
            calls: self.window.window_expr().to_vec(),
            input_schema: self.window.input().schema(),
            schema: self.schema(),
            context,
            spills: SpillMetrics::new(&self.metrics, partition),
            compute: metrics.elapsed_compute().clone(),
        };
        let batches = if let Some(join) = KeylessAsof::of(&self.window) {
            let reservation = MemoryConsumer::new(CONSUMER).register(evaluator.context.memory_pool());
            stream::once(join.run(input, evaluator.spool(), reservation)).try_flatten().boxed()
        } else {
            let partitions = Partitions { input, open: Some(evaluator.spool()), last_key: None, evaluator };
            stream::try_unfold(partitions, Partitions::advance).try_flatten().boxed()
        };
        let counted = batches.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), counted)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.window.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.window.statistics_from_inputs(inputs, args)
    }
}

/// Cuts an input that is sorted by the partition keys into partitions.
struct Partitions {
    input: SendableRecordBatchStream,
    /// The rows of the last partition so far. `None` after the end of the input.
    open: Option<Spool>,
    /// The key of that partition, as arrays of one value.
    last_key: Option<Vec<ArrayRef>>,
    evaluator: Evaluator,
}

impl Partitions {
    /// The results of the next partitions that are complete.
    async fn advance(mut self) -> Result<Option<(Batches, Self)>> {
        let Some(mut open) = self.open.take() else { return Ok(None) };
        while let Some(batch) = self.input.try_next().await? {
            let (ranges, continues) = self.cut(&batch)?;
            let Some((last, complete)) = ranges[usize::from(continues)..].split_last() else {
                open.push(batch)?;
                continue;
            };
            if continues {
                open.push(batch.slice(0, ranges[0].end))?;
            }
            let within = self.evaluator.of_ranges(&batch, complete)?;
            let results = self.evaluator.of_spool(open).await?.chain(stream::iter(within.map(Ok))).boxed();
            self.open.insert(self.evaluator.spool()).push(batch.slice(last.start, last.len()))?;
            return Ok(Some((results, self)));
        }
        let results = self.evaluator.of_spool(open).await?;
        Ok(Some((results, self)))
    }

    /// The rows of each partition in a batch, and whether the first ones belong to the open partition.
    fn cut(&mut self, batch: &RecordBatch) -> Result<(Vec<Range<usize>>, bool)> {
        let rows = batch.num_rows();
        let exprs = self.evaluator.calls.first().map(|call| call.partition_by()).unwrap_or_default();
        if rows == 0 || exprs.is_empty() {
            return Ok((std::iter::once(0..rows).collect(), true));
        }
        let keys = exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(rows)).collect::<Result<Vec<_>>>()?;
        let mut pairs = Vec::with_capacity(keys.len());
        for (earlier, key) in self.last_key.iter().flatten().zip(&keys) {
            pairs.push(concat(&[earlier.as_ref(), key.slice(0, 1).as_ref()])?);
        }
        let continues = pairs.is_empty() || partition(&pairs)?.len() == 1;
        self.last_key = Some(keys.iter().map(|key| key.slice(rows - 1, 1)).collect());
        Ok((partition(&keys)?.ranges(), continues))
    }
}

/// The results of one function for one partition.
enum Results {
    Constant(ScalarValue),
    ByRow(ArrayRef),
}

/// Appends the results of window functions to the rows of complete partitions.
struct Evaluator {
    calls: Vec<Arc<dyn WindowExpr>>,
    input_schema: SchemaRef,
    schema: SchemaRef,
    context: Arc<TaskContext>,
    spills: SpillMetrics,
    compute: Time,
}

impl Evaluator {
    fn spool(&self) -> Spool {
        Spool::new(CONSUMER, self.input_schema.clone(), &self.context, self.spills.clone())
    }

    /// For adjacent partitions within one batch.
    fn of_ranges(&self, batch: &RecordBatch, ranges: &[Range<usize>]) -> Result<Option<RecordBatch>> {
        let Some((first, last)) = ranges.first().zip(ranges.last()) else { return Ok(None) };
        let _timer = self.compute.timer();
        let partitions: Vec<_> = ranges.iter().map(|range| batch.slice(range.start, range.len())).collect();
        let mut columns = batch.slice(first.start, last.end - first.start).columns().to_vec();
        for call in &self.calls {
            let results = partitions.iter().map(|rows| call.evaluate(rows)).collect::<Result<Vec<_>>>()?;
            columns.push(concatenated(&results)?);
        }
        Ok(Some(RecordBatch::try_new(self.schema.clone(), columns)?))
    }

    async fn of_spool(&self, spool: Spool) -> Result<Batches> {
        if spool.rows() == 0 {
            return Ok(stream::empty().boxed());
        }
        let (spool, reservation) = (spool.finish()?, MemoryConsumer::new(CONSUMER).register(self.context.memory_pool()));
        let mut results = Vec::with_capacity(self.calls.len());
        for call in &self.calls {
            let accumulator = if spool.has_spilled() { whole_partition_accumulator(call.as_ref())? } else { None };
            results.push(match accumulator {
                Some(accumulator) => Results::Constant(self.accumulate(call.as_ref(), accumulator, &spool, &reservation).await?),
                None => Results::ByRow(self.evaluate(call.as_ref(), &spool, &reservation).await?),
            });
        }
        let (schema, mut offset) = (self.schema.clone(), 0);
        let append = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
            let (batch, _held) = (batch?, &reservation);
            let (mut columns, rows) = (batch.columns().to_vec(), batch.num_rows());
            for result in &results {
                columns.push(match result {
                    Results::Constant(value) => value.to_array_of_size(rows)?,
                    Results::ByRow(values) => values.slice(offset, rows),
                });
            }
            offset += rows;
            Ok(RecordBatch::try_new(schema.clone(), columns)?)
        };
        Ok(spool.read().map(append).boxed())
    }

    async fn accumulate(
        &self,
        call: &dyn WindowExpr,
        mut accumulator: Box<dyn Accumulator>,
        spool: &Arc<Spool>,
        reservation: &MemoryReservation,
    ) -> Result<ScalarValue> {
        let (state, mut batches) = (reservation.new_empty(), spool.clone().read());
        while let Some(batch) = batches.try_next().await? {
            let _timer = self.compute.timer();
            accumulator.update_batch(&call.evaluate_args(&batch)?)?;
            reserve(&state, accumulator.size().saturating_sub(state.size()), spool)?;
        }
        accumulator.evaluate()
    }

    /// Evaluates a function over one batch of all rows. The columns that it does not read are null arrays, which take no memory.
    async fn evaluate(&self, call: &dyn WindowExpr, spool: &Arc<Spool>, reservation: &MemoryReservation) -> Result<ArrayRef> {
        let read = columns_read(call);
        let is_read = |at: usize| read.as_ref().is_none_or(|read| read.contains(&at));
        let fields = self.input_schema.fields().iter().enumerate();
        let fields =
            fields.map(|(at, field)| if is_read(at) { Field::clone(field) } else { Field::new(field.name(), DataType::Null, true) });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let (arguments, mut batches, mut narrow) = (reservation.new_empty(), spool.clone().read(), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            let batch = narrowed(&batch, &schema, spool.has_spilled())?;
            // The concatenation is a second copy.
            reserve(&arguments, 2 * batch_bytes(&batch), spool)?;
            narrow.push(batch);
        }
        let rows = concat_batches(&schema, &narrow)?;
        drop(narrow);
        // The columns are unknown if the function has a filter.
        let frames = if read.is_some() { SlidingFrames::of(call, &rows)? } else { None };
        if let Some(frames) = frames {
            return self.slide(frames, spool, reservation).await;
        }
        reserve(reservation, spool.rows() * RESULT_BYTES, spool)?;
        let _timer = self.compute.timer();
        call.evaluate(&rows)
    }

    async fn slide(&self, mut frames: SlidingFrames<'_>, spool: &Spool, reservation: &MemoryReservation) -> Result<ArrayRef> {
        let mut parts = Vec::new();
        loop {
            let part = {
                let _timer = self.compute.timer();
                frames.step()?
            };
            reserve(reservation, part.get_array_memory_size(), spool)?;
            parts.push(part);
            if frames.is_done() {
                return concatenated(&parts);
            }
            tokio::task::yield_now().await;
        }
    }
}

pub(super) fn concatenated(parts: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
}

/// The columns of a batch from a spill file share one buffer, so they are copied to release the others.
fn narrowed(batch: &RecordBatch, schema: &SchemaRef, copies: bool) -> Result<RecordBatch> {
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(batch.num_columns());
    for (field, column) in schema.fields().iter().zip(batch.columns()) {
        columns.push(match field.data_type() {
            DataType::Null => Arc::new(NullArray::new(column.len())),
            _ if copies => concat(&[column.as_ref(), column.slice(0, 0).as_ref()])?,
            _ => column.clone(),
        });
    }
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(batch.num_rows())))?)
}

fn reserve(reservation: &MemoryReservation, bytes: usize, spool: &Spool) -> Result<()> {
    reservation.try_grow(bytes).map_err(|_| {
        let cause = format!("a window frame of {} rows does not fit: add a PARTITION BY column, or bound the frame", spool.rows());
        into_datafusion(out_of_memory(&cause))
    })
}

/// The input columns that a function reads. `None` if they are not known.
fn columns_read(call: &dyn WindowExpr) -> Option<HashSet<usize>> {
    let exprs = call.all_expressions();
    let columns = exprs.args.iter().chain(&exprs.order_by_exprs).flat_map(collect_columns).map(|column| column.index()).collect();
    (!may_have_filter(call)).then_some(columns)
}

/// The accumulator of an aggregate whose frame is the whole partition.
fn whole_partition_accumulator(call: &dyn WindowExpr) -> Result<Option<Box<dyn Accumulator>>> {
    let frame = call.get_window_frame();
    let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded() && !may_have_filter(call);
    let aggregate = call.as_any().downcast_ref::<PlainAggregateWindowExpr>().filter(|_| is_whole);
    aggregate.map(|aggregate| aggregate.get_aggregate_expr().create_accumulator()).transpose()
}
