//! Tables in memory that remember their previous version, and count the rows that lookups examine.

use crate::ClockMove;
use crate::error::Result;
use crate::inputs::{Access, AccessPaths, Inputs, Lookup, Path};
use crate::prepare::Stream;
use crate::probe::Probe;
use crate::rows::{Encoded, pick, take_rows};
use crate::spans::Spans;
use crate::weighted::Weighted;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{concat_batches, filter_record_batch};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider, MemorySchemaProvider, SchemaProvider, Session, TableProvider};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::config::Dialect;
use datafusion::common::{DFSchema, Result as Answer};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::{ExecutionPlan, collect};
use datafusion::prelude::SessionConfig;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A table that applies filters itself, as tablets do. Each scan gives its rows in another order.
#[derive(Debug)]
struct Table {
    key: Vec<String>,
    old: Mutex<RecordBatch>,
    new: Mutex<RecordBatch>,
    scans: AtomicU64,
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        self.new.lock().schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Answer<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match filter {
            Expr::BinaryExpr(_) => TableProviderFilterPushDown::Exact,
            _ => TableProviderFilterPushDown::Inexact,
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _: Option<usize>,
    ) -> Answer<Arc<dyn ExecutionPlan>> {
        let rows = filtered(session, self.new.lock().clone(), filters)?;
        let mut order: Vec<u32> = (0..).take(rows.num_rows()).collect();
        order.shuffle(&mut StdRng::seed_from_u64(self.scans.fetch_add(1, Relaxed)));
        let (first, second) = order.split_at(order.len() / 2);
        let partitions = [first, second].map(|part| vec![take_rows(&rows, part).unwrap()]);
        Ok(MemorySourceConfig::try_new_exec(&partitions, rows.schema(), projection.cloned())?)
    }
}

fn filtered(session: &dyn Session, mut rows: RecordBatch, filters: &[Expr]) -> Answer<RecordBatch> {
    for filter in filters {
        let filter = session.create_physical_expr(filter.clone(), &DFSchema::try_from(rows.schema())?)?;
        let passes = filter.evaluate(&rows)?.into_array(rows.num_rows())?;
        rows = filter_record_batch(&rows, as_boolean_array(&passes)?)?;
    }
    Ok(rows)
}

/// The tables of the dataset `d`.
pub(super) struct Database {
    pub session: SessionState,
    pub clock: ClockMove,
    dataset: Arc<MemorySchemaProvider>,
    tables: BTreeMap<String, Arc<Table>>,
    /// Tables with the columns of an index.
    pub indexes: BTreeSet<(String, Vec<String>)>,
    pub streams: Vec<Stream>,
    /// The number of distinct values of some columns of a table, as it was when first asked for.
    statistics: Mutex<BTreeMap<(String, Vec<String>), usize>>,
    examined: AtomicU64,
}

impl Database {
    pub fn new() -> Self {
        let mut config = SessionConfig::new().with_target_partitions(2);
        config.options_mut().sql_parser.dialect = Dialect::PostgreSQL;
        config.options_mut().sql_parser.map_string_types_to_utf8view = false;
        let builder = sql_dialect::parse::with_rules(SessionStateBuilder::new().with_config(config).with_default_features());
        let (mut session, dataset) = (sql_dialect::install(builder).build(), Arc::new(MemorySchemaProvider::new()));
        let catalog = MemoryCatalogProvider::new();
        catalog.register_schema("d", dataset.clone()).unwrap();
        session.catalog_list().register_catalog(session.config_options().catalog.default_catalog.clone(), Arc::new(catalog));
        session.mark_start_execution();
        let (clock, tables, indexes, streams, statistics, examined) = Default::default();
        Self { session, clock, dataset, tables, indexes, streams, statistics, examined }
    }

    /// Adds the table `d.name`. The columns of its key are not nullable.
    pub fn add(&mut self, name: &str, key: &[&str], rows: RecordBatch) {
        let fields =
            rows.schema_ref().fields().iter().map(|field| field.as_ref().clone().with_nullable(!key.contains(&field.name().as_str())));
        let rows = RecordBatch::try_new(Arc::new(Schema::new(fields.collect::<Vec<_>>())), rows.columns().to_vec()).unwrap();
        let key = key.iter().map(|column| (*column).to_owned()).collect();
        let table = Arc::new(Table { key, old: Mutex::new(rows.clone()), new: Mutex::new(rows), scans: AtomicU64::new(0) });
        self.dataset.register_table(name.to_owned(), table.clone()).unwrap();
        self.tables.insert(format!("d.{name}"), table);
    }

    pub async fn create(&mut self, name: &str, key: &[&str], sql: &str) {
        let rows = self.query(sql).await;
        self.add(name, key, rows);
    }

    /// Gives `d.name` an event time, or without one a retention.
    pub fn mark_stream(&mut self, name: &str, time_column: Option<&str>) {
        let table = format!("d.{name}");
        self.streams.push(Stream { key: self.tables[&table].key.clone(), table, time_column: time_column.map(str::to_owned) });
    }

    /// Replaces the rows of the new version.
    pub fn set(&self, name: &str, rows: &RecordBatch) {
        let table = &self.tables[&format!("d.{name}")];
        let rows = crate::rows::batch_of(&table.schema(), rows.columns().to_vec(), rows.num_rows()).unwrap();
        *table.new.lock() = rows;
    }

