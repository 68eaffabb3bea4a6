//! Planner hints of a tablet scan: its estimated statistics, the index that it uses, and the runtime filters that it receives from joins.
//!
//! A runtime filter arrives through a channel once the join has read its build side. The scan turns it into narrower key ranges,
//! bounds that let tablets skip blocks, and a key set that tablets test on each row. A scan is correct without any of these.
//! Few keys of a column that leads the row key or an index make the join a lookup join: the scan then reads only their rows.

use super::ROWS_EXAMINED;
use crate::keyed::{IndexOutcome, JoinLookup};
use crate::row_predicates::{type_of, value};
use bytes::Bytes;
use cluster_client::rows::ranges::{self, KeyPartConstraint, key_ranges};
use cluster_client::{TableSample, TabletScan};
use common::key::KeyRange;
use common::predicate::{Comparison, KeySet, Predicate, Test};
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::value::{Value, ValueType};
use datafusion::arrow::array::ArrayRef;
use datafusion::common::{ScalarValue, Statistics};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::rpc::tablet::KeyFilter;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a scan waits for all its runtime filters. It then starts without the missing ones.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The most runtime filters of one scan.
const MAX_FILTERS: usize = 8;
/// A filter is not sent if it passes this percentage of the sampled rows, and has as many of the column's estimated distinct values.
const MAX_KEYS_PERCENT: usize = 90;
/// Bounds the pairs of ranges that are intersected.
const MAX_RANGE_PAIRS: usize = 1 << 16;
/// The most ranges that a list of keys may become. A salted key can multiply them.
const MAX_RANGES: usize = 4096;
/// In a table of at least so many rows, a key range costs about as much as filtering [`ROWS_PER_RANGE`] rows by a key set.
const LARGE_TABLE_ROWS: u64 = 1 << 19;
const ROWS_PER_RANGE: u64 = 8192;
/// Keys that are fewer than one in so many of the column's values are looked up anyway, because a scan would examine mostly other rows.
const VALUES_PER_SPARSE_KEY: f64 = 256.0;

/// The values of one key column on the build side of a join.
#[derive(Debug)]
pub(crate) struct JoinKeys {
    /// An encoded `KeySet`.
    pub(crate) set: Bytes,
    /// About how many distinct values there are.
    pub(crate) distinct: usize,
    /// The smallest and the largest value. `None` if null matches too, or if they are long.
    pub(crate) bounds: Option<(ScalarValue, ScalarValue)>,
    /// All values, if they are few and null does not match.
    pub(crate) values: Option<Vec<ScalarValue>>,
    /// The arrays of all values, unless they are too many for a lookup or null matches.
    pub(crate) arrays: Option<Vec<ArrayRef>>,
}

#[derive(Debug)]
enum State {
    Pending,
    Ready(Arc<JoinKeys>),
    Withdrawn,
}

/// The join's end of a runtime filter.
#[derive(Debug)]
pub(crate) struct Publisher {
    /// Identifies the filter in `EXPLAIN`.
    pub(crate) id: usize,
    state: watch::Sender<State>,
}

impl Publisher {
    pub(crate) fn new(id: usize) -> Self {
        Self { id, state: watch::channel(State::Pending).0 }
    }

    /// A receiver for the scan column at `index`.
    pub(crate) fn subscribe(&self, index: usize, column: &str) -> Subscription {
        Subscription { id: self.id, index, column: column.to_owned(), state: self.state.subscribe(), lookup: None, table_rows: 0 }
    }

    /// Releases the waiting scans, with keys or without a filter.
    pub(crate) fn publish(&self, keys: Option<JoinKeys>) {
        self.state.send_replace(keys.map_or(State::Withdrawn, |keys| State::Ready(Arc::new(keys))));
    }
}

/// The scan's end of a runtime filter.
#[derive(Clone, Debug)]
pub(crate) struct Subscription {
    id: usize,
    index: usize,
    column: String,
    state: watch::Receiver<State>,
    lookup: Option<Arc<JoinLookup>>,
    /// Of the scanned tablets; 0 if that is unknown.
    table_rows: u64,
}

impl Subscription {
    /// The same filter, whose keys the scan looks up if they are few.
    pub(crate) fn with_lookup(self, lookup: Option<JoinLookup>, table_rows: u64) -> Self {
        Self { lookup: lookup.map(Arc::new), table_rows, ..self }
    }

