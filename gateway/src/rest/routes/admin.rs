//! Admin routes: masters, tablet servers and procedures. Each request becomes a command to the master leader.

pub mod backups;
pub mod lost_wal;
mod started;

use super::operations::{DecodedKey, ProcessResources, ServerStatistics, StageWorkerState};
use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::telemetry::ask;
use axum::extract::{Path, State};
use axum::response::Response;
use bytes::Bytes;
use common::ids::{ProcedureId, ServerId, TabletId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Load, Maintenance, MasterNode, Procedure, ProcedureView, Reply, ServerView, TableSource};
use serde::{Deserialize, Serialize};
pub use started::StartedProcedure;
pub(super) use started::start_procedure;
use std::sync::Arc;
use utoipa::ToSchema;

/// The status of a tablet server.
#[derive(Debug, Serialize, ToSchema)]
pub struct ServerStatus {
    /// The server id.
    id: u64,
    /// The number of the server's latest incarnation (one run of its process).
    incarnation: u64,
    /// Whether that incarnation is live.
    live: bool,
    /// The RPC address.
    address: String,
    /// Whether the server is being drained, or is kept empty after a drain.
    draining: bool,
    /// The number of tablets that the server owns.
    tablets: u64,
    /// The size of those tablets' SSTables and memtables, in bytes.
    bytes: u64,
    /// Rows read per second, over the last few seconds.
    reads: u64,
    /// Rows written per second, over the last few seconds.
    writes: u64,
    /// The number of object store requests made by this incarnation.
    requests: u64,
    /// Milliseconds since the server's last report. Null if the master leader has received none.
    silent_ms: Option<u64>,
    /// The number of unassigned tablets whose WAL is on this server's volume. No other server can open them.
    #[serde(default)]
    waiting_tablets: u64,
    /// The server's last reported statistics, which are kept after it has died. Null if it has reported none.
    stats: Option<ServerStatistics>,
    /// The process that executes query stages beside the server. Null if the server is dead or has none.
    stage_worker: Option<StageWorkerState>,
    /// The server's `zone` setting.
    zone: Option<String>,
    /// The servers that hold its WAL. Empty while commits go to the object store, and null without `log: replicated`.
    wal_replicas: Option<Vec<u64>>,
}

/// The status of a procedure: a long-running operation such as a split or a backup.
#[derive(Debug, Serialize, ToSchema)]
pub struct ProcedureStatus {
    /// The procedure id.
    id: u64,
    /// A description of the operation.
    what: String,
    /// The trigger: `operator`, `drain`, `balance`, `size`, `load`, `cold` or `schedule`.
    why: String,
    /// The current step: `choosing`, `closing`, `deriving`, `flushing` or `copying`. After the end, `done` or `failed`.
    step: String,
    /// The progress of the current step, if known.
    progress: Option<String>,
    /// The reason for a failure.
    error: Option<String>,
    /// The start time.
    begun_at: String,
    /// The end time.
    ended_at: Option<String>,
    /// The ids of the tablets that the procedure creates.
    made: Vec<u64>,
    /// The decoded key of a finished split, while one of its new tablets exists. Otherwise null.
    split_key: Option<String>,
}

