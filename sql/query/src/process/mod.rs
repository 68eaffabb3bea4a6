//! Child processes of a gateway, shared by run workers and query workers.
//!
//! - `child` starts this binary with a hidden subcommand, and reports how it exited.
//! - `limit` caps the memory of the calling process. `allocator` decides how much of that limit freed memory takes.
//! - `pipe` carries length-prefixed messages over stdin and stdout.

mod allocator;
mod child;
mod limit;
pub mod pipe;

pub use allocator::Allocator;
pub use child::{Child, Exit, ExitCause};
pub use limit::{BLOCKING_THREADS, Cgroup};
pub use limit::{held_bytes, introduce, limit, threads_for};
