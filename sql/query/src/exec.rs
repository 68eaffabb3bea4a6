//! The tablet scan operator: a DataFusion execution plan that streams Arrow batches, with one partition per tablet.
//!
//! The `hints` module holds its statistics and runtime filters. The `portable` module prepares it for distributed plans.
//! The `policy_scan` module replaces it where an access policy restricts the table.

mod hints;
mod policy_scan;
mod portable;

pub(crate) use hints::{JoinKeys, Publisher, ScanHints};
pub(crate) use policy_scan::{PolicyScan, PolicyScanExec};

use super::error::into_datafusion;
use crate::fast_path::is_fast_path;
use crate::keyed::JoinLookup;
use cluster_client::{Cluster, TableSample, TabletScan, with_rows_examined, with_tablet_cpu};
use common::ids::TableId;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::schema::Table;
use common::time::Micros;
use common::version::VersionMap;
use datafusion::arrow::array::{AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::{SortOptions, sum};
use datafusion::arrow::datatypes::{Int64Type, SchemaRef};
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::{self, BoxStream};
use protocol::catalog::Tablet;
use std::fmt;
use std::sync::Arc;

type Scan = BoxStream<'static, common::Result<RecordBatch>>;

/// Each waiting tablet of a sequential scan holds a batch, and up to 1 MiB of its connection's window.
pub(crate) const MAX_SEQUENTIAL_TABLETS: usize = 128;

/// The metric of a scan that counts the rows that passed its conditions, whether they came singly or in groups.
pub const ROWS_SCANNED: &str = "rows_scanned";

/// The metric of a scan that counts the rows which tablets examined for it, including those that failed a condition, and index entries.
pub const ROWS_EXAMINED: &str = "rows_examined";

/// The metric of an operator that sums the microseconds of CPU time which tablet servers spent on its calls.
pub(crate) const TABLET_CPU_US: &str = "tablet_cpu_us";

/// Adds the CPU time that tablet servers spend on `stream` to the metrics of an operator, and so to the cost of its stage.
pub fn count_tablet_cpu<T: 'static>(
    stream: BoxStream<'static, T>,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
) -> BoxStream<'static, T> {
    let counter = MetricBuilder::new(metrics).counter(TABLET_CPU_US, partition);
    with_tablet_cpu(stream, move |cpu_us| counter.add(cpu_us as usize)).boxed()
}

/// The request with the batch size and the wire form that suit a session. The fast path reads few rows.
fn for_session(wanted: &TabletScan, context: &TaskContext) -> TabletScan {
    let config = context.session_config();
    let batch_rows = u32::try_from(config.batch_size()).unwrap_or_default();
    TabletScan { batch_rows, compact: !is_fast_path(config.options()), ..wanted.clone() }
}

/// Scans the tablets of a table, one partition a tablet, each in key order.
#[derive(Clone)]
pub(super) struct TabletScanExec {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    /// One for each partition.
    tablets: Vec<Tablet>,
    /// The tablets that the only partition of a sequential scan spans.
    spanned: Option<Vec<Tablet>>,
    wanted: TabletScan,
    at: VersionMap,
    /// About how many rows the tablets have, if somebody has asked.
    rows: Option<u64>,
    hints: ScanHints,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl TabletScanExec {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        table: Arc<Table>,
        tablets: Vec<Tablet>,
        wanted: TabletScan,
        at: VersionMap,
        schema: SchemaRef,
    ) -> Self {
        let ordering = if wanted.any_order { Vec::new() } else { ordering(&table, &schema) };
        let equivalence = EquivalenceProperties::new_with_orderings(schema.clone(), (!ordering.is_empty()).then_some(ordering));
        let partitioning = Partitioning::UnknownPartitioning(tablets.len());
        let properties = PlanProperties::new(equivalence, partitioning, EmissionType::Incremental, Boundedness::Bounded);
        let metrics = ExecutionPlanMetricsSet::new();
        Self {
            cluster,
            table,
            tablets,
            spanned: None,
            wanted,
            at,
            rows: None,
            hints: ScanHints::default(),
            schema,
            properties: Arc::new(properties),
            metrics,
        }
    }