    /// The ranges of the rows with these keys, unless a scan costs less, or [`restrict`] finds them without a request.
    async fn look_up(&self, keys: &JoinKeys, record: impl FnOnce(u64) + Send) -> Option<&[KeyRange]> {
        let lookup = self.lookup.as_ref().filter(|lookup| lookup.index().is_some() || keys.values.is_none())?;
        lookup.ranges(keys.arrays.as_ref()?, keys.distinct, record).await
    }

    /// The keys, unless the filter is withdrawn or late.
    pub(crate) async fn receive(&mut self, deadline: Instant) -> Option<Arc<JoinKeys>> {
        let state = timeout_at(deadline, self.state.wait_for(|state| !matches!(state, State::Pending))).await.ok()?.ok()?;
        if let State::Ready(keys) = &*state { Some(keys.clone()) } else { None }
    }
}

/// What the planner has attached to a scan.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScanHints {
    estimated: Option<Arc<Statistics>>,
    sample: Option<Arc<TableSample>>,
    index: Option<IndexOutcome>,
    filters: Vec<Subscription>,
}

impl ScanHints {
    /// Hints with the statistics of the scan's output, and the sample of its table.
    pub(crate) fn estimated(estimated: Option<Arc<Statistics>>, sample: Option<Arc<TableSample>>) -> Self {
        Self { estimated, sample, ..Self::default() }
    }

    /// These hints for a scan whose filters were looked up in an index.
    pub(crate) fn with_index(self, index: IndexOutcome) -> Self {
        Self { index: Some(index), ..self }
    }

    /// The same estimates with another sample. `None` for a scan whose filters were looked up in an index.
    pub(crate) fn renewed(&self, sample: Option<Arc<TableSample>>) -> Option<Self> {
        self.index.is_none().then(|| Self::estimated(self.estimated.clone(), sample))
    }

    /// The rows that planning has read from the index.
    pub(crate) fn index_rows_read(&self) -> u64 {
        self.index.as_ref().map_or(0, |index| index.rows_read)
    }

    /// These hints and one more runtime filter. `None` if the scan has its maximum.
    pub(crate) fn with_filter(&self, filter: Subscription) -> Option<Self> {
        let filters = self.filters.iter().cloned().chain([filter]).collect();
        (self.filters.len() < MAX_FILTERS).then(|| Self { filters, ..self.without_filters() })
    }

    pub(crate) fn without_filters(&self) -> Self {
        Self { estimated: self.estimated.clone(), sample: self.sample.clone(), index: self.index.clone(), filters: Vec::new() }
    }

    /// The estimated statistics of one of so many equal parts of the scan.
    pub(crate) fn statistics(&self, parts: usize) -> Option<Arc<Statistics>> {
        let mut part = Statistics::clone(self.estimated.as_ref()?);
        let share = |whole: usize| whole.div_ceil(parts.max(1));
        (part.num_rows, part.total_byte_size) = (part.num_rows.map(share), part.total_byte_size.map(share));
        for column in &mut part.column_statistics {
            (column.null_count, column.byte_size) = (column.null_count.map(share), column.byte_size.map(share));
        }
        Some(Arc::new(part))
    }

