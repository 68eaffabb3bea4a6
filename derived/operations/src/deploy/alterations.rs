//! Alterations: the work on existing rows that follows a change of a table's columns. It fills new defaults, and checks constraints again.
//!
//! The change commits a record of that work, which is deleted when it is done. The work is idempotent. Its gateway renews the record,
//! and any gateway takes over one that is not renewed.

use super::column_changes::{check_rows, tightened, wait_for_tablets};
use boxed::boxed;
use bytes::Bytes;
use cluster_client::Cluster;
use common::conditional::{CellTest, CheckAndMutate, Predicate, ValueTest};
use common::ids::TableId;
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec};
use common::schema::{Column, ColumnConstraints, Generated, Table, TableSpec};
use common::time::Timing;
use common::value::Value;
use common::{Error, ErrorKind, Result};
use futures::TryStreamExt;
use protocol::catalog::ddl::table_prefix;
use protocol::catalog::{Catalog, Record, RecordWrite};
use protocol::rpc::master::{Command, TableAdminCommand, TableAlteration};
use protocol::rpc::tablet::Conditional;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The part of a record's key after the table's prefix.
const FOLDER: &str = "alteration/";
/// Conditional writes in flight.
const CONCURRENT_WRITES: usize = 1024;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// The same after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Constraints by the name of their column.
pub type Constraints = Vec<(String, ColumnConstraints)>;

/// The work of one change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Alteration {
    /// The table.
    pub table: TableId,
    id: u64,
    /// The new columns that have a default.
    filled: Constraints,
    checked: Constraints,
    /// What the checked columns get back if a row violates their constraints.
    before: BTreeMap<String, ColumnConstraints>,
    /// Why the last attempt has failed.
    pub error: Option<String>,
    /// Makes each renewal distinct, because a write of the present value always succeeds.
    nonce: u64,
}

impl Alteration {
    /// The work that gives `table` the spec `new`, with defaults for the `filled` columns. `None` if there is none.
    #[must_use]
    pub fn new(table: &Table, new: &TableSpec, filled: Constraints) -> Option<Self> {
        let checked: Constraints = tightened(&table.spec, new).into_iter().filter(|entry| !filled.contains(entry)).collect();
        let old = table.spec.with_column_changes(new);
        let before = checked.iter().map(|(name, _)| (name.clone(), old.constraints.get(name).cloned().unwrap_or_default())).collect();
        let has_work = !filled.is_empty() || !checked.is_empty();
        has_work.then(|| Self { table: table.id, id: rand::random(), filled, checked, before, error: None, nonce: 0 })
    }

    /// The work of a changed spec, which fills no column.
    #[must_use]
    pub fn of_spec(catalog: &Catalog, spec: &TableSpec) -> Option<Self> {
        Self::new(catalog.table(&spec.name)?, spec, Vec::new())
    }

    /// The unfinished alterations of the tables that are not dropped.
    #[must_use]
    pub fn unfinished(catalog: &Catalog) -> Vec<Self> {
        let records = catalog.records_under("table/").filter(|record| record.key.contains(FOLDER));
        records.filter_map(|record| record.parse::<Self>().ok()).filter(|work| catalog.table_by_id(work.table).is_some()).collect()
    }

    /// The constraints that existing rows may violate.
    #[must_use]
    pub fn checked(&self) -> &Constraints {
        &self.checked
    }

    /// The quoted names of its columns.
    #[must_use]
    pub fn columns(&self) -> String {
        Vec::from_iter(self.filled.iter().chain(&self.checked).map(|(name, _)| format!("\"{name}\""))).join(", ")
    }

    /// Lets tablets accept the defaults of the columns that a `CHECK` or `UNIQUE` of the changed `spec` concerns.
    pub fn permit_fill(&self, spec: &mut TableSpec) {
        for (name, _) in &self.filled {
            if spec.sql_constraints().any(|rule| rule.columns.contains(name)) {
                spec.constraints.entry(name.clone()).or_default().filling = Some(self.table);
            }
        }
    }

    /// The write to commit with the change.
    ///
    /// # Errors
    /// `Internal` if it cannot be encoded.
    pub fn record(&self) -> Result<RecordWrite> {
        RecordWrite::put(self.key(), self)
    }

    fn key(&self) -> String {
        format!("{}{FOLDER}{:016x}", table_prefix(self.table), self.id)
    }

    /// Does the work, after the change is committed.
    ///
    /// # Errors
    /// `InvalidArgument` if a row violates a new constraint, which is then taken back. After any other error, the work stays recorded.
    #[boxed]
    pub async fn finish(&self, cluster: &Arc<Cluster>) -> Result<()> {
        // With an outdated catalog, the work is left to a takeover.
        let is_recorded = cluster.catalog().record(&self.key()).is_some();
        let outcome = tokio::select! {
            outcome = self.fill_and_check(cluster) => outcome,
            never = self.keep_renewed(cluster) => match never {},
        };
        match outcome {
            Ok(violation) => {
                if is_recorded {
                    cluster.submit(Command::write_records(vec![RecordWrite::delete(self.key())])).await?;
                }
                violation.map_or(Ok(()), |e| Err(e.context("the new NOT NULL constraints and lengths are taken back")))
            }
            Err(e) => {
                Self { error: Some(e.message.clone()), ..self.clone() }.renew(cluster, &|_| true).await;
                Err(e.context(format!("the change of column {} is unfinished, and will be tried again", self.columns())))
            }
        }
    }