/// A request to start a procedure.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "procedure", rename_all = "snake_case", deny_unknown_fields)]
#[schema(as = Wanted)]
pub enum ProcedureRequest {
    /// Move a tablet to another server.
    Move {
        /// The tablet id.
        tablet: u64,
        /// The id of the target server. Default: the least loaded server.
        #[serde(default)]
        to: Option<u64>,
    },
    /// Split a tablet in two.
    Split {
        /// The tablet id.
        tablet: u64,
        /// The leading key part values at which the upper tablet starts, as in a spec's `split_at`. Default: the midpoint by
        /// size.
        #[serde(default)]
        #[schema(value_type = Option<Vec<Object>>)]
        at: Option<Vec<serde_json::Value>>,
    },
    /// Merge two adjacent tablets.
    Merge {
        /// The id of the tablet with the lower keys.
        lower: u64,
        /// The id of the tablet that starts where `lower` ends.
        upper: u64,
    },
    /// Write the memtables of a table or of one tablet to SSTables.
    Flush {
        /// The table name. It may be omitted with `tablet`.
        #[serde(default)]
        table: Option<String>,
        /// The tablet id. Default: all tablets of `table`.
        #[serde(default)]
        tablet: Option<u64>,
    },
    /// Flush a table or one tablet, and then run a major compaction.
    Compact {
        /// The table name. It may be omitted with `tablet`.
        #[serde(default)]
        table: Option<String>,
        /// The tablet id. Default: all tablets of `table`.
        #[serde(default)]
        tablet: Option<u64>,
    },
    /// Verify the stored objects of a table or of one tablet. The procedure fails if one is missing or corrupt.
    Scrub {
        /// The table name. It may be omitted with `tablet`.
        #[serde(default)]
        table: Option<String>,
        /// The tablet id. Default: all tablets of `table`.
        #[serde(default)]
        tablet: Option<u64>,
    },
    /// Create a table that shares the SSTables of another, without copying data. The source may be dropped afterwards.
    Clone {
        /// The source, a raw table. With `snapshot` or `at`, it may be a dropped table.
        table: String,
        /// The name of the snapshot to clone. Default: the table's current state.
        #[serde(default)]
        snapshot: Option<String>,
        /// An RFC 3339 time. Selects that state in the table's history, or else the newest snapshot that contains no later write.
        #[serde(default)]
        at: Option<String>,
        /// The name of the new table, as `dataset.name`.
        name: String,
        /// The table that the new one is meant to replace. The request fails at once if that replacement would be refused.
        #[serde(default)]
        replaces: Option<String>,
        /// With `replaces`: whether that replacement sets `drop_frozen`.
        #[serde(default)]
        drop_frozen: bool,
        /// Clone a snapshot even if erasures cannot be applied to it.
        #[serde(default)]
        allow_unprotected: bool,
    },
    /// Copy a table to a location outside the cluster.
    Backup {
        /// The source: a raw, derived or system table. With `snapshot` or `at`, it may be a dropped table.
        table: String,
        /// The name of the snapshot to back up. Default: the table's current state.
        #[serde(default)]
        snapshot: Option<String>,
        /// An RFC 3339 time. Selects the newest snapshot that contains no later write.
        #[serde(default)]
        at: Option<String>,
        /// The URL of a folder that holds no backup yet. The masters must be able to reach it.
        location: String,
    },
    /// Create a table from a backup of this or another cluster.
    Restore {
        /// The URL of the backup's folder, or of a repository of cluster backups. The masters must be able to reach it.
        location: String,
        /// The name of the new table, as `dataset.name`. A derived table keeps its name, in production or in an environment.
        name: String,
        /// The table to take from a repository of cluster backups.
        #[serde(default)]
        table: Option<String>,
        /// With `table`: the id of the backup. Default: the newest one.
        #[serde(default)]
        backup: Option<String>,
        /// With `table`: an RFC 3339 time that the repository can restore.
        #[serde(default)]
        at: Option<String>,
        /// The table that the new one is meant to replace. The request fails at once if that replacement would be refused.
        #[serde(default)]
        replaces: Option<String>,
        /// With `replaces`: whether that replacement sets `drop_frozen`.
        #[serde(default)]
        drop_frozen: bool,
        /// Restore the table even if erasures or its row policy cannot be applied to it.
        #[serde(default)]
        allow_unprotected: bool,
    },
}

/// A list of all tablet servers.
#[derive(Debug, Serialize, ToSchema)]
pub struct Servers {
    /// The servers, ordered by id.
    servers: Vec<ServerStatus>,
}

