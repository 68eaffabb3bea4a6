//! The key collector: watches the batches of a join's build side, and publishes their keys when all partitions have ended.
//!
//! It stands in for the build side's top operator and has that operator's children, so the plan keeps its topology. Metrics of
//! distributed stages are matched to operators by position, and depend on that.

use super::Plan;
use crate::exec::{JoinKeys, Publisher};
use cluster_client::rows::ranges::MAX_KEY_RANGES;
use common::predicate::KeySet;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::TaskContext;
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::fmt_sql;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream, replace_children_if_necessary,
};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::task::{Poll, ready};

/// A larger build side publishes no filter. At this size a Bloom filter has 8 bits a key.
const MAX_BUILD_ROWS: usize = KeySet::MAX_BYTES;
/// The distinct keys of a larger build side are not listed.
const MAX_LISTED_ROWS: usize = 16 * MAX_KEY_RANGES;
/// The keys of a larger build side are not looked up.
const MAX_LOOKUP_ROWS: usize = 1 << 18;
/// Larger keys are neither listed nor used as bounds.
const MAX_KEY_BYTES: usize = 512;

/// One key of the build side.
#[derive(Debug)]
pub(super) struct KeySource {
    pub(super) key: Arc<dyn PhysicalExpr>,
    /// Whether the join matches null with null.
    pub(super) nulls_match: bool,
    pub(super) publisher: Publisher,
}

/// The state that all partitions of a build side share.
#[derive(Debug)]
struct Collector {
    sources: Vec<KeySource>,
    /// `None` once the filters are published or withdrawn. Never held across an await.
    gathered: Mutex<Option<Gathered>>,
}

#[derive(Debug)]
struct Gathered {
    /// The key arrays of each source. Unless a key is computed, the join holds the same buffers and accounts for them.
    keys: Vec<Vec<ArrayRef>>,
    rows: usize,
    /// The partitions that have not ended.
    open: HashSet<usize>,
}

impl Collector {
    fn add(&self, batch: &RecordBatch) {
        let arrays = self.sources.iter().map(|source| source.key.evaluate(batch)?.into_array(batch.num_rows()));
        // The join evaluates the same keys, and reports the error.
        let Ok(arrays) = arrays.collect::<Result<Vec<_>>>() else { return self.withdraw() };
        let mut guard = self.gathered.lock();
        let Some(gathered) = guard.as_mut() else { return };
        gathered.rows += batch.num_rows();
        for (keys, array) in gathered.keys.iter_mut().zip(arrays) {
            keys.push(array);
        }
        if gathered.rows > MAX_BUILD_ROWS {
            drop(guard);
            self.withdraw();
        }
    }

    fn end(&self, partition: usize) {
        let mut guard = self.gathered.lock();
        let complete = guard.take_if(|gathered| gathered.open.remove(&partition) && gathered.open.is_empty());
        drop(guard);
        let Some(gathered) = complete else { return };
        for (keys, source) in gathered.keys.iter().zip(&self.sources) {
            source.publisher.publish(join_keys(keys, source.nulls_match));
        }
    }

    fn withdraw(&self) {
        *self.gathered.lock() = None;
        for source in &self.sources {
            source.publisher.publish(None);
        }
    }
}

/// One partition of a build side. If it is dropped before its end, the keys are incomplete, and the filters are withdrawn.
struct Partition {
    collector: Arc<Collector>,
    index: usize,
    ended: bool,
}

impl Partition {
    fn observe(&mut self, item: Option<&Result<RecordBatch>>) {
        match item {
            Some(Ok(batch)) => self.collector.add(batch),
            Some(Err(_)) => self.collector.withdraw(),
            None => {
                self.ended = true;
                self.collector.end(self.index);
            }
        }
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        if !self.ended {
            self.collector.withdraw();
        }
    }
}

fn join_keys(arrays: &[ArrayRef], nulls_match: bool) -> Option<JoinKeys> {
    let has_null = nulls_match && arrays.iter().any(|array| array.null_count() > 0);
    let (set, distinct) = KeySet::encode(arrays, has_null)?;
    let (bounds, values) = if has_null { (None, None) } else { (bounds(arrays), listed(arrays)) };
    let is_few = arrays.iter().map(|array| array.len()).sum::<usize>() <= MAX_LOOKUP_ROWS;
    Some(JoinKeys { set, distinct, bounds, values, arrays: (is_few && !has_null).then(|| arrays.to_vec()) })
}

fn bounds(arrays: &[ArrayRef]) -> Option<(ScalarValue, ScalarValue)> {
    let ty = arrays.first()?.data_type();
    let (mut min, mut max) = (MinAccumulator::try_new(ty).ok()?, MaxAccumulator::try_new(ty).ok()?);
    for array in arrays {
        min.update_batch(std::slice::from_ref(array)).ok()?;
        max.update_batch(std::slice::from_ref(array)).ok()?;
    }
    let usable = |bound: &ScalarValue| !bound.is_null() && bound.size() <= MAX_KEY_BYTES;
    min.evaluate().ok().filter(usable).zip(max.evaluate().ok().filter(usable))
}

