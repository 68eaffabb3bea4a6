//! The scan of a restricted table: a security barrier that returns only visible rows and masked values.
//!
//! It is a leaf of the plan, so no optimizer rule can move an expression, a limit or a runtime filter below the policy. Its
//! partitions, statistics and `EXPLAIN` text do not depend on stored rows or on tablets. It has no wire form, so a plan that
//! contains it is never sent to stage workers.

use super::hints::intersection;
use super::ordering;
use crate::error::into_datafusion;
use access_policy::TableAccess;
use cluster_client::rows::ranges::{self, KeyPartConstraint};
use cluster_client::{Cluster, TabletScan};
use common::key::KeyRange;
use common::predicate::{Comparison, Test};
use common::schema::Table;
use common::version::VersionMap;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::catalog::Tablet;
use std::fmt;
use std::sync::Arc;

/// The tablets that one partition of an unordered scan reads at once.
const CONCURRENT_TABLETS: usize = 8;

/// A query's scan of a restricted table. Its filters and groups may name only unmasked columns.
pub(crate) struct PolicyScan {
    pub cluster: Arc<Cluster>,
    pub table: Arc<Table>,
    pub access: Arc<TableAccess>,
    pub wanted: TabletScan,
    /// `None` if the table was never published.
    pub at: Option<VersionMap>,
    pub schema: SchemaRef,
    /// The key ranges that an index gives for the filters. They depend on hidden rows, so they must not shape the plan.
    pub candidates: Option<Vec<KeyRange>>,
    /// The columns by which a declared index is searched, whether or not that gave candidates.
    pub index_columns: Option<Vec<String>>,
}

impl PolicyScan {
    /// The request to tablets, with the pushed-down part of the policy.
    fn request(&self, is_sorted: bool) -> TabletScan {
        let mut request = self.wanted.clone();
        request.predicates.extend(self.access.predicates().cloned());
        request.any_order |= is_sorted;
        if request.grouping.is_none() {
            request.columns = self.access.scanned_columns(&self.schema);
        }
        if is_sorted || !self.access.is_pushed_down() {
            request.spec.row_limit = 0;
        }
        if let Some(ranges) = self.visible_ranges() {
            request.spec.ranges = ranges;
        }
        request
    }

    /// The wanted ranges that can hold visible rows, if the policy lists values of the leading key part.
    fn visible_ranges(&self) -> Option<Vec<KeyRange>> {
        if self.at.is_none() || self.access.hides_all_rows() {
            return Some(Vec::new());
        }
        let keys = self.table.key_schema();
        let leading = keys.unsalted().first()?;
        let values =
            self.access.predicates().filter(|predicate| predicate.column == leading.name).find_map(|predicate| match &predicate.test {
                Test::Compare(Comparison::Eq, value) => Some(vec![Some(value.clone())]),
                Test::In(values) => Some(values.iter().cloned().map(Some).collect()),
                _ => None,
            })?;
        intersection(&self.table, &self.wanted.spec.ranges, KeyPartConstraint::OneOf(values))
    }

    fn enforce(&self, batch: RecordBatch) -> Result<RecordBatch> {
        match self.wanted.grouping {
            Some(_) => Ok(RecordBatch::try_new(self.schema.clone(), batch.columns().to_vec())?),
            None => self.access.enforce_on_batch(batch, &self.schema).map_err(into_datafusion),
        }
    }

    /// Replaces a key order that would reveal masked values by the order of the returned values.
    fn neutral_order(&self) -> Option<LexOrdering> {
        let sortable = self.schema.fields().iter().enumerate().filter(|(_, field)| !matches!(field.data_type(), DataType::Map(..)));
        let keys = sortable.map(|(at, field)| PhysicalSortExpr::new_default(Arc::new(Column::new(field.name(), at))));
        (self.access.hides_order() && !self.wanted.any_order).then(|| LexOrdering::new(keys))?
    }
}

/// Executes a [`PolicyScan`]. Each partition reads a contiguous run of tablets.
#[derive(Clone)]
pub(crate) struct PolicyScanExec {
    scan: Arc<PolicyScan>,
    request: TabletScan,
    tablets: Vec<Tablet>,
    sort: Option<LexOrdering>,
    properties: Arc<PlanProperties>,
}

impl PolicyScanExec {
    pub(crate) fn new(mut scan: PolicyScan, partitions: usize) -> Result<Self> {
        let sort = scan.neutral_order();
        let mut request = scan.request(sort.is_some());
        let tablets = scan.cluster.tablets_in(&scan.table, &request.spec.ranges).map_err(into_datafusion)?;
        if let Some(candidates) = scan.candidates.take() {
            request.spec.ranges = ranges::intersection(candidates, request.spec.ranges);
        }
        let order = if request.any_order || scan.access.hides_order() { Vec::new() } else { ordering(&scan.table, &scan.schema) };
        let equivalence = EquivalenceProperties::new_with_orderings(scan.schema.clone(), (!order.is_empty()).then_some(order));
        let partitioning = Partitioning::UnknownPartitioning(if sort.is_some() { 1 } else { partitions.max(1) });
        let properties = Arc::new(PlanProperties::new(equivalence, partitioning, EmissionType::Incremental, Boundedness::Bounded));
        Ok(Self { scan: Arc::new(scan), request, tablets, sort, properties })
    }
}

/// DataFusion prints operators in some errors, so this omits the policy and the tablets.
impl fmt::Debug for PolicyScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for PolicyScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let wanted = &self.scan.wanted;
        write!(f, "PolicyScanExec: table={}, columns=[{}]", self.scan.table.name, wanted.columns.join(", "))?;
        self.scan.index_columns.iter().try_for_each(|columns| write!(f, ", index on ({})", columns.join(", ")))?;
        wanted.predicates.iter().try_for_each(|predicate| write!(f, ", {predicate}"))?;
        wanted.grouping.iter().try_for_each(|grouping| write!(f, ", {grouping}"))
    }
}

impl ExecutionPlan for PolicyScanExec {
    fn name(&self) -> &str {
        "PolicyScanExec"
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
        if let Some(order) = self.sort.clone() {
            let limit = usize::try_from(self.scan.wanted.spec.row_limit).ok().filter(|limit| *limit > 0);
            return SortExec::new(order, Arc::new(Self { sort: None, ..self.clone() })).with_fetch(limit).execute(partition, context);
        }
        let (scan, request) = (self.scan.clone(), super::for_session(&self.request, &context));
        let share = self.tablets.len().div_ceil(self.properties.partitioning.partition_count());
        let open = |tablet| scan.cluster.scan_tablet(&scan.table, tablet, request.clone(), scan.at.clone());
        let parts = stream::iter(self.tablets.iter().skip(partition * share).take(share).map(open).collect::<Vec<_>>());
        let stored = if self.request.any_order { parts.flatten_unordered(CONCURRENT_TABLETS).boxed() } else { parts.flatten().boxed() };
        let visible = stored.map(move |batch| scan.enforce(batch.map_err(into_datafusion)?));
        // An empty batch would show that hidden rows exist.
        let visible = visible.try_filter(|batch| std::future::ready(batch.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.scan.schema.clone(), visible)))
    }
}
