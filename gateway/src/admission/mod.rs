//! What REST and the Bigtable API share of taking rows in: how much at a time, and what becomes of each.
//!
//! A body that is needed whole is read as fast as it comes, whatever else there is to do, so that requests wait here, where their time
//! is counted, and not in the windows of HTTP/2, where nobody is told. Then it waits for its way to the tablets, about a second at most
//! since it began to come, and last for a turn to be made into rows. The lines of an ingest are read in turns, as they are stored.
//!
//! Parts, one way: `adaptive`, `burst` → `limiter` → `admission`, `throughput` → `upload` → `body`; `truncate_middle`; `offload`; [`write_each`].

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