    /// The same scan with one partition, unless it has too many tablets.
    pub(super) fn in_sequence(self) -> Self {
        let [first, .., last] = self.tablets.as_slice() else { return self };
        if self.tablets.len() > MAX_SEQUENTIAL_TABLETS {
            return self;
        }
        let whole = Tablet { range: KeyRange { start: first.range.start.clone(), end: last.range.end.clone() }, ..first.clone() };
        let properties = Arc::new(PlanProperties::clone(&self.properties).with_partitioning(Partitioning::UnknownPartitioning(1)));
        Self { tablets: vec![whole], spanned: Some(self.tablets), properties, ..self }
    }

    /// The tablets that it reads, as they were when it was planned.
    pub(super) fn tablets_read(&self) -> &[Tablet] {
        self.spanned.as_ref().unwrap_or(&self.tablets)
    }

    /// The same where its tablets have about so many rows.
    pub(super) fn of_rows(self, rows: Option<u64>) -> Self {
        Self { rows, ..self }
    }

    /// The same scan with these statistics and runtime filters.
    pub(super) fn with_hints(self, hints: ScanHints) -> Self {
        Self { hints, ..self }
    }

    /// A copy with this sample, for another execution. `None` if planning has looked its rows up in an index.
    pub(super) fn renewed(&self, sample: Option<Arc<TableSample>>) -> Option<Self> {
        Some(Self { hints: self.hints.renewed(sample)?, metrics: ExecutionPlanMetricsSet::new(), ..self.clone() })
    }

    /// The same scan of another version. The client carries the read level of its request.
    pub(super) fn reading(self, cluster: Arc<Cluster>, at: VersionMap) -> Self {
        Self { cluster, at, ..self }
    }

    pub(super) fn table_id(&self) -> TableId {
        self.table.id
    }

    pub(super) fn hints(&self) -> &ScanHints {
        &self.hints
    }

    /// About how many rows it reads, before its predicates and its grouping. `None` if the plan has no join.
    pub(super) fn stored_rows(&self) -> Option<u64> {
        self.rows
    }

    /// The lookup that serves a join on this column, if it leads the row key or an index.
    pub(super) fn join_lookup(&self, column: &str) -> Option<JoinLookup> {
        JoinLookup::new(self.cluster.clone(), self.table.clone(), (self.at.clone(), self.wanted.aged_at), column)
    }

    pub(super) fn wanted(&self) -> &TabletScan {
        &self.wanted
    }
}

/// The batches of one scan after the other. All start at once, because a version could expire before a late one opens it.
async fn concatenated(mut scans: Vec<Scan>) -> Scan {
    if scans.len() == 1 {
        return scans.remove(0);
    }
    let (mut opening, mut opened) = (Vec::new(), Vec::new());
    for scan in scans {
        opening.push(scan.fuse().into_future());
    }
    for (first, others) in join_all(opening).await {
        opened.push(stream::iter(first).chain(others));
    }
    stream::iter(opened).flatten().boxed()
}

/// The order of rows as far as the scanned columns show it: by the leading key parts.
fn ordering(table: &Table, schema: &SchemaRef) -> Vec<PhysicalSortExpr> {
    let columns = table.key.iter().map(|p| (schema.index_of(&p.name), p)).take_while(|(at, p)| at.is_ok() && !p.hidden);
    // Keys sort intervals by their length, and Arrow sorts them by their months first.
    let columns = columns.take_while(|(_, p)| p.codec.ty.is_comparable());
    let sorted = |(at, part): (std::result::Result<usize, _>, &common::schema::KeyPart)| {
        // Nulls sort last, so a descending part has them first.
        let options = SortOptions { descending: part.codec.descending, nulls_first: part.codec.descending };
        at.ok().map(|at| PhysicalSortExpr::new(Arc::new(Column::new(&part.name, at)), options))
    };
    columns.filter_map(sorted).collect()
}

