//! Replication connections. `tokio-postgres` has neither their startup parameter nor their two-way `COPY`.

mod coalescing;

use super::encoding::Encoding;
use super::position::WalPosition;
use super::values::SESSION_SETTINGS;
use crate::connect::{Channel, Endpoint, Socket};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coalescing::CoalescingSocket;
use connector_api::{Failure, Result, Secret};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::backend::{COPY_DATA_TAG, ErrorResponseBody, Header, Message};
use postgres_protocol::message::frontend;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio_postgres::config::ChannelBinding as BindingMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::fallible_iterator::FallibleIterator;
use tokio_postgres::types::PgLsn;

const COPY_BOTH_TAG: u8 = b'W';
const HEADER_BYTES: usize = 5;
const READ_BYTES: usize = 128 << 10;

pub(super) struct Replication {
    reader: Reader,
    writer: Writer,
    /// The server's system identifier and timeline.
    pub server: String,
}

pub(super) struct Reader {
    socket: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
    /// The bytes that have arrived.
    pub received: u64,
}

pub(super) struct Writer(WriteHalf<Box<dyn Socket>>);

impl Replication {
    pub async fn connect(endpoint: &Endpoint, encoding: Encoding) -> Result<Self> {
        let login = async {
            let Channel { socket, binding } = endpoint.open(CoalescingSocket::buffered).await?;
            let (socket, writer) = tokio::io::split(socket);
            let reader = Reader { socket, buffer: BytesMut::new(), received: 0 };
            let mut this = Self { reader, writer: Writer(writer), server: String::new() };
            this.start_up(endpoint, encoding).await?;
            this.log_in(endpoint, binding).await?;
            this.command::<0>(SESSION_SETTINGS).await?;
            this.server = this.command::<2>("IDENTIFY_SYSTEM").await?.join("/");
            Ok(this)
        };
        endpoint.in_time(login).await
    }

    async fn start_up(&mut self, endpoint: &Endpoint, encoding: Encoding) -> Result<()> {
        let mut parameters = vec![
            ("user", endpoint.user()?),
            ("database", endpoint.database()?),
            ("replication", "database"),
            ("client_encoding", encoding.wire_name()),
            ("application_name", endpoint.options.application_name.as_str()),
        ];
        parameters.extend(endpoint.options.server_options.as_deref().map(|text| ("options", text)));
        let mut message = BytesMut::new();
        frontend::startup_message(parameters, &mut message)?;
        self.writer.write(&message).await
    }

    async fn log_in(&mut self, endpoint: &Endpoint, binding: Option<Vec<u8>>) -> Result<()> {
        let (user, password) = (endpoint.user()?, endpoint.connection.password.as_ref().map_or("", Secret::expose).as_bytes());
        let binding = binding.filter(|_| endpoint.options.channel_binding != BindingMode::Disable);
        let needs_binding = endpoint.options.channel_binding == BindingMode::Require;
        let unbound =
            || Failure::transient("the server does not use channel binding: use scram-sha-256 with TLS, or remove channel_binding");
        let (mut scram, mut is_bound, mut is_proven) = (ScramSha256::new(password, ChannelBinding::unsupported()), false, false);
        loop {
            match self.reader.message().await? {
                Message::AuthenticationCleartextPassword | Message::AuthenticationMd5Password(_) if needs_binding => return Err(unbound()),
                Message::AuthenticationOk | Message::ReadyForQuery(_) if needs_binding && !is_proven => return Err(unbound()),
                Message::AuthenticationCleartextPassword => self.writer.send(|out| frontend::password_message(password, out)).await?,
                Message::AuthenticationMd5Password(body) => {
                    let hash = md5_hash(user.as_bytes(), password, body.salt());
                    self.writer.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                Message::AuthenticationSasl(body) => {
                    let is_offered = body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256_PLUS))?;
                    let (mechanism, channel) = match binding.clone() {
                        Some(hash) if is_offered => (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash)),
                        _ if needs_binding => return Err(unbound()),
                        Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                        None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
                    };
                    (scram, is_bound) = (ScramSha256::new(password, channel), mechanism == SCRAM_SHA_256_PLUS);
                    self.writer.send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out)).await?;
                }
                Message::AuthenticationSaslContinue(_) if needs_binding && !is_bound => return Err(unbound()),
                Message::AuthenticationSaslContinue(body) => {
                    scram.update(body.data())?;
                    self.writer.send(|out| frontend::sasl_response(scram.message(), out)).await?;
                }
                Message::AuthenticationSaslFinal(body) => is_proven = scram.finish(body.data()).map(|()| true)?,
                Message::AuthenticationOk | Message::BackendKeyData(_) | Message::ParameterStatus(_) | Message::NoticeResponse(_) => {}
                Message::ReadyForQuery(_) => return Ok(()),
                _ => return Err(Failure::transient("the server's authentication method is not supported: use scram-sha-256 or cert")),
            }
        }
    }

    /// A stored position, which must be of this server.
    pub fn locate(&self, stored: &str) -> Result<WalPosition> {
        match WalPosition::parse(stored)? {
            position if position.history.server == self.server => Ok(position),
            _ => Err(Failure::history_lost("the server was replaced, restored or promoted")),
        }
    }

    /// Runs a command, and returns the first `N` values of its result.
    pub async fn command<const N: usize>(&mut self, command: &str) -> Result<[String; N]> {
        self.writer.send(|out| frontend::query(command, out)).await?;
        let mut values = Vec::new();
        loop {
            match self.reader.message().await? {
                Message::DataRow(row) => {
                    values = row
                        .ranges()
                        .take(N)
                        .map(|at| Ok(String::from_utf8_lossy(&row.buffer()[at.unwrap_or_default()]).into_owned()))
                        .collect()?;
                }
                Message::ReadyForQuery(_) => return values.try_into().map_err(|_| Failure::transient(format!("{command} has no result"))),
                _ => {}
            }
        }
    }

    /// Sends a `START_REPLICATION` command, and waits for the stream to begin.
    pub async fn start(mut self, command: &str) -> Result<(Reader, Writer)> {
        self.writer.send(|out| frontend::query(command, out)).await?;
        self.reader.body_of(COPY_BOTH_TAG).await?;
        Ok((self.reader, self.writer))
    }
}

