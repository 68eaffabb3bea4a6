//! Virtual system tables: their rows are not stored, but computed from the catalog, the run log or tablets when a query reads them.
//!
//! The modules are:
//!
//! - `tables` computes `system.tables`.
//! - `table_states` computes `system.table_states`.
//! - `columns` computes `system.columns`.
//! - `connectors` computes `system.connectors`.
//! - `indexes` computes `system.indexes`.
//! - `lineage` computes `system.lineage`.
//! - `constraints` computes `system.tests`.
//! - `statistics` computes `system.statistics`.
//! - `visibility` hides the tables and columns that the caller may not see.

mod columns;
mod connectors;
mod constraints;
mod indexes;
mod lineage;
mod statistics;
mod table_states;
mod tables;
mod visibility;

use super::authorization::{Caller, ReadLog};
use super::error::into_datafusion;
use boxed::boxed;
use cluster_client::Cluster;
use common::time::Micros;
use common::{Error, Result};
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::Result as Answer;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, TableProviderFilterPushDown, TableType, col, lit};
use datafusion::physical_plan::ExecutionPlan;
use derived::Artifact;
use protocol::catalog::{CHANGES_TABLE, Catalog, Definition};
use protocol::environment;
use std::sync::Arc;

/// In the system dataset of an environment: its part of production's table of this name.
pub(super) const CHANGES: &str = "changes";
/// Their names, in the datasets of those that runs write.
pub(super) const NAMES: [&str; 8] = ["tables", "table_states", "columns", "connectors", "indexes", "lineage", "statistics", "tests"];

/// One virtual system table.
#[derive(Debug)]
pub(super) struct VirtualTable {
    name: &'static str,
    /// Whose tables it tells of; `""`: of all.
    environment: String,
    schema: SchemaRef,
    cluster: Arc<Cluster>,
    caller: Caller,
    log: ReadLog,
}

impl VirtualTable {
    /// The one of this name, if it is one.
    pub(super) fn named(name: &str, environment: &str, cluster: &Arc<Cluster>, caller: &Caller, log: &ReadLog) -> Result<Option<Self>> {
        let Some(name) = NAMES.into_iter().find(|n| *n == name) else { return Ok(None) };
        let nothing = match name {
            "tables" => tables::batch(&[]),
            "table_states" => table_states::batch(&[]),
            "columns" => columns::batch(&[]),
            "connectors" => connectors::batch(&[]),
            "indexes" => indexes::batch(&[]),
            "lineage" => lineage::batch(&[]),
            "statistics" => statistics::batch(&[]),
            _ => constraints::batch(&[]),
        };
        Ok(Some(Self {
            name,
            environment: environment.to_owned(),
            schema: nothing?.schema(),
            cluster: cluster.clone(),
            caller: caller.clone(),
            log: log.clone(),
        }))
    }

    async fn rows(&self, filters: &[Expr]) -> Result<RecordBatch> {
        let all = self.all_rows(filters).await?;
        let is_own = |name: Option<&str>| Some(self.environment.is_empty() || name.map(environment::of) == Some(&self.environment));
        // Each begins with the name of a table.
        let own: BooleanArray = all.column(0).as_string::<i32>().iter().map(is_own).collect();
        filter_record_batch(&all, &own).map_err(|e| Error::internal(format!("cannot build a system table: {e}")))
    }

