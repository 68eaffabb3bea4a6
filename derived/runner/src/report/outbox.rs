//! Transactional outbox: run and change records wait in the catalog, and this module moves them into the system tables.
//!
//! - `changes` encodes rows of `system.changes`.
//! - `stages` encodes rows of `system.run_stages`.

mod changes;
mod stages;

use cluster_client::Cluster;
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::value::Value;
use common::version::RangeSet;
use common::{Error, Result};
use derived::artifact::RefreshStatus;
use protocol::catalog::{CHANGES_TABLE, Catalog, ChangeRecord, Cost, RUNS_TABLE, RunRecord, STAGES_TABLE};
use protocol::environment::{self, name_in, system_for};
use protocol::rpc::master::Command;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of run records, and of change records, that one drain moves.
const MAX_BATCH_ROWS: usize = 500;
/// The delay after a failed write of change records.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Writes the catalog's records of runs and changes, then clears them. A repetition writes the same rows again.
///
/// # Errors
/// `Unavailable` and the like: the records stay where they are.
pub async fn drain(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let mut logs: BTreeMap<String, Vec<Arc<RunRecord>>> = BTreeMap::new();
    for run in catalog.run_records.values().take(MAX_BATCH_ROWS) {
        logs.entry(system_for(&run.table, RUNS_TABLE)).or_default().push(run.clone());
    }
    for (log, runs) in logs {
        let environment = environment::of(&log);
        if catalog.table(&log).is_some() {
            // Who finds a run finds its stages.
            let stages: Vec<_> = runs.iter().flat_map(|run| stages::of(run)).collect();
            write(cluster, &name_in(environment, STAGES_TABLE), &stages, stages::row_of).await?;
            write(cluster, &log, &runs, |table, run| row_of(table, run, &catalog)).await?;
        } else if environment.is_empty() || catalog.definitions.values().any(|d| d.environment() == environment) {
            // The leader is about to create it. That of an environment which is no more has gone with all records.
            continue;
        }
        cluster.submit(Command::ClearRunRecords { runs: runs.iter().map(|r| r.run).collect() }).await?;
    }
    write_changes(cluster, &catalog.change_records).await
}

