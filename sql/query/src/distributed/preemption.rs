//! Preemption: makes the operators of a task share the worker's threads, and stop soon after their query has ended.
//!
//! Tokio can cancel a task, or run another one, only when it yields. DataFusion yields after a number of batches, however long they
//! take. A slow function, a wide window frame or a join that rejects most pairs can also compute for minutes on one batch.
//!
//! - Every operator yields between batches, once it has run for [`TIME_SLICE`].
//! - An operator that computes for each row gets its input in slices, whose size follows its measured time.
//! - One probe row can still meet a whole build side. A join filter therefore works in slices too, and fails once the query has ended.
//!   Its thread hands all other tasks over if it cannot yield for long.

use super::failure::query_ended;
use super::{Plan, sort_input};
use crate::error::carry;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinSide, Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream, replace_children_if_necessary,
};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use sql_dialect::plan_traversal::TreeNode;
use std::cell::Cell;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio_util::sync::CancellationToken;

/// How long an operator computes before it yields.
const TIME_SLICE: Duration = Duration::from_millis(50);
/// A join that has not passed a yield point for this long blocks its thread.
const BLOCKING_AFTER: Duration = Duration::from_millis(250);
/// The most by which the size of slices grows at once.
const MAX_GROWTH: usize = 16;
/// The smallest slice of a window operator. It copies its open frames for each slice, however small.
const MIN_WINDOW_ROWS: usize = 128;

thread_local! {
    /// When this thread last passed a yield point.
    static LAST_YIELD_POINT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes the join filters of a plan fail once `ended` is cancelled. It must precede the runtime filters.
pub(super) fn watch_filters(plan: Plan, ended: &CancellationToken) -> Result<Plan> {
    let watched = plan.transform_up(|node| {
        let Some(filter) = filter_of(&node) else { return Ok(Transformed::no(node)) };
        let expression = Arc::new(WatchedFilter::new(filter.expression().clone(), ended));
        with_filter(&node, JoinFilter::new(expression, filter.column_indices().to_vec(), filter.schema().clone())).map(Transformed::yes)
    });
    Ok(watched?.data)
}

/// Puts a [`YieldExec`] above every operator of a finished plan.
pub(super) fn add_yield_points(plan: Plan) -> Result<Plan> {
    Ok(Arc::new(yielding(plan)?))
}

fn yielding(node: Plan) -> Result<YieldExec> {
    let own = Pace::of(&node).map(Arc::new);
    let pace_of = |side: usize| own.clone().filter(|pace| pace.side == side);
    let feeds_sort = node.is::<SortExec>() && node.fetch().is_none();
    let mut children: Vec<Plan> = Vec::new();
    for (side, child) in node.children().into_iter().enumerate() {
        children.push(Arc::new(YieldExec { consumer: pace_of(side), feeds_sort, ..yielding(child.clone())? }));
    }
    let input = if children.is_empty() { node } else { replace_children_if_necessary(node, children)? };
    Ok(YieldExec { input, own, consumer: None, feeds_sort: false })
}

fn filter_of(node: &Plan) -> Option<&JoinFilter> {
    if let Some(join) = node.downcast_ref::<SortMergeJoinExec>() {
        return join.filter().as_ref();
    }
    let of_hash_join = node.downcast_ref::<HashJoinExec>().and_then(HashJoinExec::filter);
    of_hash_join.or_else(|| node.downcast_ref::<NestedLoopJoinExec>()?.filter())
}

fn with_filter(node: &Plan, filter: JoinFilter) -> Result<Plan> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join.builder().with_filter(Some(filter)).build_exec();
    }
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        return Ok(Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(Some(filter)).build()?));
    }
    let Some(join) = node.downcast_ref::<SortMergeJoinExec>() else { return internal_err!("{} has no join filter", node.name()) };
    let (left, right, on, order) = (join.left().clone(), join.right().clone(), join.on().to_vec(), join.sort_options().to_vec());
    Ok(Arc::new(SortMergeJoinExec::try_new(left, right, on, Some(filter), join.join_type(), order, join.null_equality())?))
}

