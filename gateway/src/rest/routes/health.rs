//! Health routes: the liveness probe, the readiness probe and the cluster layout.

use super::tablets::TabletLocation;
use crate::rest::App;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use common::Result;
use protocol::catalog::Tablet;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// The cluster layout, as this process sees it.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterInfo {
    /// The catalog version, which increases with every change.
    catalog_version: u64,
    /// The live tablet servers.
    servers: Vec<ServerInfo>,
    /// All tablets.
    tablets: Vec<TabletInfo>,
}

/// A live tablet server.
#[derive(Debug, Serialize, ToSchema)]
pub struct ServerInfo {
    /// The server id.
    id: u64,
    /// The RPC address.
    address: String,
    /// The number of tablets that the server has open.
    tablets: usize,
}

/// A tablet in this process's routing table.
#[derive(Debug, Serialize, ToSchema)]
pub struct TabletInfo {
    #[serde(flatten)]
    place: TabletLocation,
    /// Whether the tablet is serving requests.
    open: bool,
}

/// Liveness probe: check that the process is running.
#[utoipa::path(get, path = "/healthz", tag = "cluster", responses((status = 200)))]
pub async fn health() -> Response {
    "ok\n".into_response()
}

/// Readiness probe: check that the process can serve requests.
///
/// The probe fails if the process cannot reach a master leader or a tablet server that others reach. It passes while the
/// whole cluster serves without its masters. Under `stele up`, the tablet server must be ready too. The probe fails during
/// the shutdown delay.
#[utoipa::path(get, path = "/readyz", tag = "cluster", responses((status = 200), (status = 503, body = Problem)))]
pub async fn ready(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    app.cluster.check_ready().await?;
    protocol::catalog::erasure::check_restored(&app.cluster.catalog())?;
    Ok("ready\n".into_response())
}

/// Show the cluster's servers and tablets.
#[utoipa::path(get, path = "/v1/cluster", tag = "cluster", responses((status = 200, body = ClusterInfo)))]
pub async fn cluster(State(app): State<Arc<App>>) -> axum::Json<ClusterInfo> {
    let catalog = app.cluster.catalog();
    let open_at = |id| catalog.live_tablets().filter(|t| t.open && t.server == Some(id)).count();
    let servers = catalog.servers.values().map(|s| ServerInfo { id: s.id.0, address: s.address.clone(), tablets: open_at(s.id) });
    let name = |id| catalog.table_by_id(id).map_or("", |t| t.name.as_str());
    let place = |t: &Tablet| TabletLocation::new((t.id.0, t.epoch.0), (name(t.table), catalog.table_by_id(t.table)), &t.range, t.server);
    let tablets = catalog.live_tablets().map(|t| TabletInfo { place: place(t), open: t.open });
    axum::Json(ClusterInfo { catalog_version: catalog.version, servers: servers.collect(), tablets: tablets.collect() })
}
