//! Raft on local disk: openraft over one redb file.
//!
//! - Storage: `disk` is the file, `log` the Raft log in it, `reader` reads batches for replication, `machine` is the state machine
//!   and `snapshots` stores its snapshots.
//! - Network: `network` implements openraft's interface, `transfer` runs long appends, `transport` sends one RPC and `connections`
//!   is the connection pool. `responses` records when each peer last responded.
//! - `keep_alive` sends heartbeats while openraft's own are delayed.
//! - `control` transfers leadership, and asks each member for its log format.
//! - `links` holds what the masters reach, and judges whether this one can lead.
//! - `node` starts all of it.

mod connections;
mod control;
mod disk;
mod keep_alive;
mod links;
mod log;
mod machine;
mod network;
mod node;
mod reader;
mod responses;
mod snapshots;
mod transfer;
mod transport;

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod install_tests;
#[cfg(test)]
mod suite;

pub(crate) use control::{LOG_FORMAT, PeerControl, is_running};
pub use disk::Disk;
pub(crate) use links::{Group, PeerLinks};
pub use log::LogStore;
pub use machine::{Applied, Machine};
pub use node::{NodeId, Started, start};
pub(crate) use node::{begin_with, has_history};
pub use responses::PeerResponses;
pub(crate) use transport::{Addressed, frame, read};

use crate::entry::{Entry, Outcome};
use openraft::BasicNode;
use std::io::Cursor;

openraft::declare_raft_types!(
    /// The types of this Raft group.
    pub TypeConfig:
        D = Entry,
        R = Outcome,
        NodeId = u64,
        Node = BasicNode,
        SnapshotData = Cursor<Vec<u8>>,
);

/// A running node of the group.
pub type Raft = openraft::Raft<TypeConfig>;
type StorageResult<T> = Result<T, openraft::StorageError<u64>>;
