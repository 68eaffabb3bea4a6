//! The table provider for stored tables: a projection, filters and a limit go in, and a scan of the matching tablets comes out.

use super::error::into_datafusion;
use super::exec::{ScanHints, TabletScanExec};
use super::versions::{TabletSizes, Versions};
use crate::filter_pushdown::PushedFilters;
use async_trait::async_trait;
use cluster_client::{Cluster, TabletScan};
use common::ids::Seq;
use common::partial_aggregate::Grouping;
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Statistics, project_schema};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use protocol::catalog::Tablet;
use std::any::Any;
use std::sync::Arc;

/// A table of the cluster at the session's version.
#[derive(Clone, Debug)]
pub(super) struct TabletTable {
    pub(super) table: Arc<Table>,
    versions: Arc<Versions>,
    schema: SchemaRef,
    usage: Usage,
    /// It shows these groups in the place of rows; filters still speak of rows.
    grouping: Option<Grouping>,
    /// Estimates for the one scan of it in a plan, after that scan's filters and projection.
    estimated: Option<Arc<Statistics>>,
}

/// What a query makes of a table, as far as scans care.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Nobody sees in which order its rows come.
    pub(super) any_order: bool,
    /// It matters how many rows there are: joins remember those of their smaller side.
    pub(super) counted: bool,
}

impl TabletTable {
    pub(super) fn new(table: Arc<Table>, versions: Arc<Versions>) -> Self {
        Self { schema: table.arrow_schema(), table, versions, usage: Usage::default(), grouping: None, estimated: None }
    }

    /// The one that a plan scans, if it is one.
    pub(super) fn behind(source: &Arc<dyn TableSource>) -> Option<Self> {
        (source_as_provider(source).ok()?.as_ref() as &dyn Any).downcast_ref().cloned()
    }

    /// Its groups; `None` if tablets do not make such ones.
    pub(super) fn grouped(&self, grouping: Grouping) -> Option<Arc<dyn TableSource>> {
        let (schema, usage) = (grouping.schema(&self.schema).ok()?, Usage { any_order: true, ..self.usage });
        Some(provider_as_source(Arc::new(Self { schema, usage, grouping: Some(grouping), ..self.clone() })))
    }

    /// The same table for a scan with these estimates.
    pub(super) fn with_estimates(self, statistics: Statistics) -> Arc<dyn TableSource> {
        provider_as_source(Arc::new(Self { estimated: Some(Arc::new(statistics)), ..self }))
    }

    pub(super) fn grouping(&self) -> Option<&Grouping> {
        self.grouping.as_ref()
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        self.versions.cluster()
    }

    /// The row counts and sizes of its tablets, fetched once a session. `None` if a tablet does not answer.
    pub(super) async fn status(&self) -> Option<TabletSizes> {
        self.versions.sizes(&self.table).await
    }

    /// About how many rows some of its tablets have; `None` where they do not say.
    pub(super) async fn count(&self, wanted: impl Fn(&Tablet) -> bool) -> Option<u64> {
        let all = self.status().await?;
        Some(all.iter().filter(|(tablet, _)| wanted(tablet)).map(|(_, status)| status.row_estimate).sum())
    }
}

#[async_trait]
impl TableProvider for TabletTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(PushedFilters::of(&self.table, filters).support())
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = project_schema(&self.schema, projection)?;
        let pushed = PushedFilters::of(&self.table, &filters.iter().collect::<Vec<_>>());
        let ranges = pushed.ranges(&self.table).map_err(into_datafusion)?;
        let tablets = self.versions.cluster().tablets_in(&self.table, &ranges).map_err(into_datafusion)?;
        if tablets.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let at = self.versions.of(&self.table).await.map_err(into_datafusion)?;
        if self.table.kind == TableKind::Derived && at.single() == Some(Seq::ZERO) {
            // Nothing was ever published.
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let spec = ReadSpec { ranges, row_limit: limit.map_or(0, |n| n as u64), event_time: pushed.event_time(), ..ReadSpec::default() };
        let rows = if self.usage.counted { self.count(|tablet| tablets.iter().any(|t| t.id == tablet.id)).await } else { None };
        let (predicates, grouping) = (pushed.predicates(), self.grouping.clone());
        let any_order = self.usage.any_order;
        let wanted = TabletScan { columns: names_of(&schema), spec, predicates, any_order, grouping, ..TabletScan::default() };
        let scan = TabletScanExec::new(self.versions.cluster().clone(), self.table.clone(), tablets, wanted, at, schema);
        Ok(Arc::new(scan.of_rows(rows).with_hints(ScanHints::estimated(self.estimated.clone()))))
    }
}

fn names_of(schema: &SchemaRef) -> Vec<String> {
    schema.fields().iter().map(|f| f.name().clone()).collect()
}

/// The same table for a query that uses it so; `None` if that changes nothing.
pub(super) fn used(source: &Arc<dyn TableSource>, usage: Usage) -> Option<Arc<dyn TableSource>> {
    let table = TabletTable::behind(source).filter(|table| table.usage != usage)?;
    Some(provider_as_source(Arc::new(TabletTable { usage, ..table })))
}
