//! Connections to PostgreSQL: the socket and its TLS, and SQL clients on top of it.

use bytes::BytesMut;
use connector_api::{Connection, Failure, Result};
use std::error::Error;
use std::ops::Deref;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Config, NoTls};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const APPLICATION_NAME: &str = "stele";

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for S {}

/// A SQL connection that closes when it is dropped, even during a statement.
pub(crate) struct Client {
    client: tokio_postgres::Client,
    task: AbortHandle,
}

impl Client {
    pub async fn connect(connection: &Connection) -> Result<Self> {
        let mut config = Config::new();
        // The socket is already encrypted, if it has to be.
        config.user(user(connection)?).dbname(database(connection)?).application_name(APPLICATION_NAME).ssl_mode(SslMode::Disable);
        if let Some(password) = &connection.password {
            config.password(password.expose());
        }
        let (client, io) = in_time(async { config.connect_raw(socket(connection, Ok).await?, NoTls).await.map_err(failure) }).await?;
        Ok(Self { client, task: tokio::spawn(io).abort_handle() })
    }

    /// Runs statements that return nothing.
    pub async fn run(&self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).await.map_err(failure)
    }
}

impl Deref for Client {
    type Target = tokio_postgres::Client;

    fn deref(&self) -> &Self::Target {
        &self.client
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Leaves out the server's detail, which can quote a row.
pub(crate) fn failure(error: tokio_postgres::Error) -> Failure {
    Failure::transient(match (error.as_db_error(), error.source()) {
        (Some(reported), _) => format!("PostgreSQL: {}", reported.message()),
        (None, Some(cause)) => format!("PostgreSQL: {error}: {cause}"),
        (None, None) => format!("PostgreSQL: {error}"),
    })
}

pub(crate) fn user(connection: &Connection) -> Result<&str> {
    connection.address.user.as_deref().ok_or_else(|| Failure::incompatible("the url has no user: write postgres://USER@HOST/DATABASE"))
}

pub(crate) fn database(connection: &Connection) -> Result<&str> {
    let name = Some(connection.address.database.as_str()).filter(|name| !name.is_empty());
    name.ok_or_else(|| Failure::incompatible("the url has no database: write postgres://USER@HOST/DATABASE"))
}

/// Limits the time of a login.
pub(crate) async fn in_time<T>(login: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Failure::transient(format!("PostgreSQL has not answered in {CONNECT_TIMEOUT:?}: check the url and the firewall"));
    tokio::time::timeout(CONNECT_TIMEOUT, login).await.map_err(late)?
}

/// A socket that is ready for the startup message. `wrap` adds a layer below TLS.
pub(crate) async fn socket<S: Socket + 'static>(
    connection: &Connection,
    wrap: fn(TcpStream) -> std::io::Result<S>,
) -> Result<Box<dyn Socket>> {
    let [(host, port)] = connection.address.hosts.as_slice() else {
        return Err(Failure::incompatible("the url must have one host: name the primary"));
    };
    let port = port.unwrap_or(DEFAULT_PORT);
    let unreachable = |e| Failure::transient(format!("cannot connect to {host}:{port}: {e}"));
    let stream = TcpStream::connect((host.as_str(), port)).await.map_err(unreachable)?;
    stream.set_nodelay(true)?;
    let mut stream = wrap(stream)?;
    let Some(tls) = &connection.tls else { return Ok(Box::new(stream)) };
    let mut request = BytesMut::new();
    postgres_protocol::message::frontend::ssl_request(&mut request);
    stream.write_all(&request).await?;
    if stream.read_u8().await? != b'S' {
        return Err(Failure::transient(format!("{host}:{port} offers no TLS: set ssl = on there, or remove `tls` from the connection")));
    }
    let name = ServerName::try_from(host.clone()).map_err(Failure::incompatible)?;
    Ok(Box::new(TlsConnector::from(tls.client_config()?).connect(name, stream).await.map_err(unreachable)?))
}
