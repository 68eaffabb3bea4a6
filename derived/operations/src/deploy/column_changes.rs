//! Checks of a raw table's new spec that need more than its old one: the stored rows, and the access policy.

use access_policy::{Condition, Object, Privileges};
use arrow::array::{Array, RecordBatch};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{ColumnConstraints, RowKeys, Table, TableSpec};
use common::value::{Value, ValueType, value_at};
use common::{Error, Reason, Result};
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use protocol::environment::PRODUCTION;
use query::authorization::stored_policy;
use std::sync::Arc;
use std::time::Duration;

/// How long tablets may take to learn of a new schema, and how often they are asked.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(30);
const SCHEMA_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Refuses the drop or rename of a column that the access policy names, because the rule would then apply to other values.
///
/// # Errors
/// `FailedPrecondition`.
pub fn check_policy(catalog: &Catalog, spec: &TableSpec) -> Result<()> {
    let Some(table) = catalog.table(&spec.name) else { return Ok(()) };
    let changes = table.spec.column_changes(spec);
    if changes.is_empty() {
        return Ok(());
    }
    let Some(stored) = stored_policy(catalog)?.map(Arc::new) else { return Ok(()) };
    let applies = |name: &String| *name == table.name || table.origins.contains(name);
    let declared = stored.policy.row_policies.iter().filter(|(name, _)| applies(name)).flat_map(|(_, rules)| rules.values());
    let kept = stored.kept.origins.iter().filter(|(name, _)| applies(name)).map(|(_, rules)| rules);
    let kept = kept.chain(stored.kept.tables.get(&table.id).and_then(|kept| kept.rows.as_ref())).flat_map(|rules| rules.values());
    let conditions: Vec<&Condition> = declared.map(|rule| &rule.condition).chain(kept).collect();
    let object = Object { environment: PRODUCTION, table: &table.name };
    let roles = stored.policy.roles.keys().map(|role| Privileges::of_role(Some(role), stored.clone()));
    let granted: Vec<String> = roles.filter_map(|role| role.columns(object)).flatten().collect();
    for name in changes.into_iter().flat_map(|(old, new)| new.into_iter().chain([old])) {
        let is_tested =
            conditions.iter().any(|condition| condition.renamed(&|column| (column != name).then(|| column.to_owned())).is_none());
        if is_tested || granted.iter().any(|column| column == name) {
            let message = format!(
                "a row policy or column grant of '{}' names the column '{name}': change the access files first, or in the same apply",
                table.name
            );
            return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
        }
    }
    Ok(())
}

/// The constraints of `new` that rows written under `old` may violate, by the new names of their columns.
#[must_use]
pub fn tightened(old: &TableSpec, new: &TableSpec) -> Vec<(String, ColumnConstraints)> {
    let old = old.with_column_changes(new);
    let is_tighter = |(name, is): &(String, ColumnConstraints)| {
        let was = old.constraints.get(name).cloned().unwrap_or_default();
        let is_shorter = is.max_length.unwrap_or(u32::MAX) < was.max_length.unwrap_or(u32::MAX);
        (is.not_null && !was.not_null) || (is_shorter && old.type_of(name).is_some())
    };
    new.constraints.clone().into_iter().filter(is_tighter).collect()
}

/// Checks the rows of a table against the constraints that `spec` adds.
///
/// # Errors
/// As [`check_rows`].
pub async fn check_spec(cluster: &Arc<Cluster>, spec: &TableSpec) -> Result<()> {
    let Some(table) = cluster.catalog().table(&spec.name).cloned() else { return Ok(()) };
    let mut constraints = tightened(&table.spec, spec);
    for (name, _) in &mut constraints {
        if let Some(old) = spec.renamed_columns.get(name).filter(|_| table.spec.type_of(name).is_none()) {
            name.clone_from(old);
        }
    }
    check_rows(cluster, &table, &constraints).await
}

/// Checks all rows against some constraints. A column that the table lacks is null.
///
/// # Errors
/// `InvalidArgument` with PostgreSQL's reason.
pub async fn check_rows(cluster: &Arc<Cluster>, table: &Arc<Table>, constraints: &[(String, ColumnConstraints)]) -> Result<()> {
    if constraints.is_empty() {
        return Ok(());
    }
    let mut columns = RowKeys::columns(table);
    columns.extend(constraints.iter().map(|(name, _)| name.clone()).filter(|name| table.column(name).is_some()));
    let mut batches = cluster.scan(table, columns, ReadSpec::range(KeyRange::ALL), None);
    while let Some(batch) = batches.try_next().await? {
        constraints.iter().try_for_each(|(name, rule)| check_column(table, &batch, name, rule))?;
    }
    Ok(())
}

fn check_column(table: &Table, batch: &RecordBatch, name: &str, rule: &ColumnConstraints) -> Result<()> {
    let array = batch.column_by_name(name);
    if rule.not_null && array.map_or(batch.num_rows(), |array| array.null_count()) > 0 {
        return Err(Reason::NotNullViolation.error(format!("column \"{name}\" of relation \"{}\" contains null values", table.name)));
    }
    let Some(array) = array.filter(|_| rule.max_length.is_some()) else { return Ok(()) };
    (0..array.len()).try_for_each(|row| match value_at(ValueType::String, array.as_ref(), row)? {
        Some(Value::String(text)) => rule.check_length(name, text.as_bytes()),
        _ => Ok(()),
    })
}

/// Waits until all tablets of a table enforce its present schema, and scan by its column names.
///
/// # Errors
/// `Unavailable`.
pub async fn wait_for_tablets(cluster: &Cluster, name: &str) -> Result<Arc<Table>> {
    let (table, deadline) = (cluster.table(name)?, tokio::time::Instant::now() + SCHEMA_TIMEOUT);
    let mut delay = Duration::from_millis(1);
    while tokio::time::Instant::now() < deadline {
        let tablets = cluster.status(&table).await.map_err(|e| e.context(format!("table '{name}' is changed, but does not answer")))?;
        if tablets.iter().all(|(_, status)| status.schema_version >= Some(table.schema_version.0)) {
            return Ok(table);
        }
        tokio::time::sleep(delay).await;
        delay = SCHEMA_POLL_INTERVAL.min(delay * 2);
    }
    Err(Error::unavailable(format!("table '{name}' is changed, but not all of its tablets have the new schema yet")))
}