    async fn keep_renewed(&self, cluster: &Cluster) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            self.renew(cluster, &|_| true).await;
        }
    }

    /// Rewrites the record, if it exists and passes a test. Returns whether it has.
    async fn renew(&self, cluster: &Cluster, passes: &(dyn Fn(&Record) -> bool + Sync)) -> bool {
        let version = cluster.catalog().record(&self.key()).filter(|record| passes(record)).map(|record| record.version);
        let (Some(version), Ok(write)) = (version, Self { nonce: rand::random(), ..self.clone() }.record()) else { return false };
        cluster.submit(Command::write_records(vec![write.if_version(version)])).await.is_ok()
    }

    /// Returns the violation for which the constraints were taken back.
    async fn fill_and_check(&self, cluster: &Arc<Cluster>) -> Result<Option<Error>> {
        let Some(name) = cluster.catalog().table_by_id(self.table).map(|table| table.name.clone()) else { return Ok(None) };
        let table = wait_for_tablets(cluster, &name).await?;
        if table.id != self.table {
            return Err(Error::unavailable(format!("table '{name}' was renamed meanwhile")));
        }
        for (name, rule) in &self.filled {
            if let Some(column) = present_name(&table.spec, name).and_then(|name| table.column(&name)) {
                fill(cluster, &table, column, rule, &self.key()).await?;
            }
        }
        self.end_fill(cluster).await?;
        let checked: Constraints =
            self.checked.iter().filter_map(|(name, rule)| Some((present_name(&table.spec, name)?, rule.clone()))).collect();
        match check_rows(cluster, &table, &checked).await {
            Err(e) if e.kind == ErrorKind::InvalidArgument && e.reason.is_some() => self.take_back(cluster).await.map(|()| Some(e)),
            outcome => outcome.map(|()| None),
        }
    }

    /// Undoes [`Self::permit_fill`].
    async fn end_fill(&self, cluster: &Cluster) -> Result<()> {
        let is_filled = |spec: &TableSpec, name: &String| self.filled.iter().any(|(old, _)| present_name(spec, old).as_ref() == Some(name));
        let permitted = |table: &Table| -> Vec<String> {
            let marked = table.spec.constraints.iter().filter(|(name, rule)| rule.filling.is_some() && is_filled(&table.spec, name));
            marked.map(|(name, _)| name.clone()).collect()
        };
        let present = || cluster.catalog().table_by_id(self.table).filter(|table| !permitted(table).is_empty()).cloned();
        let Some(table) = present() else { return Ok(()) };
        let (names, mut spec) = (permitted(&table), table.spec.clone());
        spec.constraints.iter_mut().filter(|(name, _)| names.contains(name)).for_each(|(_, rule)| rule.filling = None);
        spec.constraints.retain(|_, rule| *rule != ColumnConstraints::default());
        let Err(error) = set_spec(cluster, &table, spec).await else { return Ok(()) };
        // Another gateway may have finished the same work.
        cluster.refresh_catalog().await;
        if present().is_some() { Err(error) } else { Ok(()) }
    }

    async fn take_back(&self, cluster: &Cluster) -> Result<()> {
        let Some(table) = cluster.catalog().table_by_id(self.table).cloned() else { return Ok(()) };
        let mut spec = table.spec.clone();
        for (name, old) in &self.before {
            if let Some(rule) = present_name(&table.spec, name).and_then(|name| spec.constraints.get_mut(&name)) {
                (rule.not_null, rule.max_length) = (old.not_null, old.max_length);
            }
        }
        spec.constraints.retain(|_, rule| *rule != ColumnConstraints::default());
        set_spec(cluster, &table, spec).await.map(drop)
    }
}

/// Finishes the alterations that their gateways have left. Runs until it is aborted.
pub async fn resume(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        for work in Alteration::unfinished(&cluster.catalog()) {
            let limit = cluster.clock().now().before(if work.error.is_some() { RETRY_DELAY } else { Timing::current().task_lease });
            if work.renew(&cluster, &|record| record.written_at < limit).await
                && let Err(e) = work.finish(&cluster).await
            {
                tracing::warn!(table = work.table.0, error = %e, "an interrupted change of columns has failed");
            }
        }
    }
}

/// `None` for a column that was dropped.
fn present_name(spec: &TableSpec, name: &str) -> Option<String> {
    let renamed = || spec.renamed_columns.iter().find(|(_, old)| *old == name).map(|(new, _)| new.clone());
    spec.type_of(name).map(|_| name.to_owned()).or_else(renamed)
}

/// Changes settings that no reader and no right depends on, unless the table has changed meanwhile.
///
/// # Errors
/// `FailedPrecondition` if it has; `Unavailable`.
pub async fn set_spec(cluster: &Cluster, table: &Table, spec: TableSpec) -> Result<Arc<Table>> {
    let alteration = TableAlteration { base: (table.id, table.schema_version), dropped_families: Vec::new(), spec, protected: None };
    cluster.submit(Command::TableAdmin { action: TableAdminCommand::Alter(Box::new(alteration)) }).await?;
    wait_for_tablets(cluster, &table.name).await
}

async fn fill(cluster: &Arc<Cluster>, table: &Arc<Table>, column: &Column, rule: &ColumnConstraints, key: &str) -> Result<()> {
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
            // Another gateway has finished, so a null may be a client's by now.
            if cluster.catalog().record(key).is_none() {
                return Ok(());
            }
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