/// The status of a master node.
#[derive(Debug, Serialize, ToSchema)]
pub struct MasterStatus {
    /// The node id.
    node: u64,
    /// The address at which the other masters reach the node.
    address: String,
    /// Whether the node is a Raft voter. A non-voter is still catching up.
    votes: bool,
    /// Whether the node is the leader.
    leads: bool,
    /// The index of the newest Raft log entry that the node is known to have, or 0 if unknown.
    matched: u64,
    /// The leader's Raft term.
    term: u64,
    /// The number of Raft log entries by which the node is behind the leader.
    lag: u64,
    /// Milliseconds since the leader last had an answer from the node. Null if it has had none.
    silent_ms: Option<u64>,
    /// Its last reported resource usage. Null if it has reported none.
    resources: Option<ProcessResources>,
}

/// A list of the master nodes.
#[derive(Debug, Serialize, ToSchema)]
pub struct Masters {
    /// The nodes, ordered by id.
    masters: Vec<MasterStatus>,
}

/// A list of procedures.
#[derive(Debug, Serialize, ToSchema)]
pub struct Procedures {
    /// Running and recently finished procedures, oldest first.
    procedures: Vec<ProcedureStatus>,
}

impl From<ServerView> for ServerStatus {
    fn from(v: ServerView) -> Self {
        let Load { reads, writes } = v.load;
        let (id, incarnation) = (v.id.0, v.incarnation.0);
        let ServerView { live, address, draining, tablets, bytes, requests, silent_ms, waiting_tablets, stats, stage_worker, .. } = v;
        Self {
            id,
            incarnation,
            live,
            address,
            draining,
            tablets,
            bytes,
            reads,
            writes,
            requests,
            silent_ms,
            waiting_tablets,
            stats: stats.map(Into::into),
            stage_worker: stage_worker.map(Into::into),
            zone: v.zone,
            wal_replicas: v.wal_replicas.map(|servers| servers.iter().map(|server| server.0).collect()),
        }
    }
}

impl From<MasterNode> for MasterStatus {
    fn from(n: MasterNode) -> Self {
        let MasterNode { node, address, votes, leads, matched, term, lag, silent_ms, resources } = n;
        Self { node, address, votes, leads, matched, term, lag, silent_ms, resources: resources.map(Into::into) }
    }
}

impl ProcedureStatus {
    fn new(catalog: &Catalog, v: ProcedureView) -> Self {
        let split_key = split_key(catalog, &v);
        Self {
            id: v.id.0,
            what: v.what,
            why: v.why,
            step: v.step,
            progress: v.progress,
            error: v.error,
            begun_at: v.begun_at.to_rfc3339(),
            ended_at: v.ended_at.map(Micros::to_rfc3339),
            made: v.made.into_iter().map(|t| t.0).collect(),
            split_key,
        }
    }
}

/// The key between the new tablets of a split. A procedure does not record its table, so only those tablets lead to the schema.
fn split_key(catalog: &Catalog, procedure: &ProcedureView) -> Option<String> {
    let [lower, upper] = procedure.made.as_slice() else { return None };
    // A clone or a restore can create two tablets too.
    if !procedure.what.starts_with("split ") {
        return None;
    }
    let (table, key) = if let Some(tablet) = catalog.tablets.get(*upper) {
        (tablet.table, &tablet.range.start)
    } else {
        let tablet = catalog.tablets.get(*lower)?;
        (tablet.table, tablet.range.end.as_ref()?)
    };
    Some(DecodedKey::new(catalog.table_by_id(table)?, key).text)
}

/// An answer of another kind than asked for.
pub(crate) fn unexpected(reply: &Reply) -> ApiError {
    Error::internal(format!("the master answered with {reply:?}")).into()
}

/// List tablet servers with their size and load.
///
/// By default, a dead server is listed only while tablets need it.
#[utoipa::path(get, path = "/v1/admin/servers", tag = "admin",
    params(("dead" = Option<bool>, Query, description = "also list servers that died in the last hour and hold nothing")),
    responses((status = 200, body = Servers), (status = 503, body = Problem)))]
