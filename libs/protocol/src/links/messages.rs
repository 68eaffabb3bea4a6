//! Reports on links, and the faults that the master leader derives from them.

use common::ids::ServerId;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// The result of one probe of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contact {
    /// The peer has answered.
    Answered,
    /// The peer has not answered in time, but nothing shows that the link is broken.
    Slow,
    /// The peer's host has refused the connection, or another process answers at its address.
    Refused,
    /// No connection came about.
    Unreachable,
}

impl Contact {
    /// Whether no request can get through.
    #[must_use]
    pub fn is_broken(self) -> bool {
        matches!(self, Self::Refused | Self::Unreachable)
    }
}

/// A tablet server's answer to a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseStatus {
    /// The server. It may have taken over the address of another one.
    pub server: ServerId,
    /// Whether it holds a lease.
    pub leased: bool,
    /// Whether it serves its open tablets, with or without a lease.
    pub serving: bool,
    /// Its setting `serve_without_masters_seconds`.
    pub limit_seconds: u64,
}

/// One round of a gateway's probes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayLinks {
    /// A random id of the process.
    pub id: u64,
    /// The gateway's name.
    pub name: String,
    /// Its wall clock at sending.
    pub wall: Micros,
    /// The tablet servers of its catalog. One that answers but does not serve counts as [`Contact::Slow`].
    pub servers: Vec<(ServerId, Contact)>,
}

/// A partial failure: a process runs, but lacks something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// What is lacking.
    pub kind: FaultKind,
    /// The process, such as `tablet server 2 at 10.0.0.7:7710`.
    pub process: String,
    /// The rest of a sentence that begins with `process`.
    pub problem: String,
    /// The tablet server that it concerns.
    pub server: Option<ServerId>,
    /// Whether requests fail because of it.
    pub fails_requests: bool,
}

/// The kinds of partial failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// A process cannot connect to another one.
    BrokenLink,
    /// A process cannot use the object store.
    StoreUnreachable,
    /// A wall clock disagrees with the majority.
    WrongClock,
    /// A replicated WAL has fewer than three replicas.
    WalDegraded,
    /// Tablets wait, because too few replicas of their WAL can be sealed.
    WalUnsealed,
    /// A quorum of masters or WAL replicas depends on one zone.
    SharedZone,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 6] =
        [Self::BrokenLink, Self::StoreUnreachable, Self::WrongClock, Self::WalDegraded, Self::WalUnsealed, Self::SharedZone];

    /// The serialized name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BrokenLink => "broken_link",
            Self::StoreUnreachable => "store_unreachable",
            Self::WrongClock => "wrong_clock",
            Self::WalDegraded => "wal_degraded",
            Self::WalUnsealed => "wal_unsealed",
            Self::SharedZone => "shared_zone",
        }
    }

    /// A fault of this kind that fails no requests.
    pub fn of(self, process: impl Into<String>, problem: impl Into<String>) -> Fault {
        Fault { kind: self, process: process.into(), problem: problem.into(), server: None, fails_requests: false }
    }
}