/// Moves change records into `system.changes` until it is dropped. A gateway without a runner runs this task.
pub async fn drain_changes(cluster: Arc<Cluster>) {
    loop {
        let catalog = cluster.catalog();
        if let Err(e) = write_changes(&cluster, &catalog.change_records).await {
            tracing::debug!(error = %e, "cannot drain change records; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        } else if cluster.catalog_after(catalog.version).await.version <= catalog.version {
            // The catalog watch has ended, so the wait returned at once.
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Writes the oldest of the pending records, and clears them from the catalog.
async fn write_changes(cluster: &Arc<Cluster>, pending: &[ChangeRecord]) -> Result<()> {
    let changed = &pending[..pending.len().min(MAX_BATCH_ROWS)];
    if let Some(newest) = changed.last() {
        write(cluster, CHANGES_TABLE, changed, changes::row_of).await?;
        cluster.submit(Command::ClearChangeRecords { upto: newest.change }).await?;
    }
    Ok(())
}

async fn write<T>(cluster: &Arc<Cluster>, table: &str, records: &[T], row_of: impl Fn(&Table, &T) -> Result<RowMutation>) -> Result<()> {
    let table = cluster.table(table)?;
    let rows = records.iter().map(|r| row_of(&table, r)).collect::<Result<Vec<_>>>()?;
    cluster.write_internal(&table, rows).await?.into_iter().try_for_each(|result| result.map(drop))
}

fn count(n: u64) -> Option<Value> {
    Some(Value::Int64(i64::try_from(n).unwrap_or(i64::MAX)))
}

fn text(s: &str) -> Option<Value> {
    Some(Value::String(s.to_owned()))
}

fn json(v: serde_json::Value) -> Option<Value> {
    Some(Value::Json(v.to_string()))
}

/// Processor time in ms.
#[allow(clippy::cast_precision_loss, reason = "2^53 µs are 285 years")]
fn cpu(cost: Cost) -> Option<Value> {
    Some(Value::Float64(cost.cpu_us as f64 / 1000.0))
}

/// A row that is kept for as long as its table keeps what was at `at`; columns that the table does not have are left out.
fn row<const N: usize>(table: &Table, key: &[Option<Value>], at: Micros, values: [(&str, Option<Value>); N]) -> Result<RowMutation> {
    let set = |(name, value): (&str, Option<Value>)| {
        let (column, value) = (table.column(name)?, value?);
        Some(Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: Some(at), value: value.to_cell() })
    };
    Ok(RowMutation { key: table.key_schema().encode(key)?, mutations: values.into_iter().filter_map(set).collect() })
}

/// A record as a row of `system.runs`.
fn row_of(table: &Table, record: &RunRecord, catalog: &Catalog) -> Result<RowMutation> {
    let run = i64::try_from(record.run.0).map_err(|_| Error::internal("the run number exceeds 2^63"))?;
    let key = [text(&record.table), Some(Value::Timestamp(record.started_at)), Some(Value::Int64(run))];
    let values = [
        ("status", text(&record.status)),
        ("reason", text(&record.reason)),
        ("path", text(&record.path)),
        ("execution", text(&record.execution).filter(|_| !record.execution.is_empty())),
        ("windows", json(windows_json(&record.windows))),
        ("version", count(record.version.0)),
        ("ended_at", Some(Value::Timestamp(record.ended_at))),
        ("duration_ms", Some(Value::Int64((record.ended_at.0 - record.started_at.0) / 1000))),
        ("rows_in", count(record.rows_in)),
        ("rows_out", count(record.rows_out)),
        ("rows_changed", count(record.rows_changed)),
        ("inputs", json(record.inputs.clone().into())),
        ("cut", record.cut.and_then(|cut| count(cut.id))),
        ("cut_time", record.cut.map(|cut| Value::Timestamp(cut.time))),
        ("mixed_with", json(record.mixed_with.clone().into())),
        ("waited_for", json(record.waited_for.clone().into())),
        ("fingerprint", text(&record.fingerprint)),
        ("runner", text(&record.runner)),
        ("error", record.error.as_deref().and_then(text)),
        ("failed_test", record.failed_test.as_deref().and_then(text)),
        ("estimated_rows", record.estimated_rows.and_then(count)),
        ("rebuild_rows", record.rebuild_rows.and_then(count)),
        ("state_rows_changed", count(record.state_rows_changed)),
        ("state_bytes", record.delta.as_ref().and_then(|delta| count(delta.state_bytes))),
        ("index_bytes", record.delta.as_ref().and_then(|delta| count(RefreshStatus::of(catalog, delta).index_bytes))),
        ("cpu_ms", cpu(record.cost())),
        ("bytes_read", count(record.cost().bytes_read)),
        ("object_requests", count(record.cost().object_requests)),
    ];
    row(table, &key, record.ended_at, values)
}

/// `[["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"], …]`; an open end is null.
#[must_use]
pub fn windows_json(windows: &RangeSet) -> serde_json::Value {
    let end = |t: Micros, open: Micros| if t == open { serde_json::Value::Null } else { t.to_rfc3339().into() };
    windows.ranges().iter().map(|&(s, e)| serde_json::Value::from(vec![end(s, Micros::MIN), end(e, Micros::MAX)])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{RunId, TableId};
    use common::schema::TableKind;
    use protocol::catalog::system_tables;

    #[test]
    fn a_record_becomes_a_row_with_every_column() {
        let table = Table::create(TableId(1), TableKind::System, system_tables().remove(0)).unwrap();
        let windows = RangeSet::of(Micros(0), Micros::MAX);
        let record = RunRecord {
            run: RunId(7),
            table: "a.b".into(),
            execution: "distributed: 3 tasks".into(),
            error: Some("x".into()),
            failed_test: Some("t".into()),
            estimated_rows: Some(1),
            rebuild_rows: Some(2),
            cut: Some(protocol::catalog::cuts::Cut { id: 1, time: Micros(1) }),
            delta: Some(protocol::catalog::DeltaState::default()),
            windows,
            ..RunRecord::default()
        };
        let row = row_of(&table, &record, &Catalog::default()).unwrap();
        assert_eq!(row.mutations.len(), table.columns.len());
        assert_eq!(row, row_of(&table, &record, &Catalog::default()).unwrap());
        assert_eq!(windows_json(&record.windows).to_string(), r#"[["1970-01-01T00:00:00Z",null]]"#);
    }
}