#[derive(Debug)]
struct WatchedFilter {
    condition: Arc<dyn PhysicalExpr>,
    /// The most pairs of the next slice, in all partitions.
    slice_rows: AtomicUsize,
    ended: CancellationToken,
}

impl WatchedFilter {
    fn new(condition: Arc<dyn PhysicalExpr>, ended: &CancellationToken) -> Self {
        Self { condition, slice_rows: AtomicUsize::new(1), ended: ended.clone() }
    }

    /// The results for the next pairs, from the position `first` on.
    fn evaluate_slice(&self, pairs: &RecordBatch, first: usize) -> Result<ArrayRef> {
        if self.ended.is_cancelled() {
            return Err(carry(query_ended()));
        }
        let (started, limit) = (Instant::now(), self.slice_rows.load(Ordering::Relaxed));
        let rows = limit.min(pairs.num_rows() - first);
        let blocks = LAST_YIELD_POINT.get().is_some_and(|passed| started.duration_since(passed) > BLOCKING_AFTER)
            && Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        let evaluate = || self.condition.evaluate(&pairs.slice(first, rows));
        let matches = if blocks { tokio::task::block_in_place(evaluate) } else { evaluate() };
        self.slice_rows.store(next_limit(limit, rows, started.elapsed()), Ordering::Relaxed);
        matches?.into_array(rows)
    }
}

impl PartialEq for WatchedFilter {
    fn eq(&self, other: &Self) -> bool {
        self.condition.as_ref() == other.condition.as_ref()
    }
}

impl Eq for WatchedFilter {}

impl Hash for WatchedFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl fmt::Display for WatchedFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.condition, f)
    }
}

