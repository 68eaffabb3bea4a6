//! Single RPCs of `stele.v1.Raft`. Each message is a bincode record in its envelope.

use super::connections::{Connections, Lane};
use super::links::LinkReport;
use common::envelope::{self, AsJson};
use openraft::BasicNode;
use openraft::error::{NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use protocol::rpc::Frame;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tonic::{Request, Status};

const MESSAGE: envelope::Magic = *b"STRN";
const FORMAT: u16 = 2;
/// Larger messages use the bulk connection.
const MAX_CONTROL_BYTES: usize = 64 << 10;
/// The slowest link on which a message still arrives before its deadline.
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;

pub(super) type Failure<E = RaftError<u64>> = RPCError<u64, BasicNode, E>;

/// A question to one node. Another one that has come to be at its address must not answer in its place: it would be counted
/// twice.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Addressed<T> {
    /// The node.
    pub(crate) to: u64,
    /// What it is asked.
    pub(crate) question: T,
}

/// # Errors
/// `Internal` if it has no form in bytes.
pub(crate) fn frame<T: Serialize>(message: &T) -> common::Result<Frame> {
    Ok(Frame { record: envelope::encode(MESSAGE, FORMAT, message)?.into() })
}

/// # Errors
/// `Corrupt`.
pub(crate) fn read<T: DeserializeOwned>(frame: &Frame) -> common::Result<T> {
    envelope::decode(MESSAGE, FORMAT, &frame.record)
}

/// The RPCs that [`Transport::send`] makes.
#[derive(Clone, Copy)]
pub(super) enum Call {
    Append,
    Vote,
    Snapshot,
    Elect,
}

/// Sends RPCs to one node.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    pub(super) id: u64,
    pub(super) address: String,
    pub(super) connections: Connections,
}

impl Transport {
    /// Encodes a request for this node.
    pub(super) fn encode(&self, question: &impl Serialize) -> common::Result<Frame> {
        frame(&Addressed { to: self.id, question })
    }

    /// Sends an encoded request. The deadline is `timeout` plus the time that its bytes take on the slowest supported link.
    #[expect(clippy::result_large_err, reason = "openraft defines the error type")]
    pub(super) async fn send<A, E>(&self, call: Call, message: common::Result<Frame>, timeout: Duration) -> Result<A, Failure<E>>
    where
        A: DeserializeOwned,
        E: DeserializeOwned + std::error::Error,
    {
        let message = message.map_err(|e| NetworkError::new(&e))?;
        let bytes = message.record.len();
        let lane = if bytes > MAX_CONTROL_BYTES { Lane::Bulk } else { Lane::Control };
        let timeout = timeout + Duration::from_millis(bytes as u64 * 1000 / MIN_BYTES_PER_SECOND);
        let mut client = self.connections.client(&self.address, lane).map_err(|e| Unreachable::new(&e))?;
        let mut request = Request::new(message);
        request.set_timeout(timeout);
        let response = match call {
            Call::Append => client.append(request).await,
            Call::Vote => client.vote(request).await,
            Call::Snapshot => client.snapshot(request).await,
            Call::Elect => client.elect(request).await,
        };
        let response = response.map_err(lost)?;
        self.connections.record_response(&self.address, lane);
        self.connections.responses.record(self.id);
        let answer: Result<A, E> = read(response.get_ref()).map_err(|e| NetworkError::new(&e))?;
        answer.map_err(|e| RemoteError::new(self.id, e).into())
    }

    /// What the node reaches, or `None` if it does not answer.
    pub(super) async fn links(&self) -> Option<LinkReport> {
        let message = self.encode(&()).ok()?;
        let mut client = self.connections.client(&self.address, Lane::Control).ok()?;
        let report = read::<AsJson<LinkReport>>(client.links(message).await.ok()?.get_ref()).ok()?.0;
        self.connections.record_response(&self.address, Lane::Control);
        Some(report)
    }

    /// The newest log format that the node reads, or `None` if it does not answer.
    pub(super) async fn log_format(&self) -> Option<u32> {
        let message = self.encode(&()).ok()?;
        let mut client = self.connections.client(&self.address, Lane::Control).ok()?;
        let format = read(client.log_format(message).await.ok()?.get_ref()).ok()?;
        self.connections.record_response(&self.address, Lane::Control);
        Some(format)
    }
}

/// A node that cannot be reached is left alone for a while; other failures are tried again at once.
fn lost<E: std::error::Error>(status: Status) -> Failure<E> {
    protocol::rpc::version::log_rejection(&status);
    let unreachable = status.code() == tonic::Code::Unavailable;
    if unreachable { Unreachable::new(&status).into() } else { NetworkError::new(&status).into() }
}