impl Reader {
    /// The next message of the stream, if all of it has arrived.
    pub fn buffered(&mut self) -> Option<Bytes> {
        let length = Header::parse(&self.buffer).ok()?.filter(|header| header.tag() == COPY_DATA_TAG)?.len() as usize + 1;
        (length <= self.buffer.len()).then(|| self.take(length))
    }

    fn take(&mut self, length: usize) -> Bytes {
        self.buffer.advance(HEADER_BYTES);
        self.buffer.split_to(length - HEADER_BYTES).freeze()
    }

    /// The next message of the stream. It is cancel safe.
    pub async fn next(&mut self) -> Result<Bytes> {
        self.body_of(COPY_DATA_TAG).await
    }

    async fn body_of(&mut self, tag: u8) -> Result<Bytes> {
        loop {
            let length = self.fill().await?;
            if self.buffer[0] == tag {
                return Ok(self.take(length));
            }
            if !matches!(self.message().await?, Message::NoticeResponse(_) | Message::ParameterStatus(_)) {
                return Err(closed());
            }
        }
    }

    async fn message(&mut self) -> Result<Message> {
        self.fill().await?;
        match Message::parse(&mut self.buffer)?.ok_or_else(closed)? {
            Message::ErrorResponse(body) => Err(reported(&body)),
            message => Ok(message),
        }
    }

    /// Reads until the buffer starts with a whole message, and returns its length.
    async fn fill(&mut self) -> Result<usize> {
        loop {
            if let Some(length) = Header::parse(&self.buffer)?.map(|header| header.len() as usize + 1)
                && length <= self.buffer.len()
            {
                return Ok(length);
            }
            // The socket is outside the reactor, so a long backlog would never let the feedback run.
            tokio::task::coop::consume_budget().await;
            self.buffer.reserve(READ_BYTES);
            match self.socket.read_buf(&mut self.buffer).await? {
                0 => return Err(closed()),
                bytes => self.received += bytes as u64,
            }
        }
    }
}

impl Writer {
    /// Lets the server discard its WAL before `lsn`, and asks it for a keepalive. It ignores the LSN 0.
    pub async fn confirm(&mut self, lsn: PgLsn) -> Result<()> {
        let mut status = vec![b'r'];
        // The written, flushed and applied positions, and the client's time, which is optional.
        for field in [lsn.into(), lsn.into(), lsn.into(), 0] {
            status.put_u64(field);
        }
        status.put_u8(1);
        self.send(|out| frontend::CopyData::new(status.as_slice()).map(|message| message.write(out))).await
    }

    async fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let mut out = BytesMut::new();
        encode(&mut out)?;
        self.write(&out).await
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).await?;
        Ok(self.0.flush().await?)
    }
}

fn closed() -> Failure {
    Failure::transient("PostgreSQL has closed the replication connection")
}

fn reported(body: &ErrorResponseBody) -> Failure {
    let field = |kind: u8| {
        let found = body.fields().find(|field| Ok(field.type_() == kind)).ok().flatten();
        found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default()
    };
    let message = format!("PostgreSQL: {}", field(b'M'));
    let code = SqlState::from_code(&field(b'C'));
    if [SqlState::UNTRANSLATABLE_CHARACTER, SqlState::CHARACTER_NOT_IN_REPERTOIRE].contains(&code) {
        return Failure::history_lost("the WAL has a value that PostgreSQL cannot convert to UTF-8");
    }
    // The slot, the publication or a WAL segment is missing.
    if [SqlState::UNDEFINED_OBJECT, SqlState::UNDEFINED_FILE].contains(&code) {
        Failure::history_lost(message)
    } else {
        Failure::transient(message)
    }
}
