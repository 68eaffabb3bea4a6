//! The gateway: serves REST, SQL over HTTP and gRPC services on one port, and can host the runner of derived tables.
//!
//! The modules are:
//!
//! - `server` starts and stops a [`Gateway`]. `shutdown_delay` announces its shutdown to clients.
//! - `connections` accepts client connections and enforces their limits and timeouts.
//! - [`rest`] is the REST API. [`frontend`] is what the crates of the other client protocols call, and [`grpc`] has gRPC's conventions.
//! - [`timeseries`] has the conventions of the Prometheus and InfluxDB routes.
//! - `control_plane` is the [`ControlPlane`]: the admin console and the REST routes that a master serves.
//! - `app` is the state that the REST handlers share. `row_codecs` is its cache of JSON row codecs.
//! - [`api`] exports the REST response types that clients deserialize.
//! - `gate` authenticates, authorizes and audits requests, and applies quotas.
//! - `sql_write` has the requests and results of DML and DDL. `planning_lock` orders DDL and applies.
//! - `admission` is admission control for writes.
//! - `observe` measures and traces requests, and `metrics` declares the metrics.
//! - `telemetry` reports to the master leader and queries it. `queries` tracks running queries.
//! - `dag` builds and caches the graph of derived tables.
//! - [`query_worker`] is the entry point of the child processes that evaluate user SQL.

mod admission;
pub mod api;
mod app;
mod connections;
mod control_plane;
mod dag;
pub mod frontend;
mod gate;
pub mod grpc;
mod metrics;
mod observe;
mod planning_lock;
mod queries;
pub mod query_worker;
pub mod rest;
mod row_codecs;
mod server;
mod shutdown_delay;
mod sql_write;
mod telemetry;
pub mod timeseries;

pub use control_plane::ControlPlane;
pub use rest::consistency::NOTICE_HEADER;
pub use rest::late_error::ERROR_KEY_HEADER;
pub use rest::routes::sql::write::COMMAND_HEADER;
pub use server::{Gateway, Migrate};
pub use telemetry::host_name;
