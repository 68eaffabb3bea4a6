//! The part of `ALTER TABLE` that concerns existing rows: checks new constraints, and fills new columns with their defaults.
//!
//! Rows are checked before the change, so that a failure changes nothing. They are checked again after it, for concurrent writes.

use crate::app::App;
use crate::gate;
use bytes::Bytes;
use cluster_client::Cluster;
use common::conditional::{CellTest, CheckAndMutate, Predicate, ValueTest};
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec};
use common::schema::{Column, ColumnConstraints, Generated, Table, TableSpec};
use common::value::Value;
use common::{Error, Result};
use futures::TryStreamExt;
use operations::deploy::column_changes::{check_rows, tightened, wait_for_tablets};
use protocol::catalog::Author;
use protocol::rpc::master::{Command, TableAdminCommand, TableAlteration};
use protocol::rpc::tablet::Conditional;
use std::sync::Arc;

/// Conditional writes in flight.
const CONCURRENT_WRITES: usize = 1024;

pub(super) struct Work {
    old: Arc<Table>,
    /// The new columns that have a default.
    filled: Vec<(String, ColumnConstraints)>,
    checked: Vec<(String, ColumnConstraints)>,
}

impl Work {
    /// Checks that the rows of `table` can get the spec `new`.
    pub async fn check(app: &App, table: &Arc<Table>, new: &TableSpec) -> Result<Self> {
        let is_filled = |(name, rule): &(String, ColumnConstraints)| {
            rule.has_default() && table.spec.type_of(name).is_none() && !new.renamed_columns.contains_key(name)
        };
        let filled: Vec<_> = new.constraints.clone().into_iter().filter(is_filled).collect();
        let checked: Vec<_> = tightened(&table.spec, new).into_iter().filter(|entry| !is_filled(entry)).collect();
        if let Some((name, _)) = filled.first() {
            gate::writable_table(&app.cluster, &table.name).await?;
            if new.append_only || new.read_only {
                return Err(Error::refused(format!("the rows of '{}' cannot change: add \"{name}\" without a default", table.name)));
            }
        }
        filled.iter().try_for_each(|(name, rule)| rule.check_length(name, rule.default.as_deref().unwrap_or_default().as_bytes()))?;
        check_rows(&app.cluster, table, &checked).await?;
        Ok(Self { old: table.clone(), filled, checked })
    }

    /// Runs after the change, in a task that a cancelled statement does not stop.
    pub async fn run(self, cluster: Arc<Cluster>, author: Author) -> Result<()> {
        let task = tokio::spawn(cluster_client::with_author(author, async move {
            let Err(e) = self.fill_and_check(&cluster).await else { return Ok(()) };
            let table = cluster.table(&self.old.name)?;
            let mut spec = table.spec.clone();
            for (name, _) in self.checked.iter().chain(&self.filled) {
                let old = self.old.spec.constraints.get(name).cloned().unwrap_or_default();
                spec.constraints.entry(name.clone()).and_modify(|rule| (rule.not_null, rule.max_length) = (old.not_null, old.max_length));
            }
            spec.constraints.retain(|_, rule| *rule != ColumnConstraints::default());
            set_spec(&cluster, &table, spec).await?;
            Err(e.context("NOT NULL and lengths are not set, and some rows may lack new defaults"))
        }));
        task.await.map_err(|e| Error::internal(format!("the update of existing rows failed: {e}")))?
    }

    async fn fill_and_check(&self, cluster: &Arc<Cluster>) -> Result<()> {
        let Some(table) = cluster.catalog().table_by_id(self.old.id).cloned() else { return Ok(()) };
        for (name, rule) in &self.filled {
            if let Some(column) = table.column(name) {
                fill(cluster, &table, column, rule).await?;
            }
        }
        check_rows(cluster, &table, &self.checked).await
    }
}

/// Changes settings that no reader and no right depends on, unless the table has changed meanwhile.
pub(super) async fn set_spec(cluster: &Cluster, table: &Table, spec: TableSpec) -> Result<Arc<Table>> {
    let alteration = TableAlteration { base: (table.id, table.schema_version), dropped_families: Vec::new(), spec, protected: None };
    cluster.submit(Command::TableAdmin { action: TableAdminCommand::Alter(Box::new(alteration)) }).await?;
    wait_for_tablets(cluster, &table.name).await
}

async fn fill(cluster: &Arc<Cluster>, table: &Arc<Table>, column: &Column, rule: &ColumnConstraints) -> Result<()> {
    let (now, version) = (cluster.clock().now(), cluster.snapshot(table).await?);
    let mut batches = cluster.read(table, ReadSpec::range(KeyRange::ALL), Some(version));
    while let Some(rows) = batches.try_next().await? {
        let is_serial = rule.generated == Some(Generated::Serial);
        let mut serials = if is_serial { cluster.next_serials(table, &column.name, rows.len()).await? } else { 0..0 };
        let mut writes = Vec::with_capacity(rows.len());
        for row in rows {
            if let Some(value) = rule.default_value(column.ty, now)?.or(serials.next().map(Value::Int64)) {
                writes.push(set_if_null(table, column, row.key, value));
            }
        }
        for batch in writes.chunks(CONCURRENT_WRITES) {
            cluster.write_each_conditionally(table, batch).await.into_iter().try_for_each(|result| result.map(drop))?;
        }
    }
    Ok(())
}

/// A row that was deleted or updated since the scan stays as it is.
fn set_if_null(table: &Table, column: &Column, key: Bytes, value: Value) -> Conditional {
    let has_value = Predicate::Cell(CellTest::newest(column.family, column.stored(), ValueTest::Any));
    let predicate = Predicate::All(vec![Predicate::Cell(CellTest::exists()), Predicate::Not(Box::new(has_value))]);
    let timestamp = table.key_schema().event_time(&key);
    let then = vec![Mutation::Set { family: column.family, qualifier: column.stored(), timestamp, value: value.to_cell() }];
    Conditional::Check(CheckAndMutate { key, predicate, then, otherwise: Vec::new() })
}
