//! The history route: the cluster's rates, latencies and size over time.

use super::response::json_off_thread;
use super::{leader, params};
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::response::Response;
use protocol::rpc::master::telemetry;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The window of a request without `window`.
const DEFAULT_WINDOW_SECONDS: u64 = 15 * 60;

/// Percentiles of a latency, in milliseconds. They are accurate to 13%.
#[derive(Debug, Serialize, ToSchema)]
pub struct Percentiles {
    /// The median.
    p50: f64,
    /// The 99th percentile.
    p99: f64,
}

/// The cluster during one step of the history.
#[derive(Debug, Serialize, ToSchema)]
pub struct HistoryPoint {
    /// The start of the step.
    at: String,
    /// Rows read per second.
    reads: f64,
    /// Rows written per second.
    writes: f64,
    /// Bytes read per second.
    read_bytes: f64,
    /// Bytes written per second.
    written_bytes: f64,
    /// Requests per second that ended with status 500 or above.
    errors: f64,
    /// Requests per second that ended with status 429.
    throttled: f64,
    /// The latency of row reads at the gateways. Null without reads.
    read_latency_ms: Option<Percentiles>,
    /// The latency of row writes at the gateways. Null without writes.
    write_latency_ms: Option<Percentiles>,
    /// The latency of SQL queries. Null without queries.
    query_latency_ms: Option<Percentiles>,
    /// The size of all SSTables and memtables, in bytes.
    storage_bytes: u64,
}

/// The cluster's rates, latencies and size over time.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterHistory {
    /// The start of the window.
    from: String,
    /// The end of the window, which is the current time.
    to: String,
    /// The time that one point covers.
    step_seconds: u64,
    /// The points, oldest first. Steps without data are missing.
    points: Vec<HistoryPoint>,
}

impl From<telemetry::Percentiles> for Percentiles {
    fn from(latency: telemetry::Percentiles) -> Self {
        Self { p50: latency.p50, p99: latency.p99 }
    }
}

impl From<telemetry::HistoryPoint> for HistoryPoint {
    fn from(point: telemetry::HistoryPoint) -> Self {
        Self {
            at: point.at.to_rfc3339(),
            reads: point.reads,
            writes: point.writes,
            read_bytes: point.read_bytes,
            written_bytes: point.written_bytes,
            errors: point.errors,
            throttled: point.throttled,
            read_latency_ms: point.read_latency.map(Into::into),
            write_latency_ms: point.write_latency.map(Into::into),
            query_latency_ms: point.query_latency.map(Into::into),
            storage_bytes: point.storage_bytes,
        }
    }
}

/// Get the cluster's rates, latencies and size over time.
#[utoipa::path(get, path = "/v1/admin/history", tag = "admin",
    params(("window" = Option<String>, Query, description = "how far back from now, from 1m to 7d; default 15m")),
    responses((status = 200, body = ClusterHistory), (status = 400, body = Problem), (status = 503, body = Problem)))]
pub async fn history(State(app): State<Arc<App>>, query: Params) -> Result<Response, ApiError> {
    let window = params::window_seconds(&query, DEFAULT_WINDOW_SECONDS)?;
    let (step_seconds, points) = leader::history(&app.cluster, window).await?;
    let now = app.cluster.clock().now();
    json_off_thread(move || ClusterHistory {
        from: now.before(Duration::from_secs(window)).to_rfc3339(),
        to: now.to_rfc3339(),
        step_seconds,
        points: points.into_iter().map(Into::into).collect(),
    })
    .await
}