/// The distinct non-null keys in ascending order, if each can become a key range.
fn listed(arrays: &[ArrayRef]) -> Option<Vec<ScalarValue>> {
    if arrays.iter().map(|array| array.len()).sum::<usize>() > MAX_LISTED_ROWS {
        return None;
    }
    let mut values: Vec<ScalarValue> = Vec::new();
    for array in arrays {
        for row in (0..array.len()).filter(|row| array.is_valid(*row)) {
            let value = ScalarValue::try_from_array(array.as_ref(), row).ok().filter(|value| value.size() <= MAX_KEY_BYTES)?;
            let at = values.partition_point(|listed| *listed < value);
            if values.get(at) != Some(&value) {
                values.insert(at, value);
            }
            if values.len() > MAX_KEY_RANGES {
                return None;
            }
        }
    }
    Some(values)
}

/// The top operator of a build side, with its output observed.
#[derive(Debug)]
pub(super) struct KeyCollectorExec {
    operator: Plan,
    collector: Arc<Collector>,
}

impl KeyCollectorExec {
    pub(super) fn new(operator: Plan, sources: Vec<KeySource>) -> Self {
        let open = (0..operator.properties().partitioning.partition_count()).collect();
        let gathered = Mutex::new(Some(Gathered { keys: vec![Vec::new(); sources.len()], rows: 0, open }));
        Self { operator, collector: Arc::new(Collector { sources, gathered }) }
    }
}

impl DisplayAs for KeyCollectorExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.operator.fmt_as(format, f)?;
        for source in self.collector.sources.iter().filter(|_| !matches!(format, DisplayFormatType::TreeRender)) {
            write!(f, ", builds runtime filter #{} from {}", source.publisher.id, fmt_sql(source.key.as_ref()))?;
        }
        Ok(())
    }
}

impl ExecutionPlan for KeyCollectorExec {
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

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.operator.apply_expressions(f)
    }

    fn dynamic_expressions_produced(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.operator.dynamic_expressions_produced()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let operator = replace_children_if_necessary(self.operator.clone(), children)?;
        Ok(Arc::new(Self { operator, collector: self.collector.clone() }))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        // The next execution may have other keys.
        self.collector.withdraw();
        self.operator.clone().reset_state()
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut observer = Partition { collector: self.collector.clone(), index: partition, ended: false };
        let mut batches = self.operator.execute(partition, context)?;
        let schema = batches.schema();
        let observed = stream::poll_fn(move |cx| {
            let item = ready!(batches.poll_next_unpin(cx));
            observer.observe(item.as_ref());
            Poll::Ready(item)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, observed)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.operator.metrics()
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.operator.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.operator.statistics_from_inputs(inputs, args)
    }

    fn fetch(&self) -> Option<usize> {
        self.operator.fetch()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::Int64Array;
    use datafusion::datasource::memory::MemorySourceConfig;
    use datafusion::physical_expr::expressions::Column;
    use std::time::Duration;
    use tokio::time::Instant;

    /// The keys that a scan receives after `read` of two partitions have been read, and the others dropped.
    async fn published(nulls_match: bool, read: usize) -> Option<Arc<JoinKeys>> {
        let batch = |keys: Vec<Option<i64>>| {
            RecordBatch::try_from_iter_with_nullable([("k", Arc::new(Int64Array::from(keys)) as ArrayRef, true)]).unwrap()
        };
        let partitions = [vec![batch(vec![Some(7), None])], vec![batch(vec![Some(2), Some(7)])]];
        let input: Plan = MemorySourceConfig::try_new_exec(&partitions, partitions[0][0].schema(), None).unwrap();
        let publisher = Publisher::new(1);
        let mut subscription = publisher.subscribe(0, "k");
        let collector = KeyCollectorExec::new(input, vec![KeySource { key: Arc::new(Column::new("k", 0)), nulls_match, publisher }]);
        for partition in 0..2 {
            let batches = collector.execute(partition, Arc::default()).unwrap();
            if partition < read {
                assert_eq!(batches.count().await, 1);
            }
        }
        let start = Instant::now();
        let keys = subscription.receive(start + Duration::from_secs(1)).await;
        assert_eq!(start.elapsed(), Duration::ZERO, "the scan had to wait");
        keys
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_published_only_when_all_partitions_have_ended() {
        let keys = published(false, 2).await.unwrap();
        let (two, seven) = (ScalarValue::from(2_i64), ScalarValue::from(7_i64));
        assert_eq!((keys.distinct, keys.bounds.clone()), (2, Some((two.clone(), seven.clone()))));
        assert_eq!(keys.values, Some(vec![two, seven]));
        assert!(published(false, 1).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_null_that_matches_rules_out_bounds() {
        let keys = published(true, 2).await.unwrap();
        assert!(keys.bounds.is_none() && keys.values.is_none());
        let mask = KeySet::decode(&keys.set).unwrap().unwrap().mask(&Int64Array::from(vec![None, Some(3)])).unwrap();
        assert!(mask.value(0) && !mask.value(1));
    }
}
