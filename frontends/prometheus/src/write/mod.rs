//! Sample ingestion.
//!
//! - `handlers` has the routes of remote write and line protocol. `pipeline` takes their requests through admission and decoding.
//! - `table` authorizes a write and creates the default table.
//! - `store` writes decoded samples.

mod handlers;
mod pipeline;
mod store;
mod table;

pub use handlers::routes;
pub use store::store_exposition;
