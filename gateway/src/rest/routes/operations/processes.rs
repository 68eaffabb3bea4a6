//! Routes that describe processes: the one that answers, and the gateways.

use super::leader;
use super::statistics::ProcessResources;
use super::traffic::Percentiles;
use crate::rest::problem::{ApiError, Problem};
use crate::rest::{App, Role};
use axum::extract::State;
use protocol::rpc::master::telemetry::GatewayView;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// The process that answers a request.
#[derive(Serialize, ToSchema)]
pub struct ProcessInfo {
    /// A master serves only the control-plane routes. A gateway, also that of `stele up`, serves all routes.
    role: Role,
    /// The release.
    version: String,
    /// The cluster id. Null until the process has learned it.
    cluster: Option<String>,
    /// The port of the PostgreSQL protocol. Null if this process does not serve it.
    pg_port: Option<u16>,
}

/// The status of a gateway, as of its last report. Rates and latencies cover its last ten seconds.
#[derive(Debug, Serialize, ToSchema)]
pub struct GatewayStatus {
    /// A random id of the process. The ids of its queries start with it.
    id: String,
    /// The `name` setting.
    name: String,
    /// The listening address.
    address: String,
    /// The release.
    version: String,
    /// The start time of the process.
    started_at: String,
    /// Whether the gateway runs derived tables.
    runs: bool,
    /// Whether the gateway has reported in the last ten seconds.
    live: bool,
    /// Milliseconds since its last report.
    silent_ms: u64,
    /// Read, write and SQL requests per second.
    requests: f64,
    /// Requests per second that ended with status 500 or above.
    errors: f64,
    /// Requests per second that ended with status 429.
    throttled: f64,
    /// The latency of row reads. Null without reads.
    read_latency_ms: Option<Percentiles>,
    /// The latency of row writes. Null without writes.
    write_latency_ms: Option<Percentiles>,
    /// The number of running SQL queries that it has reported.
    running_queries: usize,
    /// The resource usage of its process. Null if its release reports none.
    resources: Option<ProcessResources>,
}

/// A list of gateways.
#[derive(Debug, Serialize, ToSchema)]
pub struct Gateways {
    /// The gateways, ordered by name.
    gateways: Vec<GatewayStatus>,
}

impl From<GatewayView> for GatewayStatus {
    fn from(view: GatewayView) -> Self {
        Self {
            id: view.id,
            name: view.name,
            address: view.address,
            version: view.version,
            started_at: view.started_at.to_rfc3339(),
            runs: view.runs,
            live: view.live,
            silent_ms: view.silent_ms,
            requests: view.requests,
            errors: view.errors,
            throttled: view.throttled,
            read_latency_ms: view.read_latency.map(Into::into),
            write_latency_ms: view.write_latency.map(Into::into),
            running_queries: view.queries.len(),
            resources: view.resources.map(Into::into),
        }
    }
}

/// Show the role and the release of the process that answers.
#[utoipa::path(get, path = "/v1/admin/process", tag = "admin", responses((status = 200, body = ProcessInfo)))]
pub async fn process(State(app): State<Arc<App>>) -> axum::Json<ProcessInfo> {
    let cluster = app.cluster.catalog().cluster.as_ref().map(|id| id.as_str().to_owned());
    axum::Json(ProcessInfo { role: app.role, version: env!("CARGO_PKG_VERSION").to_owned(), cluster, pg_port: app.pg_port })
}

/// List gateways with their load, including those that recently stopped reporting.
#[utoipa::path(get, path = "/v1/admin/gateways", tag = "admin", responses((status = 200, body = Gateways), (status = 503, body = Problem)))]
pub async fn gateways(State(app): State<Arc<App>>) -> Result<axum::Json<Gateways>, ApiError> {
    let views = leader::gateways(&app.cluster).await?;
    Ok(axum::Json(Gateways { gateways: views.into_iter().map(Into::into).collect() }))
}
