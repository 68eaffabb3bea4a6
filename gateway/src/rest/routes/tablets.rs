//! The tablet listing for operators: key range, owner, size and load of each tablet, with pagination.

use super::admin::unexpected;
use super::operations::{DecodedKey, json_off_thread};
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use common::ids::{ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, Result};
use futures::future::join_all;
use protocol::catalog::{Catalog, read_replicas, shown_key};
use protocol::rpc::master::{Command, Reply, TabletView};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The page size of a request without `limit`.
const DEFAULT_PAGE: u32 = 1_000;
/// Tablets on a page at most.
const MAX_PAGE: u32 = 10_000;
/// The time that read replicas have to report their staleness.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);

/// The key range and owner of a tablet.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = TabletPlace)]
pub struct TabletLocation {
    /// The tablet id.
    id: u64,
    /// The table name.
    table: String,
    /// The first row key, in hexadecimal.
    start: String,
    /// The exclusive end key, in hexadecimal. Null if unbounded.
    end: Option<String>,
    /// The ownership epoch, which increases with every assignment.
    epoch: u64,
    /// The id of the owning server. Null while the tablet is unassigned.
    server: Option<u64>,
}

/// A tablet with its state, size and load.
#[derive(Debug, Serialize, ToSchema)]
pub struct TabletStatus {
    #[serde(flatten)]
    place: TabletLocation,
    /// `open`, `opening`, `closing`, `waiting`, or the reason why the tablet cannot be opened.
    state: String,
    /// The size of the tablet's SSTables and memtables, in bytes.
    bytes: u64,
    /// Rows read per second, over the last few seconds.
    reads: u64,
    /// Rows written per second, over the last few seconds.
    writes: u64,
    /// The id of the procedure that is operating on the tablet, if any.
    procedure: Option<u64>,
    /// For a `waiting` tablet with a WAL on disk, the id of the server whose volume holds that WAL. Otherwise null.
    waits_for_server: Option<u64>,
    /// The first row key, decoded. Null at the start of the table.
    start_key: Option<DecodedKey>,
    /// The exclusive end key, decoded. Null at the end of the table.
    end_key: Option<DecodedKey>,
    /// The tablet's LSM tree. Null unless its server has reported it.
    storage: Option<TabletStorageStatus>,
    /// The tablet's read replicas. Absent if it has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    replicas: Vec<ReplicaStatus>,
}

/// A read replica of a tablet.
#[derive(Debug, Serialize, ToSchema)]
pub struct ReplicaStatus {
    /// The id of its server.
    server: u64,
    /// An upper bound on its staleness, in milliseconds. Null if it is starting or does not answer.
    staleness_ms: Option<u32>,
}

/// The LSM tree of a tablet.
#[derive(Debug, Serialize, ToSchema)]
pub struct TabletStorageStatus {
    /// The number of SSTables.
    sstables: u64,
    /// The number of sorted runs that a read may have to merge.
    sorted_runs: u64,
    /// The size of the memtables, in bytes.
    memtable_bytes: u64,
    /// The number of bytes that are waiting for compaction.
    compaction_debt_bytes: u64,
    /// The number of its objects that are known to be missing or corrupt.
    damaged_objects: u64,
    /// When its last complete scrub began. Null if it has had none.
    scrubbed_at: Option<String>,
}

/// A page of tablets.
#[derive(Debug, Serialize, ToSchema)]
pub struct Tablets {
    /// The tablets, ordered by table and then by key.
    tablets: Vec<TabletStatus>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The id of the tablet that starts where the page's last tablet ends. Absent at the end of a table.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_tablet: Option<u64>,
}

impl TabletLocation {
    /// Of a tablet of this id and epoch.
    pub fn new((id, epoch): (u64, u64), (table, schema): (&str, Option<&Arc<Table>>), range: &KeyRange, server: Option<ServerId>) -> Self {
        let shown = |key: &Bytes| hex::encode(schema.map_or(&key[..], |schema| shown_key(schema, key)));
        let (start, end) = (shown(&range.start), range.end.as_ref().map(shown));
        Self { id, table: table.to_owned(), start, end, epoch, server: server.map(|s| s.0) }
    }
}

impl TabletStatus {
    fn new(catalog: &Catalog, v: TabletView, replicas: Vec<ReplicaStatus>) -> Self {
        // The local catalog may lack a table that was just created or dropped.
        let table = catalog.table_by_id(v.table);
        let decoded = |key: &Bytes| table.map_or_else(|| DecodedKey::undecoded(key), |table| DecodedKey::new(table, key));
        Self {
            place: TabletLocation::new((v.id.0, v.epoch.0), (&v.name, table), &v.range, v.server),
            state: v.state,
            replicas,
            bytes: v.bytes,
            reads: v.load.reads,
            writes: v.load.writes,
            procedure: v.procedure.map(|p| p.0),
            waits_for_server: v.waits_for_server.map(|s| s.0),
            start_key: (!v.range.start.is_empty()).then(|| decoded(&v.range.start)),
            end_key: v.range.end.as_ref().map(decoded),
            storage: v.storage.map(|s| TabletStorageStatus {
                sstables: s.sstables,
                sorted_runs: s.sorted_runs,
                memtable_bytes: s.memtable_bytes,
                compaction_debt_bytes: s.compaction_debt_bytes,
                damaged_objects: s.damaged_objects,
                scrubbed_at: s.scrubbed_at.map(|at| at.to_rfc3339()),
            }),
        }
    }
}

