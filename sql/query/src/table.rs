//! The table provider for stored tables: a projection, filters and a limit go in, and a scan of the matching tablets comes out.

mod attributes;
mod implied_filters;
mod large_tables;
pub(crate) mod overlay;
mod sequential;
mod top_n;

pub(super) use attributes::{attributes_read, push_attributes};
pub(super) use implied_filters::push_implied_filters;
pub(super) use large_tables::LargeTables;
pub(super) use sequential::{groups_follow_key, scan_in_sequence, scan_windows_in_sequence};
pub(super) use top_n::push_top_n;

use super::error::into_datafusion;
use super::exec::{PolicyScan, PolicyScanExec, ScanHints, TabletScanExec};
use super::versions::{TabletSizes, Versions};
use crate::authorization::ScanGuard;
use crate::distributed::{cut_tablets, cuts_tablets};
use crate::filter_pushdown::PushedFilters;
use crate::keyed::{IndexFilter, inferred_ranges};
use access_policy::TableAccess;
use boxed::boxed;
use cluster_client::rows::ranges::intersection;
use cluster_client::{Cluster, TableSample, TabletScan};
use common::ids::Seq;
use common::partial_aggregate::Grouping;
use common::predicate::TopN;
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Statistics, project_schema};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableScan, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::prelude::SessionConfig;
use protocol::catalog::Tablet;
use sql_dialect::declared::{Annotations, annotations};
use std::any::Any;
use std::sync::Arc;

/// A table of the cluster at the session's version.
#[derive(Clone, Debug)]
pub(super) struct TabletTable {
    pub(super) table: Arc<Table>,
    versions: Arc<Versions>,
    schema: SchemaRef,
    annotations: Arc<Annotations>,
    usage: Usage,
    /// It shows these groups in the place of rows; filters still speak of rows.
    grouping: Option<Grouping>,
    /// The key parts that it returns only to break the ties of a top N. The query does not read them.
    tie_breakers: Vec<String>,
    /// See [`TabletScan::top_n`].
    top_n: Option<TopN>,
    /// See [`TabletScan::attributes`].
    attributes: Vec<String>,
    /// Estimates for the one scan of it in a plan, after that scan's filters and projection.
    estimated: Option<Arc<Statistics>>,
    /// The sample behind those estimates.
    sample: Option<Arc<TableSample>>,
    /// `None` without authentication, and in runs.
    guard: Option<ScanGuard>,
}

/// What a query makes of a table, as far as scans care.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Nobody sees in which order its rows come.
    pub(super) any_order: bool,
    /// It matters how many rows there are: joins remember those of their smaller side.
    pub(super) counted: bool,
    /// One partition reads all tablets, in key order.
    pub(super) in_sequence: bool,
}

impl TabletTable {
    pub(super) fn new(table: Arc<Table>, versions: Arc<Versions>, guard: Option<ScanGuard>) -> Self {
        let schema = guard.as_ref().map_or_else(|| table.arrow_schema(), |guard| guard.access.schema().clone());
        let mut annotations = annotations(&table.spec);
        // A mask can give any text.
        let is_text = |name: &str| schema.field_with_name(name).is_ok_and(|field| field.data_type().is_string());
        annotations.retain(|name, _| !guard.as_ref().is_some_and(|guard| !guard.access.is_clear(name) && is_text(name)));
        Self {
            schema,
            annotations: Arc::new(annotations),
            table,
            versions,
            usage: Usage::default(),
            grouping: None,
            tie_breakers: Vec::new(),
            top_n: None,
            attributes: Vec::new(),
            estimated: None,
            sample: None,
            guard,
        }
    }

    /// The access policy, if it hides anything.
    pub(super) fn restriction(&self) -> Option<&Arc<TableAccess>> {
        self.guard.as_ref().map(|guard| &guard.access).filter(|access| access.is_restricted())
    }

