//! Routes for table snapshots, snapshot schedules and drop protection.

use super::admin::{StartedProcedure, start_procedure, unexpected};
use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use axum::extract::{Path, State};
use axum::response::Response;
use common::time::{Micros, parse_duration};
use common::{Error, Result};
use protocol::rpc::master::{Command, Reply, Schedule, SnapshotPartView, SnapshotStage, SnapshotView};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The status of a snapshot.
#[derive(Debug, Serialize, ToSchema)]
pub struct SnapshotStatus {
    /// The id of the procedure that takes the snapshot.
    id: u64,
    /// The source table, which may have been dropped.
    table: String,
    /// The snapshot name.
    name: String,
    /// The trigger: `operator` or `schedule`.
    why: String,
    /// `taking`, `ready` or `dropping`.
    state: String,
    /// The start time. The snapshot contains every write acknowledged before it.
    begun_at: String,
    /// The end time. The snapshot contains no later write. Null while the snapshot is being taken.
    taken_at: Option<String>,
    /// The time at which the snapshot is dropped automatically.
    expires_at: Option<String>,
    /// The size of the snapshot's SSTables, in bytes.
    bytes: u64,
    /// The per-tablet parts, in key order.
    parts: Vec<SnapshotPart>,
}

/// A part of a snapshot: one tablet at one sequence number.
#[derive(Debug, Serialize, ToSchema)]
pub struct SnapshotPart {
    /// The tablet id. The tablet may no longer exist.
    tablet: u64,
    /// The first row key, in hexadecimal.
    start: String,
    /// The exclusive end key, in hexadecimal. Null if unbounded.
    end: Option<String>,
    /// The sequence number of the newest row mutation in this part.
    seq: u64,
    /// The size of the tablet's SSTables, in bytes.
    bytes: u64,
}

/// A list of snapshots and snapshot schedules.
#[derive(Debug, Serialize, ToSchema)]
pub struct Snapshots {
    /// The snapshots, ordered by table and then by time.
    snapshots: Vec<SnapshotStatus>,
    /// The snapshot schedules.
    schedules: Vec<ScheduleStatus>,
}

/// The snapshot schedule of a table.
#[derive(Debug, Serialize, ToSchema)]
pub struct ScheduleStatus {
    /// The table name.
    table: String,
    /// The interval between snapshots, in seconds.
    every_seconds: u64,
    /// The number of snapshots to keep.
    keep: u64,
}

/// A request to take a snapshot.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedSnapshot)]
pub struct SnapshotRequest {
    /// A raw table, as `dataset.name`.
    table: String,
    /// The snapshot name, unique within the table. Default: the current time.
    #[serde(default)]
    name: Option<String>,
    /// The retention period, such as `7d`. Default: the snapshot never expires.
    #[serde(default)]
    expires_after: Option<String>,
}

/// A request to take snapshots periodically.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedSchedule)]
pub struct ScheduleRequest {
    /// The interval between snapshots, such as `1h`.
    every: String,
    /// The number of snapshots to keep.
    keep: u64,
}

