//! Worker processes that execute runs for a gateway. Each has a hard memory limit and can die without losing state.
//!
//! A worker is the gateway's own binary. It receives a complete run spec with the part of the catalog that the run needs.
//! It therefore starts without state and never contacts a master. It reads and stages at the tablet servers.
//!
//! The gateway claims and publishes. Whatever happens to a worker, a run is published only if it is completely staged and still claimed.
//!
//! - `pool` starts, reuses and limits the workers of one gateway.
//! - `budget` keeps the memory limits of all workers within a container's.
//! - `process` is the gateway's handle to one worker.
//! - `serve` is the worker's main loop.
//! - `wire` defines the messages between them.

mod budget;
mod pool;
mod process;
mod serve;
mod wire;

pub use budget::MemoryShares;
pub(crate) use pool::Task;
pub use pool::Workers;
pub use query::process::{BLOCKING_THREADS, Cgroup};
pub use serve::{WorkerPriority, lower_priority, serve};