    async fn all_rows(&self, filters: &[Expr]) -> Result<RecordBatch> {
        let (caller, catalog) = (&self.caller, self.caller.catalog().unwrap_or_else(|| self.cluster.catalog()));
        let inspectable = || visibility::visible_catalog(caller, catalog.clone(), |name| caller.require_inspect(name).is_ok());
        match self.name {
            "tables" => tables::batch(&tables::rows(&inspectable())),
            "table_states" => table_states::batch(&table_states::rows(&catalog, caller)),
            "columns" => columns::batch(&columns::rows(&visibility::visible_catalog(caller, catalog.clone(), |_| true))),
            "connectors" => connectors::batch(&connectors::rows(&catalog, caller, self.cluster.clock().now())),
            "indexes" => indexes::batch(&indexes::rows(&self.cluster, &catalog, caller).await),
            "lineage" => lineage::batch(&lineage::rows(&catalog, caller)),
            "statistics" => {
                let mut tables: Vec<_> =
                    catalog.tables.by_name().filter(|table| caller.require_unrestricted(&table.name).is_ok()).cloned().collect();
                tables.retain(|table| self.environment.is_empty() || environment::of(&table.name) == self.environment);
                tables.retain(|table| statistics::is_wanted(table, filters));
                // Minimum and maximum are stored values.
                tables.iter().filter_map(|table| caller.read(table).ok().flatten()).for_each(|access| self.log.add(&access, |_| true));
                statistics::batch(&statistics::rows(&self.cluster, tables).await?)
            }
            _ => constraints::batch(&constraints::rows(&self.cluster, &inspectable()).await?),
        }
    }
}

impl VirtualTable {
    #[boxed]
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Answer<Arc<dyn ExecutionPlan>> {
        let rows = self.rows(filters).await.map_err(into_datafusion)?;
        MemTable::try_new(self.schema.clone(), vec![vec![rows]])?.scan(session, projection, filters, limit).await
    }
}

impl TableProvider for VirtualTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Answer<Vec<TableProviderFilterPushDown>> {
        // Filters on the table name spare `statistics` the samples of other tables.
        let support =
            if self.name == "statistics" { TableProviderFilterPushDown::Inexact } else { TableProviderFilterPushDown::Unsupported };
        Ok(vec![support; filters.len()])
    }

    delegate_async!(scan = plan_scan);
}

/// Those of all changes that were made in an environment.
pub(super) fn changes_in(environment: &str, all: Arc<dyn TableProvider>) -> Answer<ViewTable> {
    let all = LogicalPlanBuilder::scan(CHANGES_TABLE, provider_as_source(all), None)?;
    Ok(ViewTable::new(all.filter(col("environment").eq(lit(environment)))?.build()?, None))
}

/// A definition with what its compiler made of it, and the name of its table; those that do not decode are left out.
fn definitions(catalog: &Catalog) -> impl Iterator<Item = (&Definition, Artifact)> {
    catalog.definitions.values().filter_map(|d| Some((d.as_ref(), Artifact::from_document(&d.document).ok()?)))
}

/// The table that a definition reads by this name.
fn meant(catalog: &Catalog, definition: &Definition, input: &str) -> String {
    catalog.resolve(environment::of(&definition.name), input).map_or_else(|| input.to_owned(), |table| table.name.clone())
}

/// Builds a batch from named, nullable columns.
fn record_batch<const N: usize>(columns: [(&'static str, ArrayRef); N]) -> Result<RecordBatch> {
    let columns = columns.into_iter().map(|(name, values)| (name, values, true));
    RecordBatch::try_from_iter_with_nullable(columns).map_err(|e| Error::internal(format!("cannot build a system table: {e}")))
}

fn texts<R>(rows: &[R], of: impl Fn(&R) -> Option<String>) -> ArrayRef {
    Arc::new(rows.iter().map(of).collect::<StringArray>())
}

fn numbers<R>(rows: &[R], of: impl Fn(&R) -> Option<u64>) -> ArrayRef {
    Arc::new(rows.iter().map(|r| of(r).and_then(|n| i64::try_from(n).ok())).collect::<Int64Array>())
}

fn times<R>(rows: &[R], of: impl Fn(&R) -> Option<Micros>) -> ArrayRef {
    Arc::new(rows.iter().map(|r| of(r).map(|at| at.0)).collect::<TimestampMicrosecondArray>())
}

fn flags<R>(rows: &[R], of: impl Fn(&R) -> Option<bool>) -> ArrayRef {
    Arc::new(rows.iter().map(of).collect::<BooleanArray>())
}

/// A list as JSON; nothing for an empty one.
fn list(words: &[String]) -> Option<String> {
    (!words.is_empty()).then(|| serde_json::Value::from(words.to_vec()).to_string())
}
