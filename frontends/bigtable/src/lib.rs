//! The Bigtable API: serves Google's Bigtable clients on the gateway's port.
//!
//! - `data` reads and writes rows, and `change_stream` streams their changes.
//! - `admin` manages tables and backups.
//! - `names` maps resource names to tables.
//! - `grpc` frames messages, and `status` converts errors.

mod admin;
mod change_stream;
mod data;
mod grpc;
mod names;
mod status;

pub use googleapis_tonic_google_bigtable_v2::google::{bigtable::v2, rpc};

use gateway::frontend::Frontend;

/// The routes of all services. Unknown methods answer `UNIMPLEMENTED`.
pub fn routes(frontend: Frontend) -> axum::Router {
    data::routes(frontend.clone()).merge(change_stream::routes(frontend.clone())).merge(admin::routes(frontend))
}