    /// Analyzes the filters. Those on masked columns must see the mask, so a constant that is never pushed down replaces them.
    fn pushed<'a>(&self, filters: impl Iterator<Item = &'a Expr>) -> PushedFilters {
        let is_clear =
            |filter: &Expr| self.restriction().is_none_or(|access| filter.column_refs().iter().all(|column| access.is_clear(&column.name)));
        let unsupported = Expr::default();
        PushedFilters::of(&self.table, &filters.map(|filter| if is_clear(filter) { filter } else { &unsupported }).collect::<Vec<_>>())
    }

    fn read_columns(&self, output: &SchemaRef, filters: &[Expr]) -> Vec<String> {
        let mut read = self.grouping.as_ref().map_or_else(|| names_of(output), Grouping::columns);
        read.retain(|name| !self.tie_breakers.contains(name));
        read.extend(filters.iter().flat_map(Expr::column_refs).map(|column| column.name.clone()));
        read
    }

    fn log_read(&self, read: &[String]) {
        let Some(guard) = &self.guard else { return };
        guard.log.add(&guard.access, |name| read.iter().any(|column| column == name));
    }

    /// The version to read. `None` for a derived table that was never published.
    async fn version(&self) -> Result<Option<VersionMap>> {
        let at = self.versions.of(&self.table).await.map_err(into_datafusion)?;
        Ok((self.table.kind != TableKind::Derived || at.single() != Some(Seq::ZERO)).then_some(at))
    }

    /// Logs a scan whose physical plan is reused, and returns the version to read. `None` if it must be planned again.
    pub(super) async fn read_again(&self, scan: &TableScan) -> Result<Option<VersionMap>> {
        if self.table.retypings() > 0 {
            return Ok(None);
        }
        self.log_read(&self.read_columns(scan.projected_schema.inner(), &scan.filters));
        self.version().await
    }

    /// The one that a plan scans, if it is one.
    pub(super) fn behind(source: &Arc<dyn TableSource>) -> Option<Self> {
        (source_as_provider(source).ok()?.as_ref() as &dyn Any).downcast_ref().cloned()
    }

    /// Its groups; `None` if tablets do not make such ones.
    pub(super) fn grouped(&self, grouping: Grouping) -> Option<Arc<dyn TableSource>> {
        // Tablets return their groups in any order.
        if self.is_sequential() {
            return None;
        }
        if self.restriction().is_some_and(|access| !access.is_pushed_down() || !grouping.columns().iter().all(|name| access.is_clear(name)))
        {
            return None;
        }
        let (schema, usage) = (grouping.schema(&self.schema).ok()?, Usage { any_order: true, ..self.usage });
        Some(provider_as_source(Arc::new(Self { schema, usage, grouping: Some(grouping), ..self.clone() })))
    }

    /// The same table for a scan with these estimates.
    pub(super) fn with_estimates(self, statistics: Statistics, sample: Option<Arc<TableSample>>) -> Arc<dyn TableSource> {
        provider_as_source(Arc::new(Self { estimated: Some(Arc::new(statistics)), sample, ..self }))
    }

    /// A text that two tables of one plan have in common only if equal scans of them return the same rows.
    pub(super) fn identity(&self) -> String {
        let Self {
            annotations: _,
            table,
            versions,
            schema: _,
            usage,
            grouping,
            tie_breakers: _,
            top_n,
            attributes,
            estimated: _,
            sample: _,
            guard,
        } = self;
        let read = (table.id, Arc::as_ptr(versions), guard.is_some());
        format!("{read:?} {usage:?} {grouping:?} {top_n:?} {attributes:?}")
    }

    pub(super) fn grouping(&self) -> Option<&Grouping> {
        self.grouping.as_ref()
    }

    pub(super) fn is_sequential(&self) -> bool {
        self.usage.in_sequence
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        self.versions.cluster()
    }

    /// The row counts and sizes of its tablets, fetched once a session. `None` if a tablet does not answer.
    pub(super) async fn status(&self) -> Option<TabletSizes> {
        // Statistics would let hidden rows shape the plan.
        if self.restriction().is_some() {
            return None;
        }
        self.versions.sizes(&self.table).await
    }

    /// About how many rows some of its tablets have; `None` where they do not say.
    pub(super) async fn count(&self, wanted: impl Fn(&Tablet) -> bool) -> Option<u64> {
        let all = self.status().await?;
        Some(all.iter().filter(|(tablet, _)| wanted(tablet)).map(|(_, status)| status.row_estimate).sum())
    }
}