    /// Waits for the runtime filters, from its first poll, and restricts `wanted` to the rows that can pass them.
    pub(crate) fn narrow(
        &self,
        table: Arc<Table>,
        mut wanted: TabletScan,
        metrics: &ExecutionPlanMetricsSet,
        partition: usize,
    ) -> BoxFuture<'static, TabletScan> {
        if self.filters.is_empty() {
            return std::future::ready(wanted).boxed();
        }
        let applied = MetricBuilder::new(metrics).counter("runtime_filters_applied", partition);
        let waited = MetricBuilder::new(metrics).subset_time("runtime_filter_wait", partition);
        let looked_up = MetricBuilder::new(metrics).counter("join_lookups", partition);
        let examined = MetricBuilder::new(metrics).counter(ROWS_EXAMINED, partition);
        let hints = self.clone();
        async move {
            let start = Instant::now();
            for mut filter in hints.filters.clone() {
                let keys = filter.receive(start + MAX_WAIT).await;
                if let Some(keys) = keys.filter(|keys| hints.is_selective(&filter, keys)) {
                    let seeks = !hints.are_dense(&filter, &keys);
                    restrict(&mut wanted, &table, &filter.column, &keys, seeks);
                    applied.add(1);
                    if seeks && let Some(found) = filter.look_up(&keys, |rows| examined.add(rows as usize)).await {
                        wanted.spec.ranges = ranges::intersection(found.to_vec(), wanted.spec.ranges);
                        looked_up.add(1);
                    }
                }
            }
            waited.add_duration(start.elapsed());
            wanted
        }
        .boxed()
    }

    /// Whether values of the leading key part touch so many blocks that one range with a key set costs less than a range for each.
    fn are_dense(&self, filter: &Subscription, keys: &JoinKeys) -> bool {
        let column = self.sample.as_ref().and_then(|sample| sample.column(&filter.column));
        filter.lookup.as_ref().is_some_and(|lookup| lookup.index().is_none())
            && (LARGE_TABLE_ROWS..keys.distinct as u64 * ROWS_PER_RANGE).contains(&filter.table_rows)
            && column.is_some_and(|column| keys.distinct as f64 * VALUES_PER_SPARSE_KEY > column.distinct)
    }

    /// A build side can have more keys than the column has values, and still match few rows, as one month of every year does.
    fn is_selective(&self, filter: &Subscription, keys: &JoinKeys) -> bool {
        let sampled = self.sample.as_ref().and_then(|sample| sample.rows.column_by_name(&filter.column));
        if let Some(passing) = sampled.and_then(|values| KeySet::decode(&keys.set).ok()??.mask(values.as_ref()))
            && passing.true_count() * 100 < passing.len() * MAX_KEYS_PERCENT
        {
            return true;
        }
        let Some(estimated) = &self.estimated else { return true };
        let distinct = estimated.column_statistics.get(filter.index).and_then(|column| column.distinct_count.get_value());
        distinct.or(estimated.num_rows.get_value()).is_none_or(|all| keys.distinct * 100 < all.saturating_mul(MAX_KEYS_PERCENT))
    }
}

impl fmt::Display for ScanHints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(rows) = self.estimated.as_ref().and_then(|estimated| estimated.num_rows.get_value()) {
            write!(f, ", estimated rows={rows}")?;
        }
        self.index.iter().try_for_each(|index| write!(f, ", {index}"))?;
        for filter in &self.filters {
            write!(f, ", runtime filter #{} on {}", filter.id, filter.column)?;
            filter.lookup.iter().filter_map(|lookup| lookup.index()).try_for_each(|index| write!(f, " through index {index}"))?;
        }
        Ok(())
    }
}

/// With `seeks`, each listed value of the leading key part becomes a key range.
fn restrict(wanted: &mut TabletScan, table: &Table, column: &str, keys: &JoinKeys, seeks: bool) {
    if keys.values.as_ref().is_some_and(Vec::is_empty) {
        return wanted.spec.ranges.clear();
    }
    wanted.key_filters.push(KeyFilter { column: column.to_owned(), keys: keys.set.clone() });
    let Some(ty) = type_of(table, column) else { return };
    let bounds = keys.bounds.as_ref().and_then(|(min, max)| value(min, ty).zip(value(max, ty)));
    if let Some((Value::Timestamp(min), Value::Timestamp(max))) = &bounds
        && table.time_column.as_deref() == Some(column)
    {
        restrict_times(wanted, TimeRange { start: *min, end: Micros(max.0.saturating_add(1)) });
    }
    if table.key_schema().unsalted().first().is_some_and(|part| part.name == column) {
        let listed = keys
            .values
            .as_ref()
            .filter(|_| seeks)
            .and_then(|values| values.iter().map(|v| value(v, ty).map(Some)).collect::<Option<Vec<_>>>());
        let between = bounds.map(|(min, max)| KeyPartConstraint::Between(Bound::Included(min), Bound::Included(max)));
        let mut constraints = listed.map(KeyPartConstraint::OneOf).into_iter().chain(between);
        if let Some(ranges) = constraints.find_map(|constraint| intersection(table, &wanted.spec.ranges, constraint)) {
            wanted.spec.ranges = ranges;
        }
    } else if let Some((min, max)) = bounds
        // Blocks have no statistics of key parts, so bounds on those would only add a second test of each row.
        && table.key_part(column).is_none()
// Tablets skip blocks by an exact set of numbers itself.
&& (ty == ValueType::String || !KeySet::is_exact(&keys.set))
        && matches!(ty, ValueType::Int64 | ValueType::Date | ValueType::Timestamp | ValueType::String)
    {
        let bound = |comparison, value| Predicate { column: column.to_owned(), test: Test::Compare(comparison, value) };
        wanted.predicates.extend([bound(Comparison::GtEq, min), bound(Comparison::LtEq, max)]);
    }
}