    /// As `UPDATE d.name SET column = value, … WHERE condition`.
    pub async fn update(&self, name: &str, values: &[(&str, &str)], condition: &str) {
        let schema = self.tables[&format!("d.{name}")].schema();
        let value = |column: &String| match values.iter().find(|(name, _)| *name == column.as_str()) {
            Some((_, value)) => format!("case when {condition} then {value} else {column} end as {column}"),
            None => column.clone(),
        };
        let columns: Vec<String> = schema.fields().iter().map(|field| value(field.name())).collect();
        self.set(name, &self.query(&format!("select {} from d.{name}", columns.join(", "))).await);
    }

    /// Makes the new version the old one.
    pub fn commit(&self) {
        for table in self.tables.values() {
            *table.old.lock() = table.new.lock().clone();
        }
    }

    /// The rows that lookups have examined since the last call.
    pub fn take_examined(&self) -> u64 {
        self.examined.swap(0, Relaxed)
    }

    /// `$run_time` stays an input.
    pub async fn optimized(&self, sql: &str) -> LogicalPlan {
        let clocked = sql.contains("$run_time").then(|| crate::with_clock(sql, &self.session));
        let (sql, session) = clocked.as_ref().map_or((sql, &self.session), |(sql, session)| (sql, session));
        let statement = sql_dialect::parse::parse(session, sql).unwrap_or_else(|e| panic!("{sql}: {e}"));
        let planned = sql_dialect::resolve::plan(session, statement, &[]).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        session.optimize(&planned.plan).unwrap_or_else(|e| panic!("{sql}: {e}"))
    }

    pub async fn run(&self, optimized: &LogicalPlan) -> Answer<Vec<RecordBatch>> {
        collect(self.session.query_planner().create_physical_plan(optimized, &self.session).await?, self.session.task_ctx()).await
    }

    async fn query(&self, sql: &str) -> RecordBatch {
        let batches = self.run(&self.optimized(sql).await).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        concat_batches(batches[0].schema_ref(), &batches).unwrap()
    }

    /// The best path for some columns, and those of them that it uses.
    fn path(&self, table: &str, columns: &[String]) -> (Path, Vec<String>) {
        let prefix: Vec<String> = self.tables[table].key.iter().take_while(|part| columns.contains(part)).cloned().collect();
        let mut indexes = self.indexes.iter().filter(|(name, parts)| name == table && parts.iter().all(|part| columns.contains(part)));
        match indexes.next_back() {
            _ if !prefix.is_empty() => (Path::Key, prefix),
            Some((_, parts)) => (Path::Index, parts.clone()),
            None => (Path::Scan, Vec::new()),
        }
    }
}

fn positions(rows: &RecordBatch, columns: &[String]) -> Vec<usize> {
    columns.iter().map(|column| rows.schema_ref().index_of(column).unwrap()).collect()
}

impl AccessPaths for Database {
    fn access(&self, table: &str, columns: &[String]) -> Access {
        let (rows, (path, used)) = (self.tables[table].new.lock().clone(), self.path(table, columns));
        let used = if path == Path::Scan { columns.to_vec() } else { used };
        let count = || Encoded::new(&pick(&rows, &positions(&rows, &used)), rows.num_rows()).unwrap().groups().len();
        let distinct =
            if used.is_empty() { 1 } else { *self.statistics.lock().entry((table.to_owned(), used.clone())).or_insert_with(count) };
        Access { path, rows_per_key: rows.num_rows() as f64 / distinct.max(1) as f64, table_rows: rows.num_rows() as u64 }
    }

    fn is_ordered(&self, table: &str, columns: &[String], column: &str) -> bool {
        self.tables[table].key.iter().find(|part| !columns.contains(part)).is_some_and(|next| next == column)
    }
}

impl Inputs for Database {
    fn clock(&self) -> ClockMove {
        self.clock
    }

    fn changes<'a>(&'a self, table: &'a str, columns: &'a [String]) -> BoxFuture<'a, Result<Weighted>> {
        Box::pin(async move {
            let table = &self.tables[table];
            let (old, new) = (table.old.lock().clone(), table.new.lock().clone());
            if old == new {
                return Ok(Weighted::empty(Arc::new(Schema::empty())));
            }
            let changes = Weighted::uniform(new, 1).minus(&Weighted::uniform(old, 1))?;
            Weighted::new(changes.batch().project(&positions(changes.batch(), columns))?, changes.weights().to_vec())
        })
    }

    /// It returns all rows that its access path finds, which can be more than were asked for.
    fn lookup<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Option<Vec<RecordBatch>>>> {
        Box::pin(async move {
            let (rows, (_, used)) = (self.tables[lookup.table].new.lock().clone(), self.path(lookup.table, lookup.columns));
            let key = |column: &String| lookup.keys[lookup.columns.iter().position(|asked| asked == column).unwrap()].clone();
            let (keys, count): (Vec<_>, _) = (used.iter().map(key).collect(), lookup.keys.first().map_or(1, |keys| keys.len()));
            let (columns, all) = (positions(&rows, &used), Weighted::uniform(rows.clone(), 1));
            let found = match lookup.ranges {
                Some((name, ranges)) => {
                    Spans { columns, keys, column: rows.schema().index_of(name)?, ranges: ranges.to_vec() }.partition(&all, true)?
                }
                None => Probe::new(columns, &keys, count)?.select(&all)?,
            };
            if found.len() as u64 > lookup.max_rows {
                return Ok(None);
            }
            self.examined.fetch_add(found.len() as u64, Relaxed);
            let found = found.batch().project(&positions(found.batch(), lookup.output))?;
            Ok(Some(vec![filtered(&self.session, found, lookup.filters)?]))
        })
    }
}
