//! Message framing on a socket, with pgwire's codecs. Responses are buffered until [`Wire::flush`].

use crate::error::{PgError, Result};
use crate::limits::{MAX_MESSAGE_BYTES, MAX_STARTUP_BYTES, STALL_TIMEOUT};
use bytes::{Buf, BufMut, BytesMut};
use common::Reason;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use pgwire::messages::startup::PasswordMessageFamily;
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, ProtocolVersion};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The least free space for one read.
const READ_BYTES: usize = 4 << 10;
/// A larger output buffer is written before the client asks for it.
const FLUSH_BYTES: usize = 64 << 10;
/// How long a closing connection tries to deliver its last error.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The limit of PostgreSQL. No driver sends more, so a larger length means that the stream is damaged.
const MAX_SKIPPED_BYTES: usize = 1 << 30;

/// A socket, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// What an authenticated client has sent.
pub(crate) enum Received {
    Message(PgWireFrontendMessage),
    /// The tag of a message that is over the limit. Its bytes are skipped, so the session can go on.
    TooLarge(u8),
}

/// The error for [`Received::TooLarge`].
pub(crate) fn too_large() -> PgError {
    let limit = MAX_MESSAGE_BYTES >> 20;
    PgError::limit(format!("a statement, its arguments or a chunk of COPY data has more than {limit} MiB: send it in smaller parts"))
}

/// One client connection. All its futures may be dropped without losing bytes.
pub(crate) struct Wire {
    socket: Box<dyn Socket>,
    input: BytesMut,
    output: BytesMut,
    context: DecodeContext,
    max_message_bytes: usize,
    /// The bytes of a message over the limit that are yet to be dropped.
    skipped: usize,
}

impl Wire {
    /// A connection that expects a startup message or a cancel request. `received` has been read from the socket already.
    pub(crate) fn new(socket: Box<dyn Socket>, received: &[u8]) -> Self {
        let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        context.awaiting_frontend_ssl = false;
        Self { socket, input: received.into(), output: BytesMut::new(), context, max_message_bytes: MAX_STARTUP_BYTES, skipped: 0 }
    }

    /// Lifts the size limit of the startup phase.
    pub(crate) fn set_authenticated(&mut self) {
        self.max_message_bytes = MAX_MESSAGE_BYTES;
    }

    /// The next message. All errors are fatal, except for [`too_large`].
    pub(crate) async fn receive(&mut self) -> Result<PgWireFrontendMessage> {
        match self.next().await? {
            Received::Message(message) => Ok(message),
            Received::TooLarge(_) => Err(too_large()),
        }
    }

    /// Waits for [`Self::buffered`].
    pub(crate) async fn next(&mut self) -> Result<Received> {
        loop {
            if let Some(received) = self.buffered()? {
                return Ok(received);
            }
            self.read().await?;
        }
    }

    /// The next message, if enough of it has arrived. All errors are fatal.
    pub(crate) fn buffered(&mut self) -> Result<Option<Received>> {
        match self.skip_large_message() {
            Some(tag) => Ok(Some(Received::TooLarge(tag))),
            None => Ok(self.decode()?.map(Received::Message)),
        }
    }

    /// Starts to drop the next message if it is over the limit, and returns its tag. Before authentication, such a message is fatal.
    fn skip_large_message(&mut self) -> Option<u8> {
        let (&[tag, length @ ..], _) = self.input.split_first_chunk::<5>().filter(|_| self.max_message_bytes == MAX_MESSAGE_BYTES)?;
        let length = u32::from_be_bytes(length) as usize;
        (b"QPBd".contains(&tag) && (MAX_MESSAGE_BYTES + 1..=MAX_SKIPPED_BYTES).contains(&length)).then(|| {
            self.skipped = 1 + length;
            self.drop_skipped();
            tag
        })
    }

    fn drop_skipped(&mut self) {
        let dropped = self.skipped.min(self.input.len());
        self.input.advance(dropped);
        self.skipped -= dropped;
    }

    fn decode(&mut self) -> Result<Option<PgWireFrontendMessage>> {
        if !self.context.awaiting_frontend_startup {
            self.check_frame()?;
            if self.input.first() == Some(&b'p') {
                return Ok(self.password());
            }
        }
        let is_large = self.input.len() > FLUSH_BYTES;
        let message = PgWireFrontendMessage::decode(&mut self.input, &self.context)?;
        self.context.awaiting_frontend_startup &= message.is_none();
        if is_large && self.input.len() < READ_BYTES {
            // An idle connection must not keep the memory of its largest message.
            self.input = self.input[..].into();
        }
        Ok(message)
    }