pub async fn servers(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<Servers>, ApiError> {
    let with_dead = params.flag("dead")?;
    let mut views = match app.cluster.submit(Command::ListServers).await? {
        Reply::Servers { servers } => servers,
        other => return Err(unexpected(&other)),
    };
    if with_dead {
        match ask(&app.cluster, TelemetryRequest::DeadServers).await? {
            TelemetryReply::DeadServers { servers } => views.extend(servers),
            other => return Err(unexpected(&Reply::Telemetry(other))),
        }
        // A server that dies between the two requests is in both replies.
        views.sort_by_key(|view| view.id);
        views.dedup_by_key(|view| view.id);
    }
    Ok(axum::Json(Servers { servers: views.into_iter().map(Into::into).collect() }))
}

/// List the master nodes, as the leader sees them.
#[utoipa::path(get, path = "/v1/admin/masters", tag = "admin", responses((status = 200, body = Masters), (status = 503, body = Problem)))]
pub async fn masters(State(app): State<Arc<App>>) -> Result<axum::Json<Masters>, ApiError> {
    match app.cluster.submit(Command::ListMasters).await? {
        Reply::Masters { nodes } => Ok(axum::Json(Masters { masters: nodes.into_iter().map(Into::into).collect() })),
        other => Err(unexpected(&other)),
    }
}

/// Remove a master from the Raft group permanently.
#[utoipa::path(delete, path = "/v1/admin/masters/{node}", tag = "admin", params(("node" = u64, Path, description = "the node id")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove_master(State(app): State<Arc<App>>, Path(node): Path<u64>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::RemoveMaster { node }).await?;
    Ok(no_content())
}

/// List running and recently finished procedures.
#[utoipa::path(get, path = "/v1/admin/procedures", tag = "admin", responses((status = 200, body = Procedures), (status = 503, body = Problem)))]
pub async fn procedures(State(app): State<Arc<App>>) -> Result<axum::Json<Procedures>, ApiError> {
    match app.cluster.submit(Command::ListProcedures).await? {
        Reply::Procedures { procedures } => {
            let catalog = app.cluster.catalog();
            Ok(axum::Json(Procedures { procedures: procedures.into_iter().map(|v| ProcedureStatus::new(&catalog, v)).collect() }))
        }
        other => Err(unexpected(&other)),
    }
}

