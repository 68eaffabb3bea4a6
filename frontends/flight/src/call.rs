//! The request of a call. Its messages are read within the gateway's upload timeouts and memory budget.

use arrow_flight::sql::{Any, Command};
use axum::extract::{ConnectInfo, Request};
use bytes::{Buf, Bytes, BytesMut};
use common::limits::MAX_RPC_MESSAGE_BYTES;
use common::{Error, Result};
use gateway::frontend::{Admission, Frontend, Upload, grpc};
use prost::Message;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The largest message without record batches. Clients accept 4 MiB, and a `FlightInfo` has the statement twice.
pub const MAX_COMMAND_BYTES: usize = 2 << 20;
/// Before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// Smaller messages take no room in the write buffer, so queries work while writes are overloaded.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// What the headers say about a call.
pub struct Call {
    pub frontend: Frontend,
    pub timeout: Option<Duration>,
    /// Known if authentication is on.
    pub peer: Option<IpAddr>,
}

impl Call {
    pub fn open(frontend: Frontend, request: Request) -> Result<(Self, Messages)> {
        let timeout = grpc::timeout(request.headers())?;
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
        let (upload, admission) = (Upload::streaming(request.into_body()), frontend.admission().clone());
        Ok((Self { frontend, timeout, peer }, Messages { upload, admission, buffer: BytesMut::new(), room: None }))
    }
}

/// The messages that a client sends.
pub struct Messages {
    upload: Upload,
    admission: Arc<Admission>,
    buffer: BytesMut,
    /// Covers the largest message so far.
    room: Option<OwnedSemaphorePermit>,
}

impl Messages {
    /// The message that every call starts with.
    pub async fn first<M: Message + Default>(&mut self) -> Result<M> {
        parse(
            self.next_within(MAX_COMMAND_BYTES)
                .await?
                .ok_or_else(|| Error::invalid("the call has no message, as for an ingest without rows: send some data"))?,
        )
    }

    /// The next message, undecoded.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.next_within(MAX_RPC_MESSAGE_BYTES).await
    }

    pub async fn next_within(&mut self, limit: usize) -> Result<Option<Bytes>> {
        loop {
            if let Some(message) = take_message(&mut self.buffer, limit)? {
                return Ok(Some(message));
            }
            match self.upload.next(self.room.is_some().then_some(&*self.admission)).await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(Error::invalid("the call ends in the middle of a message")),
            }
            if self.buffer.len() > UNCOUNTED_BYTES {
                self.admission.hold(&mut self.room, self.buffer.len())?;
            }
        }
    }
}

fn take_message(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>> {
    let Some(&[compression, length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes(length) as usize;
    if compression != 0 {
        return Err(Error::unimplemented("gRPC compression is not supported: turn it off in the client"));
    }
    if length > limit {
        return Err(Error::invalid(format!("a message has {length} bytes, and at most {limit} are allowed: send less at a time")));
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    Ok(Some(buffer.split_to(length).freeze()))
}

pub fn parse<M: Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|e| Error::invalid(format!("the request is not valid Flight SQL: {e}")))
}

/// The command in a descriptor, a ticket or an action.
pub fn command(bytes: &Bytes) -> Result<Command> {
    match Command::try_from(parse::<Any>(bytes.clone())?) {
        Ok(Command::Unknown(_)) => Err(Error::invalid("the request has no Flight SQL command: use a Flight SQL driver, such as ADBC")),
        decoded => decoded.map_err(|e| Error::invalid(format!("the command is not valid Flight SQL: {e}"))),
    }
}

pub fn unsupported(command: &Command) -> Error {
    let name = command.type_url().rsplit('.').next().unwrap_or_default();
    Error::unimplemented(format!("{name} is not supported in this call"))
}

pub fn refuse_transaction(id: Option<&Bytes>) -> Result<()> {
    if id.is_none_or(Bytes::is_empty) { Ok(()) } else { Err(Error::unimplemented("transactions are not supported: turn autocommit on")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_cut_at_their_length_and_refused_by_their_prefix() {
        let mut buffer = BytesMut::from(&b"\0\0\0\0\x02ab\0\0\0\0\x03c"[..]);
        assert_eq!(take_message(&mut buffer, 3), Ok(Some("ab".into())));
        assert_eq!(take_message(&mut buffer, 3), Ok(None));
        assert!(take_message(&mut buffer, 2).unwrap_err().message.contains("at most 2"));
    }
}