impl TabletTable {
    #[boxed]
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = project_schema(&self.schema, projection)?;
        let read = self.read_columns(&schema, filters);
        self.log_read(&read);
        // A row policy can read any column.
        let is_read = |name: &str| self.restriction().is_some() || read.iter().any(|column| column == name);
        self.versions.await_columns(&self.table, is_read).await.map_err(into_datafusion)?;
        let pushed = self.pushed(filters.iter());
        let by_key = inferred_ranges(&self.cluster().catalog(), &self.table, &pushed);
        let index = if by_key.is_some() { None } else { IndexFilter::choose(&self.versions, &self.table, &pushed) };
        let ranges = by_key.into_iter().fold(pushed.ranges(&self.table).map_err(into_datafusion)?, intersection);
        let spec = ReadSpec { ranges, row_limit: limit.map_or(0, |n| n as u64), event_time: pushed.event_time(), ..ReadSpec::default() };
        let (predicates, grouping) = (pushed.predicates(), self.grouping.clone());
        let (columns, any_order) = (names_of(&schema), self.usage.any_order);
        let (top_n, attributes, aged_at) = (self.top_n.clone(), self.attributes.clone(), self.versions.aged_at);
        let wanted = TabletScan { columns, spec, predicates, any_order, grouping, top_n, attributes, aged_at, ..TabletScan::default() };
        match self.restriction().cloned() {
            Some(access) => self.policy_scan(access, wanted, index, schema, session.config().target_partitions()).await,
            None => self.tablet_scan(wanted, index, schema, session.config()).await,
        }
    }

    async fn policy_scan(
        &self,
        access: Arc<TableAccess>,
        wanted: TabletScan,
        index: Option<IndexFilter>,
        schema: SchemaRef,
        partitions: usize,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        access.check_enforceable().map_err(into_datafusion)?;
        let (cluster, table, at) = (self.cluster().clone(), self.table.clone(), self.version().await?);
        let index_columns = index.as_ref().and_then(|index| index.declared_columns(&table));
        let candidates = match index.zip(at.as_ref()) {
            Some((index, at)) => index.read(&self.versions, &table, at, &wanted.spec).await.0,
            None => None,
        };
        let scan = PolicyScan { cluster, table, access, wanted, at, schema, candidates, index_columns };
        Ok(Arc::new(PolicyScanExec::new(scan, partitions)?))
    }

    async fn tablet_scan(
        &self,
        mut wanted: TabletScan,
        index: Option<IndexFilter>,
        schema: SchemaRef,
        config: &SessionConfig,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut tablets = self.cluster().tablets_in(&self.table, &wanted.spec.ranges).map_err(into_datafusion)?;
        let at = if tablets.is_empty() { None } else { self.version().await? };
        let Some(at) = at else { return Ok(Arc::new(EmptyExec::new(schema))) };
        let mut rows = if self.usage.counted { self.count(|tablet| tablets.iter().any(|t| t.id == tablet.id)).await } else { None };
        let mut hints = ScanHints::estimated(self.estimated.clone(), self.sample.clone());
        if let Some(index) = index {
            let (candidates, outcome) = index.read(&self.versions, &self.table, &at, &wanted.spec).await;
            hints = hints.with_index(outcome);
            if let Some(ranges) = candidates {
                let met = self.cluster().tablets_in(&self.table, &ranges).map_err(into_datafusion)?;
                // A scan has at least one partition. Without ranges, it asks no tablet.
                tablets = if met.is_empty() { tablets[..1].to_vec() } else { met };
                (rows, wanted.spec.ranges) = (Some(ranges.len() as u64), ranges);
            }
        }
        if cuts_tablets(config)
            && wanted.spec.row_limit == 0
            && let Some(sizes) = self.status().await
        {
            tablets = cut_tablets(self.cluster(), config, &tablets, &sizes, &wanted.spec.ranges).await;
        }
        let scan = TabletScanExec::new(self.cluster().clone(), self.table.clone(), tablets, wanted, at, schema);
        let scan = if self.is_sequential() { scan.in_sequence() } else { scan };
        Ok(Arc::new(scan.of_rows(rows).with_hints(hints)))
    }
}

impl TableProvider for TabletTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.annotations.get(column)
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(self.pushed(filters.iter().copied()).support())
    }

    delegate_async!(scan = plan_scan);
}

fn names_of(schema: &SchemaRef) -> Vec<String> {
    schema.fields().iter().map(|f| f.name().clone()).collect()
}

/// The same table for a query that uses it so; `None` if that changes nothing.
pub(super) fn used(source: &Arc<dyn TableSource>, usage: Usage) -> Option<Arc<dyn TableSource>> {
    let table = TabletTable::behind(source).filter(|table| table.usage != usage)?;
    Some(provider_as_source(Arc::new(TabletTable { usage, ..table })))
}
