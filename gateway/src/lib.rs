//! The gateway: serves REST, SQL over HTTP and the Bigtable API on one port, and can host the runner of derived tables.
//!
//! The modules are:
//!
//! - `server` starts and stops a [`Gateway`]. `shutdown_delay` announces its shutdown to clients.
//! - `connections` accepts client connections and enforces their limits and timeouts.
//! - [`rest`] and [`bigtable`] implement the two APIs.
//! - [`api`] exports the REST response types that clients deserialize.
//! - `admission` is admission control for writes.
//! - `observe` measures and traces requests, and `metrics` declares the metrics.
//! - [`query_worker`] is the entry point of the child processes that evaluate user SQL.

mod admission;
pub mod api;
pub mod bigtable;
mod connections;
mod metrics;
mod observe;
pub mod query_worker;
pub mod rest;
mod server;
mod shutdown_delay;

pub use server::Gateway;