/// List tablets with their size and load, one page at a time.
#[utoipa::path(get, path = "/v1/admin/tablets", tag = "admin", params(("table" = Option<String>, Query, description = "filter by table"),
        ("limit" = Option<u32>, Query, description = "maximum number of tablets; default 1,000, up to 10,000"),
        ("after" = Option<String>, Query, description = "`next` of the previous page"),
        ("containing" = Option<u64>, Query, description = "with `table` and without `after`: get the page that has this tablet, or the first page if none has it")),
    responses((status = 200, body = Tablets), (status = 400, body = Problem), (status = 404, body = Problem), (status = 503, body = Problem)))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    params.only(&["table", "limit", "after", "containing"])?;
    let table = params.get("table").map(|name| app.cluster.table(name)).transpose()?.map(|table| table.id);
    let limit = params.get("limit").map_or(Ok(DEFAULT_PAGE), page_limit)?;
    let after = match (params.get("after"), params.get("containing"), table) {
        (after, None, _) => after.map(|after| page_place(&app.cluster.catalog(), after)).transpose()?,
        (None, Some(tablet), Some(table)) => page_containing(&app.cluster.catalog(), table, tablet, limit as usize)?,
        _ => return Err(Error::invalid("'containing' needs 'table', and cannot be combined with 'after'").into()),
    };
    match app.cluster.submit(Command::ListTablets { table, after, limit }).await? {
        Reply::Tablets { tablets, more } => {
            let catalog = app.cluster.catalog();
            let next = tablets.last().filter(|_| more).map(|last| page_token(&catalog, last));
            let follows =
                |last: &TabletView| catalog.tablets_of(last.table).iter().find(|t| Some(&t.range.start) == last.range.end.as_ref());
            let next_tablet = tablets.last().and_then(follows).map(|tablet| tablet.id.0);
            let replicas = join_all(Vec::from_iter(tablets.iter().map(|tablet| replicas_of(&app, tablet.table, tablet.id)))).await;
            json_off_thread(move || Tablets {
                tablets: tablets.into_iter().zip(replicas).map(|(v, replicas)| TabletStatus::new(&catalog, v, replicas)).collect(),
                next,
                next_tablet,
            })
            .await
        }
        other => Err(unexpected(&other)),
    }
}

async fn replicas_of(app: &App, table: TableId, tablet: TabletId) -> Vec<ReplicaStatus> {
    let ask = |server: ServerId| async move {
        let answer = tokio::time::timeout(REPLICA_TIMEOUT, app.cluster.replica_staleness_ms(table, tablet, server)).await;
        ReplicaStatus { server: server.0, staleness_ms: answer.ok().flatten() }
    };
    join_all(read_replicas::servers(&app.cluster.catalog(), tablet).into_iter().map(ask)).await
}

/// The place before the page that has a tablet. `None` is the first page.
fn page_containing(catalog: &Catalog, table: TableId, tablet: &str, limit: usize) -> Result<Option<(String, Bytes)>> {
    let id = tablet.parse::<u64>().map_err(|_| Error::invalid(format!("containing '{tablet}' is not a tablet id")))?;
    let tablets = catalog.tablets_of(table);
    let before = tablets.iter().position(|t| t.id.0 == id).and_then(|at| (at - at % limit).checked_sub(1));
    Ok(before.zip(catalog.table_by_id(table)).map(|(at, table)| (table.name.clone(), tablets[at].range.start.clone())))
}

fn page_limit(text: &str) -> Result<u32> {
    let limit = text.parse().ok().filter(|limit| (1..=MAX_PAGE).contains(limit));
    limit.ok_or_else(|| Error::invalid(format!("limit '{text}' is not a number from 1 to {MAX_PAGE}")))
}

/// The table and the start key of a page's last tablet. A key that is not shown whole is followed by the tablet's id.
fn page_token(catalog: &Catalog, last: &TabletView) -> String {
    let start = &last.range.start[..];
    let shown = catalog.table_by_id(last.table).map_or(start, |table| shown_key(table, start));
    let id = if shown == start { String::new() } else { format!(".{}", last.id.0) };
    format!("{}/{}{id}", last.name, hex::encode(shown))
}

/// Where the page after a [`page_token`] begins: behind a table's tablet that begins at a key.
fn page_place(catalog: &Catalog, text: &str) -> Result<(String, Bytes)> {
    let start = |token: &str| {
        let (shown, id) = token.split_once('.').unwrap_or((token, ""));
        let tablet = id.parse().ok().and_then(|id| catalog.tablets.get(TabletId(id)));
        tablet.map(|tablet| tablet.range.start.clone()).or_else(|| hex::decode(shown).ok().map(Bytes::from))
    };
    let place = text.rsplit_once('/').and_then(|(table, token)| Some((table.to_owned(), start(token)?)));
    place.ok_or_else(|| Error::invalid(format!("after '{text}' is invalid: pass `next` of the previous page")))
}
