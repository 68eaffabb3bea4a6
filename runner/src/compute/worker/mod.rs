//! Processes that make runs for a gateway: each with a hard limit of memory, and none of them missed when it dies.
//!
//! A worker is the gateway's own binary. It is given whole works, with the part of the catalog that they need, so it asks no
//! master and knows nothing when it begins; it reads and stages at the tablet servers. Claims and publishes stay with the
//! gateway: whatever becomes of a worker, only a run that it had staged completely, and that is still claimed, is published.
//! Parts, one way: `wire` → `process` (as the gateway sees it) → `pool`; `wire` → `inside`.

mod pool;
mod process;
mod serve;
mod wire;

pub use pool::Workers;
pub use query::process::{BLOCKING_THREADS, Cgroup};
pub use serve::{WorkerPriority, serve, step_back};
