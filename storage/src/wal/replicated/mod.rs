//! Replicated WAL: a durable buffer on up to three servers, in front of a WAL in the object store.
//!
//! An append is acknowledged once two replicas have synced it, or once it is in the store. The header of each WAL object names the
//! replica set that holds the later appends. The put of that object commits the set, so a fenced writer cannot change it.
//!
//! - `log`, `writer`: the owner's side, which acknowledges appends and offloads them.
//! - `replica_set`, `link`: chooses the replicas, and sends to each of them.
//! - `quorum`: the rules that make writes and seals intersect.
//! - `replicas`, `session`, `end_marker`, `disk`: the replica's side, its file formats and its disk.
//! - `tail`: completes a fenced WAL with the appends that only replicas had.
//! - `messages`: the requests between the two sides.

mod disk;
mod end_marker;
mod link;
mod log;
mod messages;
mod quorum;
mod replica_set;
mod replicas;
mod session;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub use disk::{ReplicaDisk, ReplicaFile, ReplicaFolder};
pub(crate) use log::ReplicatedLog;
pub use messages::{Peer, ReplicaRequest, ReplicaTransport};
pub use replica_set::{Replication, ReplicationStatus};
pub use replicas::{Replicas, SealedReplica};
pub(crate) use tail::check_end;
pub use tail::{MissingTail, WalEnd, wal_end};

/// The size of a whole replica set, with the owner.
pub const REPLICAS: usize = super::object_format::MAX_REPLICAS;
