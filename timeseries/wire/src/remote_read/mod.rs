//! Prometheus remote read. `request` decodes queries, `response` encodes their series, and `xor` is Prometheus's chunk encoding.

mod request;
mod response;
mod xor;

pub use request::{MAX_REQUEST_BYTES, Query, Request, ResponseType};
pub use response::Results;