    /// pgwire limits this message to 10,000 bytes, which a JWT with many groups exceeds. The frame must have been checked.
    fn password(&mut self) -> Option<PgWireFrontendMessage> {
        let (&[_, length @ ..], _) = self.input.split_first_chunk::<5>()?;
        let end = 1 + u32::from_be_bytes(length) as usize;
        let body = (self.input.len() >= end).then(|| self.input.split_to(end).split_off(5))?;
        Some(PgWireFrontendMessage::PasswordMessageFamily(PasswordMessageFamily::Raw(body)))
    }

    /// pgwire accepts a gigabyte and strings without a terminator, and it replaces invalid UTF-8.
    fn check_frame(&self) -> Result<()> {
        let Some((&[tag, length @ ..], rest)) = self.input.split_first_chunk::<5>() else { return Ok(()) };
        let (length, limit) = (u32::from_be_bytes(length) as usize, self.max_message_bytes);
        if !(4..=limit).contains(&length) {
            return Err(PgError::fatal(Reason::ProtocolViolation, format!("invalid message length {length}: send 4 to {limit} bytes")));
        }
        let Some(body) = rest.get(..length - 4) else { return Ok(()) };
        let strings = match tag {
            b'Q' | b'D' | b'C' | b'E' => 1,
            b'P' | b'B' => 2,
            _ => 0,
        };
        let mut parts = body.split_inclusive(|byte| *byte == 0);
        let are_terminated = (0..strings).all(|_| parts.next().is_some_and(|text| text.ends_with(&[0]) && str::from_utf8(text).is_ok()));
        if !are_terminated || (tag == b'Q' && parts.next().is_some()) {
            return Err(PgError::fatal(Reason::ProtocolViolation, "invalid string in message: send UTF-8 that ends in one zero byte"));
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<()> {
        self.input.reserve(READ_BYTES);
        if self.socket.read_buf(&mut self.input).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        self.drop_skipped();
        Ok(())
    }

    /// Runs `work` unless the client disconnects first.
    pub(crate) async fn while_connected<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let disconnect = async {
            while self.input.len() < FLUSH_BYTES {
                self.read().await?;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            outcome = work => outcome,
            error = disconnect => error,
        }
    }

    pub(crate) fn send(&mut self, message: &impl Message) -> Result<()> {
        let start = self.output.len();
        Ok(message.encode(&mut self.output).inspect_err(|_| self.output.truncate(start))?)
    }

    /// Sends a message whose body is written in place. After an error nothing is sent.
    pub(crate) fn send_with(&mut self, tag: u8, body: impl FnOnce(&mut BytesMut) -> Result<()>) -> Result<()> {
        let start = self.output.len();
        self.output.put_slice(&[tag, 0, 0, 0, 0]);
        let written = body(&mut self.output)
            .and_then(|()| i32::try_from(self.output.len() - start - 1).map_err(|_| PgError::limit("a row has more than 2 GiB")));
        let length = written.inspect_err(|_| self.output.truncate(start))?;
        self.output[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    pub(crate) fn warn(&mut self, reason: Reason, message: &str) -> Result<()> {
        self.send(&NoticeResponse::new(PgError::new(reason, message).fields("WARNING")))
    }

    pub(crate) fn notify(&mut self, message: &str) -> Result<()> {
        let fields = [(b'S', "NOTICE"), (b'V', "NOTICE"), (b'C', "00000"), (b'M', message)];
        self.send(&NoticeResponse::new(fields.map(|(tag, text)| (tag, text.replace('\0', "\\0"))).into()))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.output.len() >= FLUSH_BYTES
    }

    pub(crate) async fn flush(&mut self) -> Result<()> {
        let is_large = self.output.len() > 2 * FLUSH_BYTES;
        let write = async {
            self.socket.write_all_buf(&mut self.output).await?;
            self.socket.flush().await
        };
        tokio::time::timeout(STALL_TIMEOUT, write).await.map_err(io::Error::from)??;
        if is_large {
            self.output = BytesMut::new();
        }
        Ok(())
    }

    /// Ends the connection, and tells the client the reason if there is one.
    pub(crate) async fn close(mut self, reason: Option<PgError>) {
        let close = async {
            if let Some(reason) = reason.filter(|error| error.reason != Reason::ConnectionFailure) {
                self.send(&ErrorResponse::new(reason.fields("FATAL")))?;
            }
            self.flush().await?;
            self.socket.shutdown().await?;
            // Closing a socket with unread bytes resets it, which can discard the error.
            Ok::<_, PgError>(tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await?)
        };
        // The client may be gone already.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
    }
}