impl PhysicalExpr for WatchedFilter {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.condition.return_field(input)
    }

    fn evaluate(&self, pairs: &RecordBatch) -> Result<ColumnarValue> {
        let first = self.evaluate_slice(pairs, 0)?;
        if first.len() == pairs.num_rows() {
            return Ok(ColumnarValue::Array(first));
        }
        let (mut done, mut parts) = (first.len(), vec![first]);
        while done < pairs.num_rows() {
            let part = self.evaluate_slice(pairs, done)?;
            done += part.len();
            parts.push(part);
        }
        Ok(ColumnarValue::Array(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        let [condition] = children.as_slice() else { return internal_err!("a join filter has one condition") };
        Ok(Arc::new(Self::new(condition.clone(), &self.ended)))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}

/// The time that an operator spends on the rows of one input, without the time that it waits.
#[derive(Debug)]
struct Pace {
    /// The position of that input. The operator must poll it in the partition of the same number.
    side: usize,
    min_rows: usize,
    /// By partition. Each lock is held only to update its watch.
    watches: Vec<Mutex<Stopwatch>>,
}

#[derive(Debug, Default)]
struct Stopwatch {
    running_since: Option<Instant>,
    spent: Duration,
}

impl Pace {
    /// `None` if the operator takes whole batches.
    fn of(node: &Plan) -> Option<Self> {
        let is_top_k = node.is::<SortExec>() && node.fetch().is_some();
        let (side, min_rows) = match node.downcast_ref::<SortMergeJoinExec>() {
            Some(join) => (usize::from(SortMergeJoinExec::probe_side(&join.join_type()) != JoinSide::Left), 1),
            None if node.is::<HashJoinExec>() || node.is::<NestedLoopJoinExec>() => (1, 1),
            None if node.is::<ProjectionExec>() || node.is::<FilterExec>() || node.is::<AggregateExec>() || is_top_k => (0, 1),
            None if node.is::<BoundedWindowAggExec>() => (0, MIN_WINDOW_ROWS),
            None => return None,
        };
        let watches = (0..node.properties().partitioning.partition_count()).map(|_| Mutex::default()).collect();
        Some(Self { side, min_rows, watches })
    }

    /// Starts or stops the watch of a partition.
    fn set_running(&self, partition: usize, runs: bool) {
        let Some(watch) = self.watches.get(partition) else { return };
        let (now, mut watch) = (Instant::now(), watch.lock());
        if let Some(since) = std::mem::replace(&mut watch.running_since, runs.then_some(now)) {
            watch.spent += now.duration_since(since);
        }
    }

    /// The time of a partition since the last call.
    fn take(&self, partition: usize) -> Duration {
        self.watches.get(partition).map_or(Duration::ZERO, |watch| std::mem::take(&mut watch.lock().spent))
    }
}

/// Passes rows on, and yields between batches.
#[derive(Debug)]
pub(super) struct YieldExec {
    input: Plan,
    /// That of `input`.
    own: Option<Arc<Pace>>,
    /// That of the operator above, if it gets these rows in slices.
    consumer: Option<Arc<Pace>>,
    /// Whether the operator above is a full sort.
    feeds_sort: bool,
}

impl DisplayAs for YieldExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for YieldExec {
    fn name(&self) -> &str {
        "YieldExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let [input] = children.as_slice() else { return internal_err!("a yield point has one input") };
        Ok(Arc::new(Self { input: input.clone(), own: self.own.clone(), consumer: self.consumer.clone(), feeds_sort: self.feeds_sort }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (batches, own, consumer) = (self.input.execute(partition, context)?, self.own.clone(), self.consumer.clone());
        let mut point = YieldPoint { batches, partition, own, consumer, resumed: None, limit: 1, last_rows: 0, rest: None };
        let output: SendableRecordBatchStream =
            Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::poll_fn(move |cx| point.poll_rows(cx))));
        Ok(if self.feeds_sort { sort_input::coalesced(output) } else { output })
    }
}

type Polled = Poll<Option<Result<RecordBatch>>>;

/// One partition of a [`YieldExec`].
struct YieldPoint {
    batches: SendableRecordBatchStream,
    partition: usize,
    own: Option<Arc<Pace>>,
    consumer: Option<Arc<Pace>>,
    /// The first poll since it last was pending.
    resumed: Option<Instant>,
    /// The most rows of a slice.
    limit: usize,
    /// The rows of the last slice.
    last_rows: usize,
    /// The rows that follow that slice in its batch.
    rest: Option<RecordBatch>,
}

impl YieldPoint {
    fn poll_rows(&mut self, cx: &mut Context<'_>) -> Polled {
        let now = Instant::now();
        LAST_YIELD_POINT.set(Some(now));
        let polled = if now.duration_since(*self.resumed.get_or_insert(now)) > TIME_SLICE {
            // Unlike a wake-up of the task itself, this lets the runtime poll its sockets first.
            let _ = pin!(tokio::task::yield_now()).poll(cx);
            Poll::Pending
        } else if let Some(consumer) = self.consumer.clone() {
            consumer.set_running(self.partition, false);
            let slice = self.poll_slice(&consumer, cx);
            consumer.set_running(self.partition, true);
            slice
        } else {
            self.poll_input(cx)
        };
        self.resumed = self.resumed.filter(|_| polled.is_ready());
        polled
    }

    /// The next rows for which the consumer computes about one [`TIME_SLICE`].
    fn poll_slice(&mut self, consumer: &Pace, cx: &mut Context<'_>) -> Polled {
        let batch = match self.rest.take() {
            Some(rest) => rest,
            None => match ready!(self.poll_input(cx)) {
                Some(Ok(batch)) => batch,
                end => return Poll::Ready(end),
            },
        };
        self.limit = next_limit(self.limit, self.last_rows, consumer.take(self.partition)).max(consumer.min_rows);
        let rows = self.limit.min(batch.num_rows());
        self.last_rows = rows;
        if rows == batch.num_rows() {
            return Poll::Ready(Some(Ok(batch)));
        }
        self.rest = Some(batch.slice(rows, batch.num_rows() - rows));
        Poll::Ready(Some(Ok(batch.slice(0, rows))))
    }

    fn poll_input(&mut self, cx: &mut Context<'_>) -> Polled {
        let Some(own) = &self.own else { return self.batches.poll_next_unpin(cx) };
        own.set_running(self.partition, true);
        let polled = self.batches.poll_next_unpin(cx);
        own.set_running(self.partition, false);
        polled
    }
}

/// The limit for the next slice. The last one had `rows` rows under `limit`, and took the time `spent`.
fn next_limit(limit: usize, rows: usize, spent: Duration) -> usize {
    if rows == 0 {
        return limit;
    }
    let fitting = rows as u128 * TIME_SLICE.as_nanos() / spent.as_nanos().max(1);
    usize::try_from(fitting).unwrap_or(usize::MAX).clamp(1, limit.saturating_mul(MAX_GROWTH))
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::physical_plan::collect;
    use datafusion::prelude::{SessionConfig, SessionContext};

    async fn preemptible(session: &SessionContext, sql: &str, ended: &CancellationToken) -> Plan {
        let plan = session.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
        add_yield_points(watch_filters(plan, ended).unwrap()).unwrap()
    }

    #[test]
    fn slices_follow_the_measured_time() {
        assert_eq!([next_limit(1, 0, TIME_SLICE), next_limit(1, 1, Duration::ZERO), next_limit(1, 1, 10 * TIME_SLICE)], [1, MAX_GROWTH, 1]);
        assert_eq!(
            [next_limit(100, 100, TIME_SLICE), next_limit(100, 100, 10 * TIME_SLICE), next_limit(900, 10, TIME_SLICE / 50)],
            [100, 10, 500]
        );
    }

    #[tokio::test]
    async fn a_projection_gets_its_rows_in_slices_that_begin_with_one_row() {
        let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
        let plan = preemptible(&session, "select value * 2 from range(1000)", &CancellationToken::new()).await;
        let sizes: Vec<usize> = collect(plan, session.task_ctx()).await.unwrap().iter().map(RecordBatch::num_rows).collect();
        assert_eq!((sizes[0], sizes.iter().sum::<usize>()), (1, 1000));
    }

    #[tokio::test]
    async fn a_sort_gets_few_large_batches_and_returns_the_same_rows() {
        let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1).with_batch_size(16));
        let (sql, ended) = ("select value from range(10000) order by value % 7, value", CancellationToken::new());
        let plan = preemptible(&session, sql, &ended).await;
        let input = plan.children()[0].children()[0].clone();
        let sizes: Vec<usize> = collect(input, session.task_ctx()).await.unwrap().iter().map(RecordBatch::num_rows).collect();
        assert_eq!(sizes, [4096, 4096, 1808]);
        let sorted = collect(preemptible(&session, sql, &ended).await, session.task_ctx()).await.unwrap();
        assert_eq!(sorted, session.sql(sql).await.unwrap().collect().await.unwrap());
    }

    #[tokio::test]
    async fn sliced_joins_give_the_same_rows() {
        for (condition, prefers_hash) in [("", true), ("a.value % 7 = b.value % 7 and", true), ("a.value % 7 = b.value % 7 and", false)] {
            let config = SessionConfig::new().with_target_partitions(2).set_bool("datafusion.optimizer.prefer_hash_join", prefers_hash);
            let session = SessionContext::new_with_config(config);
            let sql = format!("select count(*), sum(b.value) from range(90) a left join range(80) b on {condition} a.value < b.value");
            let plan = preemptible(&session, &sql, &CancellationToken::new()).await;
            assert_eq!(collect(plan, session.task_ctx()).await.unwrap(), session.sql(&sql).await.unwrap().collect().await.unwrap());
        }
    }

    /// The runtime has one thread, so the timer fires only if the join yields. The join has 10^11 pairs and no result.
    #[tokio::test]
    async fn a_join_without_output_yields_and_stops_when_its_query_ends() {
        let (session, ended) = (SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1)), CancellationToken::new());
        let sql = "select count(*) from range(100000) a join range(1000000) b on a.value + b.value < 0";
        let plan = preemptible(&session, sql, &ended).await;
        let cancel = async {
            tokio::time::sleep(5 * TIME_SLICE).await;
            ended.cancel();
        };
        let (result, ()) = tokio::join!(collect(plan, session.task_ctx()), cancel);
        assert_eq!(crate::from_datafusion(&result.unwrap_err()), query_ended());
    }
}
