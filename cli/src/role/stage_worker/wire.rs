//! The messages between a tablet server and its stage worker, as JSON over the worker's stdin and stdout.

use common::identity::ClusterId;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

/// The time between two [`Alive`] messages.
pub const ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The only message to a worker. The end of its stdin tells it to exit.
#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub cluster: ClusterId,
    pub masters: Vec<String>,
    pub listen: SocketAddr,
    /// The hard limit of the process.
    pub memory_bytes: u64,
    /// The secret that callers must present.
    pub token: String,
}

/// A worker sends this as soon as it accepts calls, and then every [`ALIVE_INTERVAL`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Alive {
    /// The port that it listens on.
    pub port: u16,
    /// Its resident memory, without the executable.
    pub memory_bytes: u64,
}
