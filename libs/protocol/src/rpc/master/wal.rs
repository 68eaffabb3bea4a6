//! The part of heartbeats about replicated WALs: zones, peers, and the seals of a takeover.

use common::ids::{Incarnation, ServerId};
use serde::{Deserialize, Serialize};

/// The writer of a WAL.
pub type WalId = (ServerId, Incarnation);

/// From a tablet server to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WalReport {
    /// The server's failure domain.
    pub zone: Option<String>,
    /// The working replicas of its WAL. `None` without `log: replicated`.
    pub replicas: Option<Vec<ServerId>>,
    /// The servers that have failed as replicas, with the reason.
    pub failures: Vec<(ServerId, String)>,
    /// The answers to [`WalOrders::seals`].
    pub seals: Vec<(WalId, SealReport)>,
}

/// A replica's progress with a [`SealOrder`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SealReport {
    /// Once it is sealed: the number of its entries that the object store lacks.
    pub entries: Option<u64>,
    /// Instead of `entries`, if it is damaged: those before the damage. They count only once an operator accepts a loss.
    pub salvaged_entries: Option<u64>,
    /// Its server has restarted since it wrote the replica, perhaps on a snapshot of its volume.
    pub is_reopened: bool,
    /// The tail of the WAL is in the object store.
    pub is_stored: bool,
    /// Its damage, or why its last attempt has failed.
    pub error: Option<String>,
}

/// From the leader to a tablet server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WalOrders {
    /// The servers that may hold replicas of its WAL, in the order of preference. `None`: unchanged.
    pub peers: Option<Vec<WalPeer>>,
    /// Some replica set is smaller than it could be.
    pub is_regrouping: bool,
    /// The fenced WALs of which it holds a replica.
    pub seals: Vec<SealOrder>,
    /// The WALs of silent servers, which it may soon have to replay.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prefetch: Vec<WalId>,
    /// Always set. Without it, a server of RPC version 2 would keep a short WAL.
    pub may_grow: bool,
}

/// A server that can hold a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalPeer {
    /// Its id.
    pub server: ServerId,
    /// Its RPC address.
    pub address: String,
    /// Its failure domain.
    pub zone: Option<String>,
}

/// The order to seal a replica. It stays valid after its leader is deposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealOrder {
    /// The WAL.
    pub wal: WalId,
    /// The number of its fence in the object store.
    pub fence: u64,
    /// Once enough replicas are sealed: a replica with at least this many entries stores them as the tail.
    pub needed_entries: Option<u64>,
}
