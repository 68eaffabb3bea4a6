//! The route of the audit log. It merges the rows of `system.changes` with the records that still wait in the catalog.
//!
//! Masters serve this route too, so it reads rows and runs no SQL.

use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::value::Value;
use common::{Error, Result};
use futures::TryStreamExt;
use protocol::catalog::{CHANGES_TABLE, ChangeRecord};
use protocol::environment;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The number of changes in a page without `limit`.
const DEFAULT_LIMIT: usize = 100;
/// The largest `limit`.
const MAX_LIMIT: usize = 1000;
/// The rows that one request reads at most.
const MAX_SCANNED_ROWS: usize = 10_000;
/// The bytes of rows after which a request stops reading.
const MAX_SCANNED_BYTES: usize = 16 << 20;
/// How long a request waits for the rows.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(DEFAULT_LIMIT <= MAX_LIMIT && MAX_LIMIT < MAX_SCANNED_ROWS);

/// One change to tables, definitions or the cluster.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct ChangeEntry {
    /// The change number: the catalog version that the change made.
    change: u64,
    /// The time of the change, in RFC 3339.
    at: String,
    /// The kind of change, such as `apply`, `drop` or `split`.
    kind: String,
    /// The environment. Empty for production.
    environment: String,
    /// The affected tables, under their names in production.
    tables: Vec<String>,
    /// The time ranges of a backfill or invalidation, as pairs of times. An open end is null.
    #[schema(value_type = Vec<Vec<String>>)]
    windows: Vec<serde_json::Value>,
    /// What an administrative change did, such as `split tablet 7`.
    detail: Option<String>,
    /// The author, from the header `stele-user`.
    who: Option<String>,
    /// The reason, from the header `stele-message`.
    why: Option<String>,
    /// The version of the applied files, from the header `stele-commit`.
    commit: Option<String>,
}

/// A page of changes.
#[derive(Debug, Serialize, ToSchema)]
pub struct ChangePage {
    /// The changes, newest first.
    changes: Vec<ChangeEntry>,
    /// The `after` of the next page. Null on the last page. A page can be short or empty and still have a next one.
    next: Option<String>,
}

/// The filters of a request.
#[derive(Clone, Copy, Default)]
struct Filter<'a> {
    table: Option<&'a str>,
    kind: Option<&'a str>,
    who: Option<&'a str>,
}

/// The matching changes of a key range, by row key. That order is newest first.
#[derive(Default)]
struct Scan {
    found: BTreeMap<Bytes, ChangeEntry>,
    /// The last key that was read, if the scan stopped before the end of the table.
    stopped_at: Option<Bytes>,
}

/// List changes to tables, definitions and the cluster, newest first.
///
/// The list has the rows of `system.changes`, and the changes that are not written there yet. One request examines at most 10,000
/// rows, so follow `next` until it is null to find all matches of a filter.
#[utoipa::path(get, path = "/v1/changes", tag = "admin",
    params(("table" = Option<String>, Query, description = "filter by table name; the table may have been dropped"),
        ("kind" = Option<String>, Query, description = "filter by kind, such as `apply` or `split`"),
        ("who" = Option<String>, Query, description = "filter by author"),
        ("limit" = Option<usize>, Query, description = "maximum number of changes; default 100, up to 1,000"),
        ("after" = Option<String>, Query, description = "the `next` of the previous page")),
    responses((status = 200, body = ChangePage), (status = 400, body = Problem),
        (status = 503, body = Problem, description = "`system.changes` cannot be read")))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<ChangePage>, ApiError> {
    params.only(&["table", "kind", "who", "limit", "after"])?;
    let limit = limit(params.get("limit"))?;
    let filter = Filter { table: params.get("table"), kind: params.get("kind"), who: params.get("who") };
    // A record leaves the catalog only after its row is written. Reading the catalog first therefore misses no change.
    let catalog = app.cluster.catalog();
    let table = app.cluster.table(CHANGES_TABLE).map_err(|e| unreadable(&e.message))?;
    let range = range_after(&table, params.get("after"))?;
    let scan = tokio::time::timeout(READ_TIMEOUT, scan(&app.cluster, &table, &range, filter, limit)).await;
    let late = |_| unreadable(&format!("no tablet server has answered within {} s; check the servers", READ_TIMEOUT.as_secs()));
    let mut scan = scan.map_err(late)?.map_err(|e| unreadable(&e.message))?;
    scan.add_pending(&table, &catalog.change_records, &range, filter)?;
    Ok(axum::Json(scan.into_page(limit)))
}