/// DataFusion prints operators in some errors, so this omits the cluster and its catalog.
impl fmt::Debug for TabletScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for TabletScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let columns: Vec<_> = self.schema.fields().iter().map(|f| f.name().as_str()).collect();
        let spec = &self.wanted.spec;
        let whole = spec.ranges.as_slice() == [self.table.key_schema().data_range()];
        let ranges = if whole { "all".to_owned() } else { spec.ranges.len().to_string() };
        write!(f, "TabletScanExec: table={}, tablets={}, key ranges={ranges}", self.table.name, self.tablets_read().len())?;
        write!(f, ", columns=[{}]", columns.join(", "))?;
        if let Some(times) = spec.event_time {
            let end = |t: Micros, open| if t == open { "…".to_owned() } else { t.to_rfc3339() };
            write!(f, ", event time=[{}, {})", end(times.start, Micros::MIN), end(times.end, Micros::MAX))?;
        }
        for predicate in &self.wanted.predicates {
            write!(f, ", {predicate}")?;
        }
        if let Some(grouping) = &self.wanted.grouping {
            write!(f, ", {grouping}")?;
        }
        if let Some(top_n) = &self.wanted.top_n {
            write!(f, ", {top_n}")?;
        }
        if !self.wanted.attributes.is_empty() {
            write!(f, ", attributes=[{}]", self.wanted.attributes.join(", "))?;
        }
        write!(f, "{}", self.hints)?;
        if self.spanned.is_some() {
            write!(f, ", in sequence")?;
        }
        if self.wanted.any_order {
            write!(f, ", in any order")?;
        }
        if spec.row_limit > 0 { write!(f, ", limit={}", spec.row_limit) } else { Ok(()) }
    }
}

impl ExecutionPlan for TabletScanExec {
    fn name(&self) -> &str {
        "TabletScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (cluster, table, at) = (self.cluster.clone(), self.table.clone(), self.at.clone());
        // A limit counts for the whole partition, so it needs a single request.
        let tablets = self.spanned.clone().filter(|_| self.fetch().is_none()).unwrap_or_else(|| vec![self.tablets[partition].clone()]);
        let wanted = self.hints.narrow(table.clone(), for_session(&self.wanted, &context), &self.metrics, partition);
        let examined = MetricBuilder::new(&self.metrics).counter(ROWS_EXAMINED, partition);
        examined.add(if partition == 0 { self.hints.index_rows_read() as usize } else { 0 });
        let open = async move {
            let requests = std::iter::repeat_n((wanted.await, at), tablets.len());
            let scans =
                tablets.into_iter().zip(requests).map(|(tablet, (wanted, at))| cluster.scan_tablet(&table, &tablet, wanted, Some(at)));
            concatenated(scans.collect()).await
        };
        let batches = stream::once(open).flatten();
        let batches = with_rows_examined(batches.boxed(), move |rows| examined.add(rows as usize));
        let (schema, metrics) = (self.schema.clone(), BaselineMetrics::new(&self.metrics, partition));
        let scanned = MetricBuilder::new(&self.metrics).counter(ROWS_SCANNED, partition);
        let batches = count_tablet_cpu(batches.boxed(), &self.metrics, partition).map(move |batch| {
            let batch = batch.map_err(into_datafusion)?;
            metrics.record_output(batch.num_rows());
            let grouped = batch.column_by_name(Grouping::ROWS).and_then(|rows| sum(rows.as_primitive_opt::<Int64Type>()?));
            scanned.add(grouped.map_or(batch.num_rows(), |rows| rows as usize));
            // What crossed the wire may differ in field metadata.
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            Ok(RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        if let Some(estimated) = self.hints.statistics(args.partition().map_or(1, |_| self.properties.partitioning.partition_count())) {
            return Ok(estimated);
        }
        let mut known = Statistics::new_unknown(&self.schema);
        if let Some(rows) = self.rows {
            let parts = args.partition().map_or(1, |_| self.tablets.len().max(1));
            known.num_rows = Precision::Inexact(usize::try_from(rows).unwrap_or(usize::MAX) / parts);
        }
        Ok(Arc::new(known))
    }

    fn supports_limit_pushdown(&self) -> bool {
        // No: a limit here counts for each partition alone, and `with_fetch` says so.
        false
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        let mut wanted = self.wanted.clone();
        wanted.spec.row_limit = limit.map_or(0, |n| n as u64);
        Some(Arc::new(Self { wanted, metrics: ExecutionPlanMetricsSet::new(), ..self.clone() }))
    }

    fn fetch(&self) -> Option<usize> {
        (self.wanted.spec.row_limit > 0).then(|| usize::try_from(self.wanted.spec.row_limit).unwrap_or(usize::MAX))
    }
}
