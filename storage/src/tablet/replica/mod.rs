//! Read replicas: read-only copies of a tablet that mirror its owner's memtables, and share its SSTables.
//!
//! A replica sends a [`ReplicaCursor`], and the owner's [`ReplicaFeed`] answers with a [`ReplicaUpdate`]. An update is cut from the
//! owner's read view. It therefore holds only durable writes, and does not depend on the kind of WAL.
//!
//! Continuous backup follows tablets in the same way, with a [`Tail`] for an update.

mod feed;
mod messages;
mod mirror;
mod tail;
mod tail_samples;

pub use feed::ReplicaFeed;
pub use messages::{ReplicaCursor, ReplicaUpdate};
pub use mirror::ReadReplica;
pub use tail::{Tail, TailReplay};