fn unreadable(cause: &str) -> Error {
    Error::unavailable(format!("cannot read {CHANGES_TABLE}: {cause}"))
}

fn limit(text: Option<&str>) -> Result<usize> {
    let Some(text) = text else { return Ok(DEFAULT_LIMIT) };
    let limit = text.parse::<usize>().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit));
    limit.ok_or_else(|| Error::invalid(format!("limit: '{text}' is not a number from 1 to {MAX_LIMIT}")))
}

/// The keys after a page token, which is a row key in hexadecimal.
fn range_after(table: &Table, token: Option<&str>) -> Result<KeyRange> {
    let Some(token) = token else { return Ok(KeyRange::ALL) };
    let key = hex::decode(token).ok().filter(|key| table.key_schema().decode(key).is_ok());
    let mut start = key.ok_or_else(|| Error::invalid(format!("after: '{token}' is not a page token: use the `next` of a response")))?;
    start.push(0);
    Ok(KeyRange::new(start, None))
}

/// Reads rows until more than `limit` of them match, or a bound is reached.
async fn scan(cluster: &Arc<Cluster>, table: &Arc<Table>, range: &KeyRange, filter: Filter<'_>, limit: usize) -> Result<Scan> {
    let max_rows = if filter.is_empty() { limit + 1 } else { MAX_SCANNED_ROWS };
    let mut batches = cluster.read(table, ReadSpec { row_limit: max_rows as u64, ..ReadSpec::range(range.clone()) }, None);
    let (mut scan, mut rows, mut bytes) = (Scan::default(), 0, 0);
    while let Some(batch) = batches.try_next().await? {
        for row in batch {
            (rows, bytes) = (rows + 1, bytes + row.bytes());
            let entry = ChangeEntry::of_row(table, &row)?;
            if filter.matches(&entry) {
                scan.found.insert(row.key.clone(), entry);
            }
            if scan.found.len() > limit || rows >= max_rows || bytes >= MAX_SCANNED_BYTES {
                scan.stopped_at = Some(row.key);
                return Ok(scan);
            }
        }
    }
    Ok(scan)
}

impl Filter<'_> {
    fn is_empty(&self) -> bool {
        self.table.is_none() && self.kind.is_none() && self.who.is_none()
    }

    fn matches(&self, entry: &ChangeEntry) -> bool {
        self.table.is_none_or(|table| entry.affects(table))
            && self.kind.is_none_or(|kind| entry.kind == kind)
            && self.who.is_none_or(|who| entry.who.as_deref().unwrap_or_default() == who)
    }
}

impl Scan {
    /// Adds the records that lie in the scanned part of `range`. A record that is already a row replaces that row.
    fn add_pending(&mut self, table: &Table, records: &[ChangeRecord], range: &KeyRange, filter: Filter<'_>) -> Result<()> {
        for record in records {
            let number = i64::try_from(record.change).unwrap_or(i64::MAX);
            let key = table.key_schema().encode(&[Some(Value::Timestamp(record.at)), Some(Value::Int64(number))])?;
            if !range.contains(&key) || self.stopped_at.as_ref().is_some_and(|last| key > *last) {
                continue;
            }
            let entry = ChangeEntry::of_record(record);
            if filter.matches(&entry) {
                self.found.insert(key, entry);
            }
        }
        Ok(())
    }

    fn into_page(self, limit: usize) -> ChangePage {
        let last = if self.found.len() > limit { self.found.keys().nth(limit - 1).cloned() } else { self.stopped_at };
        ChangePage { changes: self.found.into_values().take(limit).collect(), next: last.map(hex::encode) }
    }
}

impl ChangeEntry {
    fn of_record(record: &ChangeRecord) -> Self {
        let stated = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Self {
            change: record.change,
            at: record.at.to_rfc3339(),
            kind: record.kind.clone(),
            environment: record.environment.clone(),
            tables: record.tables.clone(),
            windows: runner::windows_json(&record.windows).as_array().cloned().unwrap_or_default(),
            detail: record.detail.clone(),
            who: stated(&record.author.who),
            why: stated(&record.author.why),
            commit: stated(&record.author.commit),
        }
    }