impl From<SnapshotView> for SnapshotStatus {
    fn from(v: SnapshotView) -> Self {
        let state = match v.stage {
            SnapshotStage::Taking => "taking",
            SnapshotStage::Ready => "ready",
            SnapshotStage::Dropping => "dropping",
        };
        Self {
            id: v.id.0,
            table: v.table,
            name: v.name,
            why: v.why,
            state: state.into(),
            begun_at: v.begun_at.to_rfc3339(),
            taken_at: v.taken_at.map(Micros::to_rfc3339),
            expires_at: v.expires_at.map(Micros::to_rfc3339),
            bytes: v.parts.iter().map(|p| p.bytes).sum(),
            parts: v.parts.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<SnapshotPartView> for SnapshotPart {
    fn from(v: SnapshotPartView) -> Self {
        let hex = |key: &[u8]| key.iter().map(|b| format!("{b:02x}")).collect::<String>();
        let (start, end) = (hex(&v.range.start), v.range.end.as_deref().map(hex));
        Self { tablet: v.tablet.0, start, end, seq: v.seq.0, bytes: v.bytes }
    }
}

fn seconds(text: &str, member: &str) -> Result<u64> {
    let parsed = parse_duration(text).map_err(|e| Error::invalid(format!("{member}: {e}")))?;
    Ok(parsed.as_secs())
}

/// List snapshots and snapshot schedules.
#[utoipa::path(get, path = "/v1/admin/snapshots", tag = "admin",
    params(("table" = Option<String>, Query, description = "filter by table, which may have been dropped")),
    responses((status = 200, body = Snapshots), (status = 503, body = Problem)))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<Snapshots>, ApiError> {
    params.only(&["table"])?;
    let only = params.get("table");
    let wanted = |table: &str| only.is_none_or(|only| only == table);
    match app.cluster.submit(Command::ListSnapshots).await? {
        Reply::Snapshots { snapshots, schedules } => {
            let schedule = |(table, s): (String, Schedule)| ScheduleStatus { table, every_seconds: s.every, keep: s.keep };
            Ok(axum::Json(Snapshots {
                snapshots: snapshots.into_iter().filter(|s| wanted(&s.table)).map(Into::into).collect(),
                schedules: schedules.into_iter().filter(|(table, _)| wanted(table)).map(schedule).collect(),
            }))
        }
        other => Err(unexpected(&other)),
    }
}

/// Take a snapshot of a raw table.
///
/// The response is sent as soon as the procedure has started. The snapshot is usable once that procedure is done. It contains
/// every write acknowledged before the request, and each tablet at one sequence number. A snapshot copies no data, but retains
/// its data until it is dropped.
#[utoipa::path(post, path = "/v1/admin/snapshots", tag = "admin",
    request_body(content = SnapshotRequest, example = json!({"table": "raw.game_events", "name": "before-upgrade", "expires_after": "7d"})),
    responses((status = 202, body = StartedProcedure), (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn take(State(app): State<Arc<App>>, Json(wanted): Json<SnapshotRequest>) -> Result<Response, ApiError> {
    let expires_after = wanted.expires_after.as_deref().map(|text| seconds(text, "expires_after")).transpose()?;
    let name = wanted.name.unwrap_or_else(|| app.cluster.clock().now().to_rfc3339());
    start_procedure(&app, Command::TakeSnapshot { table: wanted.table, name, expires_after }).await
}

/// Drop a snapshot.
///
/// The request fails while a procedure is reading the snapshot. Data that only this snapshot retained is deleted.
#[utoipa::path(delete, path = "/v1/admin/snapshots/{table}/{name}", tag = "admin",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("name", Path, description = "the snapshot name")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn discard(State(app): State<Arc<App>>, Path((table, name)): Path<(String, String)>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::DropSnapshot { table, name }).await?;
    Ok(no_content())
}

/// Schedule periodic snapshots of a raw table.
///
/// Each snapshot is named after its time. When the schedule has more than `keep` snapshots, its oldest one is dropped.
#[utoipa::path(put, path = "/v1/admin/tables/{table}/schedule", tag = "admin", params(("table", Path, description = "the table name, as `dataset.name`")),
    request_body(content = ScheduleRequest, example = json!({"every": "1h", "keep": 24})),
    responses((status = 204), (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn schedule(
    State(app): State<Arc<App>>,
    Path(table): Path<String>,
    Json(wanted): Json<ScheduleRequest>,
) -> Result<Response, ApiError> {
    let every = seconds(&wanted.every, "every")?;
    app.cluster.submit(Command::ScheduleSnapshots { table, schedule: Some(Schedule { every, keep: wanted.keep }) }).await?;
    Ok(no_content())
}

/// Remove a table's snapshot schedule. Existing snapshots are kept.
#[utoipa::path(delete, path = "/v1/admin/tables/{table}/schedule", tag = "admin", params(("table", Path, description = "the table name, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn unschedule(State(app): State<Arc<App>>, Path(table): Path<String>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::ScheduleSnapshots { table, schedule: None }).await?;
    Ok(no_content())
}

/// Protect a table from being dropped.
#[utoipa::path(put, path = "/v1/admin/tables/{table}/protection", tag = "admin", params(("table", Path, description = "the table name, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn protect(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::ProtectTable { name, protected: true }).await?;
    Ok(no_content())
}

/// Remove a table's drop protection.
#[utoipa::path(delete, path = "/v1/admin/tables/{table}/protection", tag = "admin", params(("table", Path, description = "the table name, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn unprotect(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    app.cluster.submit(Command::ProtectTable { name, protected: false }).await?;
    Ok(no_content())
}
