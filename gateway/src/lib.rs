//! The gateway: REST and SQL over HTTP, the Bigtable API, routing to tablets, and the runner of derived tables.
//!
//! Modules import one way: `cluster`, `process` → `writes`, `rows`, `isolation` → `sql` → `runner` → `rest`, `bigtable` → `connections` → [`Gateway`], `query_worker`. Without the feature `server` there is
//! `cluster` alone, for who needs no more.

mod admission;
pub mod bigtable;
mod connections;
pub mod query_worker;
pub mod rest;
mod server;

pub use server::Gateway;
