//! Admission control for writes, shared by REST and the Bigtable API.
//!
//! A body that is needed whole is read as fast as it arrives, whatever the load. Requests therefore queue here, where their wait
//! is measured, and not invisibly in HTTP/2 flow control. A request then waits for a write permit, for 5 s from its arrival
//! at most, or 1 s if the write buffer is full.
//! Last, it waits for a parse slot to convert its body to rows. An ingest instead reads its lines under a parse
//! slot, as fast as they are stored. An ingest that needs the file reader holds a reader slot for its whole body.
//!
//! The modules are:
//!
//! - `controller` combines the limits on buffered bytes, parsing and writes in flight.
//! - `concurrency_limiter` grants write permits. `adaptive_limit` sizes it, and `burst` adds a temporary allowance.
//! - `body` receives whole bodies. `upload` and `min_throughput` time out slow clients.
//! - `offload` parses large inputs on the blocking pool.
//! - `write` writes a batch and returns one result per row.
//! - `truncate` shortens error messages.

mod adaptive_limit;
mod body;
mod burst;
mod concurrency_limiter;
mod controller;
mod min_throughput;
mod offload;
mod truncate;
mod upload;
mod write;

pub use body::{BodyPermit, receive, take};
pub use concurrency_limiter::WritePermit;
pub use controller::Admission;
pub use min_throughput::MinThroughput;
pub use offload::offload;
pub use truncate::truncate_middle;
pub use upload::{Upload, is_upload_timeout};
pub use write::write_each;
