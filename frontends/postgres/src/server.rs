//! The listener: accepts connections up to a limit, and waits for them at shutdown.

use crate::backend::{Backend, CatalogCache};
use crate::cancel::CancelRegistry;
use crate::error::{PgError, Result};
use crate::limits::STARTUP_TIMEOUT;
use crate::session::Session;
use crate::settings::Settings;
use crate::startup::{self, Login, Request};
use common::Reason;
use common::metrics::{Counter, Gauge, counter, gauge};
use gateway::frontend::Frontend;
use protocol::config::PostgresConfig;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Sockets beyond the limit on sessions, for logins and cancel requests.
const SPARE_SOCKETS: usize = 256;
/// The pause after a failed accept, which usually means that file descriptors have run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

static CONNECTIONS: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_postgres_connections", "Open PostgreSQL sessions"));
static PROTOCOL_ERRORS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_postgres_protocol_errors", "PostgreSQL connections closed after a malformed message"));

struct Server {
    frontend: Frontend,
    config: PostgresConfig,
    sessions: Semaphore,
    cancels: Arc<CancelRegistry>,
    catalogs: Arc<CatalogCache>,
}

/// Counts one session until it is dropped.
struct Slot<'a> {
    _permit: SemaphorePermit<'a>,
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        CONNECTIONS.dec();
    }
}

/// Serves a non-blocking listener until the gateway stops. Running statements then finish, and each connection ends with `57P01`.
pub async fn serve(frontend: Frontend, listener: std::net::TcpListener, config: PostgresConfig) {
    LazyLock::force(&CONNECTIONS);
    LazyLock::force(&PROTOCOL_ERRORS);
    let listener = match with_keepalive(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot serve the PostgreSQL port"),
    };
    let max_sessions = config.pg_max_connections.min(Semaphore::MAX_PERMITS);
    let (sessions, cancels, catalogs) = (Semaphore::new(max_sessions), Arc::default(), Arc::default());
    let (server, mut connections) = (Arc::new(Server { frontend, config, sessions, cancels, catalogs }), JoinSet::new());
    let mut abandoned = Box::pin(gateway::frontend::ddl::drop_abandoned_tables(server.frontend.app().cluster.clone()));
    loop {
        tokio::select! {
            () = &mut abandoned => {}
            () = server.frontend.stopping().cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < max_sessions + SPARE_SOCKETS => match accepted {
                Ok((socket, peer)) => drop(connections.spawn(server.clone().connection(socket, peer.ip()))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a PostgreSQL connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Accepted sockets inherit the option, so the session of a client that has vanished ends.
fn with_keepalive(listener: std::net::TcpListener) -> io::Result<TcpListener> {
    TcpSocket::from_std_stream(std::os::fd::OwnedFd::from(listener.try_clone()?).into()).set_keepalive(true)?;
    TcpListener::from_std(listener)
}

impl Server {
    async fn connection(self: Arc<Self>, socket: TcpStream, peer: IpAddr) {
        let (deadline, stop) = (Instant::now() + STARTUP_TIMEOUT, self.frontend.stopping());
        let Some(Ok(Ok((mut wire, has_tls)))) = stop.run_until_cancelled(timeout_at(deadline, startup::negotiate(socket))).await else {
            return;
        };
        let request = timeout_at(deadline, startup::read_request(&mut wire, &self.frontend, has_tls, peer));
        let outcome = match stop.run_until_cancelled(request).await {
            Some(Ok(Ok(Request::Login(login)))) => self.session(&mut wire, login, has_tls).await,
            Some(Ok(Ok(Request::Cancel(key)))) => return self.cancels.cancel(&self.frontend, key).await,
            Some(Ok(Err(error))) => Err(error),
            Some(Err(_)) | None => Ok(()),
        };
        if outcome.as_ref().is_err_and(|error| error.reason == Reason::ProtocolViolation) {
            PROTOCOL_ERRORS.inc();
        }
        wire.close(outcome.err()).await;
    }

    fn admit(&self) -> Result<Slot<'_>> {
        let limit = self.config.pg_max_connections;
        let message = || format!("too many clients already: this gateway has {limit} connections; close some, or raise pg_max_connections");
        let permit = self.sessions.try_acquire().map_err(|_| PgError::fatal(Reason::TooManyConnections, message()))?;
        CONNECTIONS.inc();
        Ok(Slot { _permit: permit })
    }

    async fn session(&self, wire: &mut crate::wire::Wire, login: Login, has_tls: bool) -> Result<()> {
        let _slot = self.admit()?;
        let Login { client, user, database, settings } = login;
        let (frontend, catalogs, cancel) = (self.frontend.clone(), self.catalogs.clone(), self.cancels.register(&user, &database));
        let backend = Backend { frontend, client, user, database, cancel, catalogs, own_writes: Default::default() };
        let switch = |is_on: bool| if is_on { "on" } else { "off" };
        let max_connections = self.config.pg_max_connections.to_string();
        let facts = [
            ("session_authorization", backend.user.as_str()),
            ("is_superuser", switch(backend.caller()?.is_admin())),
            ("ssl", switch(has_tls)),
            ("max_connections", &max_connections),
        ];
        let idle_limit = Some(Duration::from_secs(self.config.pg_idle_transaction_seconds)).filter(|limit| !limit.is_zero());
        let session = Session::new(wire, &backend, Settings::new(&facts, &settings)?);
        tokio::select! {
            biased;
            () = backend.cancel.session.termination.notified() => {
                Err(PgError::fatal(Reason::AdminShutdown, "terminating connection due to administrator command"))
            }
            outcome = session.serve(idle_limit) => outcome,
        }
    }
}
