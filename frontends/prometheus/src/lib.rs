//! The Prometheus and InfluxDB HTTP APIs of metrics tables, served on the gateway's port behind its access gate.
//!
//! - `write` stores remote writes, OTLP, line protocol and scrapes. `influx_setup` answers the other calls of InfluxDB's writers.
//! - `remote_read` returns samples, and `query` is the HTTP query API.
//! - `target` selects a request's table, `request` reads its parameters and headers, and `failure` renders errors.
//! - `metadata` keeps the descriptions of metrics.
//! - `metrics` counts samples.

mod failure;
mod influx_setup;
mod metadata;
mod metrics;
mod query;
mod remote_read;
mod request;
mod target;
mod write;

use axum::Router;
use gateway::frontend::Frontend;
use gateway::timeseries::TABLE_PREFIX;
pub use target::DEFAULT_TABLE;
pub use write::store_exposition;

/// All routes, each at the root and below the prefix that names a table.
pub fn routes(frontend: Frontend) -> Router {
    metrics::register();
    let routes = write::routes().merge(influx_setup::routes()).merge(remote_read::routes()).merge(query::routes());
    routes.clone().nest(TABLE_PREFIX, routes).with_state(frontend)
}
