//! Sample ingestion.
//!
//! - `handlers` has the routes of remote write, OTLP and line protocol. `pipeline` takes their requests through admission and decoding.
//! - `table` authorizes a write and creates the default table.
//! - `replicas` deduplicates Prometheus pairs.
//! - `store` writes decoded samples.

mod handlers;
mod pipeline;
mod replicas;
mod store;
mod table;

pub use handlers::routes;
pub use store::store_exposition;
