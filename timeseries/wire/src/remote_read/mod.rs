//! Prometheus remote read. `request` decodes queries, `response` encodes their series, and `xor` and `histogram_chunk` are
//! Prometheus's chunk encodings.

mod histogram_chunk;
mod request;
mod response;
mod xor;

pub use request::{MAX_REQUEST_BYTES, Query, Request, ResponseType};
pub use response::Results;
