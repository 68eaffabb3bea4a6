//! The route that Prometheus scrapes.

use crate::metrics::{READY, WRITE_BUFFER, WRITE_BUFFER_LIMIT};
use crate::rest::App;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use std::time::Duration;

/// A scrape must succeed while the cluster is in trouble, so a slower readiness check counts as failed.
const READY_TIMEOUT: Duration = Duration::from_secs(1);

/// Show the metrics of this process, for Prometheus.
#[utoipa::path(get, path = "/metrics", tag = "cluster",
    responses((status = 200, description = "the metrics in the OpenMetrics text format",
        body = String, content_type = "application/openmetrics-text")))]
pub async fn scrape(State(app): State<Arc<App>>) -> Response {
    ([(CONTENT_TYPE, common::metrics::CONTENT_TYPE)], exposition(&app).await).into_response()
}

/// Updates the gateway's gauges, and encodes all metrics of this process.
pub async fn exposition(app: &App) -> String {
    let is_ready = matches!(tokio::time::timeout(READY_TIMEOUT, app.cluster.check_ready()).await, Ok(Ok(())));
    READY.set(i64::from(is_ready));
    WRITE_BUFFER.set(i64::try_from(app.admission.used_bytes()).unwrap_or(i64::MAX));
    WRITE_BUFFER_LIMIT.set(i64::try_from(app.admission.limit_bytes()).unwrap_or(i64::MAX));
    common::metrics::encode()
}