fn restrict_times(wanted: &mut TabletScan, times: TimeRange) {
    let before = wanted.spec.event_time.unwrap_or(TimeRange::ALL);
    let both = TimeRange { start: before.start.max(times.start), end: before.end.min(times.end) };
    if !both.is_empty() {
        wanted.spec.event_time = Some(both);
    }
}

/// The parts of `ranges` whose leading key part meets the constraint. `None` if they are too many, or a value is not a valid key.
pub(super) fn intersection(table: &Table, ranges: &[KeyRange], constraint: KeyPartConstraint) -> Option<Vec<KeyRange>> {
    let allowed = key_ranges(table.key_schema(), &[constraint]).ok()?;
    let is_bounded = allowed.len() <= MAX_RANGES && allowed.len() * ranges.len() <= MAX_RANGE_PAIRS;
    is_bounded.then(|| ranges.iter().flat_map(|range| allowed.iter().filter_map(move |other| range.intersect(other))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::row::ReadSpec;
    use common::schema::TableKind;

    fn table() -> Arc<Table> {
        let spec = serde_json::json!({"name": "raw.n", "key": [{"k": "int64"}], "columns": {"v": "int64"}});
        Arc::new(Table::create(TableId(2), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap())
    }

    fn keys(values: Option<&[i64]>) -> JoinKeys {
        let values = values.map(|values| values.iter().map(|n| ScalarValue::from(*n)).collect());
        JoinKeys {
            set: Bytes::new(),
            distinct: 2,
            bounds: Some((ScalarValue::from(3_i64), ScalarValue::from(6_i64))),
            values,
            arrays: None,
        }
    }

    /// The scan after its filter has been published, and the keys from 0 to 9 that it reads.
    async fn narrowed(column: &str, publish: impl FnOnce(&Publisher)) -> (TabletScan, Vec<i64>) {
        let (table, publisher) = (table(), Publisher::new(1));
        let hints = ScanHints::default().with_filter(publisher.subscribe(0, column)).unwrap();
        publish(&publisher);
        let all = TabletScan { spec: ReadSpec { ranges: vec![KeyRange::ALL], ..ReadSpec::default() }, ..TabletScan::default() };
        let scan = hints.narrow(table.clone(), all, &ExecutionPlanMetricsSet::new(), 0).await;
        let key = |k: i64| table.key_schema().encode(&[Some(Value::Int64(k))]).unwrap();
        let read = (0..10).filter(|k| scan.spec.ranges.iter().any(|range| range.contains(&key(*k)))).collect();
        (scan, read)
    }

    #[tokio::test]
    async fn keys_become_ranges_on_the_leading_key_part_and_predicates_elsewhere() {
        assert_eq!(narrowed("k", |p| p.publish(Some(keys(Some(&[6, 3]))))).await.1, [3, 6]);
        assert_eq!(narrowed("k", |p| p.publish(Some(keys(None)))).await.1, [3, 4, 5, 6]);
        assert!(narrowed("v", |p| p.publish(Some(keys(Some(&[]))))).await.1.is_empty());
        let (scan, read) = narrowed("v", |p| p.publish(Some(keys(None)))).await;
        assert_eq!((read.len(), scan.predicates.len(), scan.key_filters.len()), (10, 2, 1));
    }

    #[test]
    fn a_filter_with_many_keys_is_sent_if_it_drops_sampled_rows() {
        use datafusion::arrow::array::{Int64Array, RecordBatch};
        use datafusion::common::stats::Precision;
        let rows = RecordBatch::try_from_iter([("v", Arc::new(Int64Array::from_iter_values(0..100)) as ArrayRef)]).unwrap();
        let sample = TableSample::new(&rows.schema(), std::slice::from_ref(&rows), 100, Micros(0)).unwrap();
        let statistics = Statistics::new_unknown(&rows.schema()).with_num_rows(Precision::Inexact(100));
        let hints = ScanHints::estimated(Some(Arc::new(statistics)), Some(Arc::new(sample)));
        let is_sent = |step: usize| {
            let (set, distinct) =
                KeySet::encode(&[Arc::new(Int64Array::from_iter_values((0..5000).step_by(step))) as ArrayRef], false).unwrap();
            hints.is_selective(&Publisher::new(1).subscribe(0, "v"), &JoinKeys { set, distinct, ..keys(None) })
        };
        assert!(is_sent(12) && !is_sent(1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_scan_starts_without_a_filter_that_is_late_or_withdrawn() {
        for (scan, read) in [narrowed("k", |_| {}).await, narrowed("k", |p| p.publish(None)).await] {
            assert_eq!((read.len(), scan.key_filters.len()), (10, 0));
        }
    }
}