/// Start a procedure: move, split, merge, flush, compact or scrub tablets, or clone, back up or restore a table.
///
/// The response is sent as soon as the procedure has started. Look for its id in `GET /v1/admin/procedures` to follow it.
#[utoipa::path(post, path = "/v1/admin/procedures", tag = "admin", request_body(content = ProcedureRequest, example = json!({"procedure": "split", "tablet": 7, "at": ["user500"]})),
    responses((status = 202, body = StartedProcedure), (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn begin(State(app): State<Arc<App>>, Json(wanted): Json<ProcedureRequest>) -> Result<Response, ApiError> {
    let begin = |procedure| Command::Begin { procedure };
    let command = match wanted {
        ProcedureRequest::Move { tablet, to } => begin(Procedure::Move { tablet: TabletId(tablet), to: to.map(ServerId) }),
        ProcedureRequest::Split { tablet, at } => {
            let at = at.map(|values| key(&app, TabletId(tablet), &values)).transpose()?;
            begin(Procedure::Split { tablet: TabletId(tablet), at })
        }
        ProcedureRequest::Merge { lower, upper } => begin(Procedure::Merge { tablets: [TabletId(lower), TabletId(upper)] }),
        ProcedureRequest::Flush { table, tablet } => maintain(&app, table, tablet.map(TabletId), Maintenance::Flush)?,
        ProcedureRequest::Compact { table, tablet } => maintain(&app, table, tablet.map(TabletId), Maintenance::Compact)?,
        ProcedureRequest::Scrub { table, tablet } => maintain(&app, table, tablet.map(TabletId), Maintenance::Scrub)?,
        ProcedureRequest::Clone { table, snapshot, at, name, replaces, drop_frozen, allow_unprotected } => {
            backups::deploy_target(&app, &name).await;
            let clone = Command::CloneTable { source: source(table, snapshot, at)?, name, allow_unprotected };
            backups::check_replace(&app, clone, replaces, drop_frozen).await?
        }
        ProcedureRequest::Backup { table, snapshot, at, location } => {
            Command::BackupTable { source: source(table, snapshot, at)?, location }
        }
        ProcedureRequest::Restore { location, name, table, backup, at, replaces, drop_frozen, allow_unprotected } => {
            backups::deploy_target(&app, &name).await;
            backups::check_replace(&app, backups::restore(location, name, table, backup, at, allow_unprotected)?, replaces, drop_frozen)
                .await?
        }
    };
    start_procedure(&app, command).await
}

fn source(table: String, snapshot: Option<String>, at: Option<String>) -> Result<TableSource> {
    match (snapshot, at) {
        (None, None) => Ok(TableSource::Table { table }),
        (Some(snapshot), None) => Ok(TableSource::Snapshot { table, snapshot }),
        (None, Some(at)) => Ok(TableSource::At { table, at: Micros::parse(&at).map_err(|e| Error::invalid(format!("at: {e}")))? }),
        (Some(_), Some(_)) => Err(Error::invalid("'snapshot' and 'at' both name a snapshot: give one of them")),
    }
}

/// The command for a flush, compaction or scrub of a table, or of one of its tablets.
fn maintain(app: &App, table: Option<String>, tablet: Option<TabletId>, work: Maintenance) -> Result<Command> {
    let Some(id) = tablet else {
        let table = table.ok_or_else(|| Error::invalid("a flush, compaction or scrub needs a target: give 'table' or 'tablet'"))?;
        return Ok(Command::Maintain { table, tablet, work });
    };
    let owner = table_of(app, id)?.name.clone();
    match table {
        Some(table) if table != owner => Err(Error::invalid(format!("tablet {id} belongs to table '{owner}', not to '{table}'"))),
        _ => Ok(Command::Maintain { table: owner, tablet, work }),
    }
}

fn table_of(app: &App, tablet: TabletId) -> Result<Arc<Table>> {
    let catalog = app.cluster.catalog();
    let found = catalog.tablets.get(tablet).and_then(|t| catalog.table_by_id(t.table));
    found.cloned().ok_or_else(|| Error::not_found(format!("tablet {tablet} does not exist")))
}

/// A row key of the tablet's table, from its first key parts.
fn key(app: &App, tablet: TabletId, values: &[serde_json::Value]) -> Result<Bytes> {
    table_of(app, tablet)?.key_prefix(values).map(Bytes::from).map_err(|e| e.context("at"))
}

/// Cancel a procedure that has not closed its tablets yet.
#[utoipa::path(delete, path = "/v1/admin/procedures/{procedure}", tag = "admin", params(("procedure" = u64, Path, description = "the procedure id")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn cancel(State(app): State<Arc<App>>, Path(id): Path<u64>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::Cancel { procedure: ProcedureId(id) }).await?;
    Ok(no_content())
}

/// Drain a server: move all its tablets away and assign it no new ones.
#[utoipa::path(put, path = "/v1/admin/servers/{server}/drain", tag = "admin", params(("server" = u64, Path, description = "the server id")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn drain(State(app): State<Arc<App>>, Path(id): Path<u64>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::Drain { server: ServerId(id), drain: true }).await?;
    Ok(no_content())
}

/// End a drain, so that the server can receive tablets again.
#[utoipa::path(delete, path = "/v1/admin/servers/{server}/drain", tag = "admin", params(("server" = u64, Path, description = "the server id")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn undrain(State(app): State<Arc<App>>, Path(id): Path<u64>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::Drain { server: ServerId(id), drain: false }).await?;
    Ok(no_content())
}
