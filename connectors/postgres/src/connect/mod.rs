//! Connections to PostgreSQL: `options` are those of libpq, `socket` opens one to a server, and SQL clients run on top of it.

mod options;
mod socket;

pub(crate) use options::NAMES as OPTIONS;
pub(crate) use socket::{Channel, Endpoint, Socket};

use connector_api::{Connection, Failure, FailureKind, Result};
use options::Options;
use socket::Negotiated;
use std::error::Error;
use std::ops::Deref;
use std::sync::Arc;
use tokio::task::AbortHandle;
use tokio_postgres::Config;
use tokio_postgres::config::{SslMode, SslNegotiation};

const DEFAULT_PORT: u16 = 5432;
const ACCEPTS_WRITES: &str = "select where not pg_is_in_recovery() and current_setting('transaction_read_only') = 'off'";

/// A SQL connection that closes when it is dropped, even during a statement.
pub(crate) struct Client {
    client: tokio_postgres::Client,
    task: AbortHandle,
    /// The way to open more connections to the same server.
    pub endpoint: Arc<Endpoint>,
}

impl Client {
    /// Logs in to the first host that accepts it. Of several hosts, that is the primary.
    pub async fn connect(connection: &Connection) -> Result<Self> {
        let (options, mut problems) = (Options::parse(connection)?, Vec::new());
        for (host, port) in &connection.address.hosts {
            for &encryption in &options.encryptions {
                let (connection, options, port) = (connection.clone(), options.clone(), port.unwrap_or(DEFAULT_PORT));
                match Self::open_suitable(Endpoint { connection, options, host: host.clone(), port, encryption }).await {
                    Err(failure) if failure.kind == FailureKind::Transient => problems.push(failure.message),
                    outcome => return outcome,
                }
            }
        }
        problems.dedup();
        Err(Failure::transient(problems.join("; ")))
    }

    async fn open_suitable(endpoint: Endpoint) -> Result<Self> {
        let client = Self::open(Arc::new(endpoint)).await?;
        let Endpoint { host, port, options, .. } = &*client.endpoint;
        if options.needs_writes && client.query_typed(ACCEPTS_WRITES, &[]).await.map_err(failure)?.is_empty() {
            return Err(Failure::transient(format!("{host}:{port} accepts no writes: name the primary")));
        }
        Ok(client)
    }

    pub async fn open(endpoint: Arc<Endpoint>) -> Result<Self> {
        let (mut config, options) = (Config::new(), &endpoint.options);
        config.user(endpoint.user()?).dbname(endpoint.database()?).application_name(&options.application_name);
        // These two make the library call `Negotiated`, and send nothing.
        config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct).channel_binding(options.channel_binding);
        if let Some(password) = &endpoint.connection.password {
            config.password(password.expose());
        }
        if let Some(text) = &options.server_options {
            config.options(text);
        }
        let login = async { config.connect_raw(endpoint.open(Ok).await?, Negotiated).await.map_err(failure) };
        let (client, io) = endpoint.in_time(login).await?;
        Ok(Self { client, task: tokio::spawn(io).abort_handle(), endpoint })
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
