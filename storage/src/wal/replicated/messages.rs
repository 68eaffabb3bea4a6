//! Requests from the owner of a WAL to its replicas.

use crate::format::LogName;
use crate::wal::Part;
use bytes::Bytes;
use common::Result;
use common::envelope::{self, Magic};
use common::ids::ServerId;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

const MAGIC: Magic = *b"STLQ";
const FORMAT: u16 = 1;
/// The bytes that an entry counts for beside its records.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// A server that can hold a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub server: ServerId,
    /// Its RPC address.
    pub address: String,
    /// Its failure domain.
    pub zone: Option<String>,
}

/// Delivers requests to the [`Replicas`](super::Replicas) of any server, including this one.
#[async_trait::async_trait]
pub trait ReplicaTransport: Send + Sync + Debug {
    /// Sends a request at most once, and waits for its result.
    async fn call(&self, peer: &Peer, request: ReplicaRequest) -> Result<()>;
}

/// One append. The entries of a WAL are numbered from 1, without gaps.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) number: u64,
    pub(super) part: Part,
    pub(super) records: Bytes,
}

impl Entry {
    pub(super) fn weight(&self) -> usize {
        self.records.len() + ENTRY_OVERHEAD_BYTES
    }
}

/// One uninterrupted membership of a server in a replica set. The owner numbers the sessions of its WAL from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct SessionId {
    pub(super) log: LogName,
    pub(super) number: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    /// Begins the session.
    Join,
    /// Syncs one group commit.
    Append(Vec<Entry>),
    /// The entries up to this one are in the object store.
    Trim(u64),
    /// The newest WAL object does not name the session, and no later one will.
    Leave,
}

/// A request to one replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplicaRequest {
    /// Another server may have taken over the address.
    pub(super) to: ServerId,
    pub(super) session: SessionId,
    pub(super) action: Action,
}

impl ReplicaRequest {
    /// The wire form.
    ///
    /// # Errors
    /// `Internal`.
    pub fn encode(&self) -> Result<Bytes> {
        let bytes = if let Action::Append(entries) = &self.action { entries.iter().map(Entry::weight).sum() } else { 0 };
        envelope::encode_about(MAGIC, FORMAT, self, bytes).map(Bytes::from)
    }

    /// Reads the wire form.
    ///
    /// # Errors
    /// `Corrupt`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        envelope::decode(MAGIC, FORMAT, bytes)
    }
}