    fn of_row(table: &Table, row: &Row) -> Result<Self> {
        let key = table.key_schema().decode(&row.key)?;
        let [Some(Value::Timestamp(at)), Some(Value::Int64(change))] = key.as_slice() else {
            return Err(Error::corrupt("a row key is not a time and a change number"));
        };
        let text = |name: &str| cell(table, row, name).map(|value| String::from_utf8_lossy(value).into_owned());
        Ok(Self {
            change: change.unsigned_abs(),
            at: at.to_rfc3339(),
            kind: text("kind").unwrap_or_default(),
            environment: text("environment").unwrap_or_default(),
            tables: json_list(table, row, "tables")?,
            windows: json_list(table, row, "windows")?,
            detail: text("detail"),
            who: text("who"),
            why: text("why"),
            commit: text("commit"),
        })
    }

    /// Whether the change affects this table. A name with an environment's mark matches only in that environment.
    fn affects(&self, table: &str) -> bool {
        let (environment, name) = environment::split(table);
        (environment.is_empty() || self.environment == environment) && self.tables.contains(&name)
    }
}

/// The value of a column. `None` if the row or the table lacks it.
fn cell<'a>(table: &Table, row: &'a Row, name: &str) -> Option<&'a [u8]> {
    let column = table.column(name)?;
    let qualifier = column.stored();
    row.cells.iter().find(|cell| cell.family == column.family && cell.qualifier == qualifier).map(|cell| &cell.value[..])
}

fn json_list<T: DeserializeOwned>(table: &Table, row: &Row, name: &str) -> Result<Vec<T>> {
    let Some(value) = cell(table, row, name) else { return Ok(Vec::new()) };
    serde_json::from_slice(value).map_err(|e| Error::corrupt(format!("column '{name}' does not hold the expected list: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::TableKind;
    use common::time::Micros;
    use protocol::catalog::system_tables;

    fn table() -> Table {
        Table::create(TableId(1), TableKind::System, system_tables().remove(2)).unwrap()
    }

    fn records(numbers: &[u64]) -> Vec<ChangeRecord> {
        numbers.iter().map(|n| ChangeRecord { change: *n, at: Micros(i64::try_from(*n).unwrap()), ..ChangeRecord::default() }).collect()
    }

    /// A scan that has found these changes.
    fn scanned(numbers: &[u64]) -> Scan {
        let mut scan = Scan::default();
        scan.add_pending(&table(), &records(numbers), &KeyRange::ALL, Filter::default()).unwrap();
        scan
    }

    fn page(mut scan: Scan, pending: &[u64], after: Option<&str>, limit: usize) -> (Vec<u64>, Option<String>) {
        let range = range_after(&table(), after).unwrap();
        scan.add_pending(&table(), &records(pending), &range, Filter::default()).unwrap();
        let page = scan.into_page(limit);
        (page.changes.iter().map(|entry| entry.change).collect(), page.next)
    }

    #[test]
    fn pending_records_and_rows_are_merged_without_duplicates() {
        assert_eq!(page(scanned(&[1, 2, 3]), &[3, 4], None, 4), (vec![4, 3, 2, 1], None));
        let (first, next) = page(scanned(&[1, 2]), &[2, 3, 4, 5], None, 2);
        assert_eq!(first, [5, 4]);
        assert_eq!(page(scanned(&[1, 2]), &[2, 3, 4, 5], next.as_deref(), 3), (vec![3, 2, 1], None));
    }

    #[test]
    fn a_scan_that_reaches_its_bound_continues_on_the_next_page() {
        let stopped_at = scanned(&[5]).found.into_keys().next();
        let (first, next) = page(Scan { stopped_at, ..Scan::default() }, &[2, 7], None, 10);
        assert!(first == [7] && next.is_some(), "rows between 5 and 2 are not read yet");
        assert_eq!(page(scanned(&[3]), &[2, 7], next.as_deref(), 10), (vec![3, 2], None));
    }

    #[test]
    fn a_table_filter_takes_exact_names() {
        let entry = ChangeEntry { environment: "dev".into(), tables: vec!["core.users".into()], ..ChangeEntry::default() };
        let affected = ["core.users", "core__dev.users", "core__ci.users", "core.user", "users"].map(|name| entry.affects(name));
        assert_eq!(affected, [true, true, false, false, false]);
    }
}
