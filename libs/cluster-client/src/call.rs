//! Tablet RPCs with timeouts and retries.
//!
//! A table, a tablet and a request go in, and the response of the tablet's current owner comes out. An attempt is abandoned when
//! it times out or when the catalog shows that the tablet has changed owner. Retries use exponential backoff.

use super::Cluster;
use super::view::View;
use common::backoff::Backoff;
use common::ids::{Epoch, ServerId, TableId, TabletId};
use common::{Error, ErrorKind, Result};
use protocol::catalog::Tablet;
use protocol::rpc::in_process::Peer;
use protocol::rpc::tablet::Target;
use protocol::rpc::tablets_service::tablets_client::TabletsClient;
use std::time::Duration;
use tonic::{Code, Response, Status};

/// How long a request is retried while its tablet moves, restarts or applies backpressure.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of one attempt, for a stuck server. A dead server is noticed sooner, through its connection.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for a request that builds SSTables. On an overloaded server, a repetition would only add to the load.
pub(super) const BULK_TIMEOUT: Duration = Duration::from_secs(300);

/// After a tablet has moved, a live former owner gets this long to answer. A dead one gets no time.
const MOVE_GRACE: Duration = Duration::from_secs(2);

pub(super) type Client = TabletsClient<Peer>;

/// The assignment of a tablet under which a request was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    table: TableId,
    tablet: TabletId,
    /// `None` for a read replica, which outlasts owners, and for a call to several tablets.
    epoch: Option<Epoch>,
    server: Option<ServerId>,
}

impl Route {
    /// The current assignment of `tablet`.
    pub(super) fn of(tablet: &Tablet) -> Self {
        Self { table: tablet.table, tablet: tablet.id, epoch: Some(tablet.epoch), server: tablet.server }
    }

    pub(super) fn to_replica(target: Target, server: ServerId) -> Self {
        Self { table: target.table_id(), tablet: target.tablet_id(), epoch: None, server: Some(server) }
    }

    /// The route of a call to several tablets of this one's server. It is stale only when that server is dead.
    pub(super) fn to_its_server(self) -> Self {
        Self { epoch: None, ..self }
    }

    /// Whether the tablet has since been moved, split, merged or taken from its owner.
    pub(super) fn is_stale(&self, view: &View) -> bool {
        let Some(epoch) = self.epoch else { return !self.server_is_live(view) };
        view.tablet(self.table, self.tablet).is_none_or(|now| (now.epoch, now.server) != (epoch, self.server))
    }

    fn server_is_live(&self, view: &View) -> bool {
        self.server.is_some_and(|server| view.catalog().servers.contains_key(&server))
    }
}

impl Cluster {
    /// A client of the server that owns a tablet now.
    pub(super) fn client(&self, table: TableId, tablet: TabletId) -> Result<(Client, Route)> {
        self.client_on(table, tablet, false)
    }

    /// The same over another connection.
    pub(super) fn spare_client(&self, table: TableId, tablet: TabletId) -> Result<(Client, Route)> {
        self.client_on(table, tablet, true)
    }

    fn client_on(&self, table: TableId, tablet: TabletId, spare: bool) -> Result<(Client, Route)> {
        // `NotMine` says that the request was not sent.
        self.check_catalog_age().map_err(|e| Error::not_mine(e.message))?;
        let view = self.view();
        let client = self.channels.tablets(view.address(table, tablet)?, spare)?;
        let (epoch, server) = view.tablet(table, tablet).map(|t| (t.epoch, t.server)).unwrap_or_default();
        Ok((client, Route { table, tablet, epoch: Some(epoch), server }))
    }

    /// Waits for the answer of a tablet's server, until the attempt times out or the tablet has left that server.
    ///
    /// # Errors
    /// The server's error; `Unavailable` if there is no answer, in which case the outcome is unknown.
    pub(super) fn answered<T>(&self, route: Route, call: impl Future<Output = Result<T, Status>>) -> impl Future<Output = Result<T>> {
        self.answered_within(ATTEMPT_TIMEOUT, route, call)
    }

    /// As [`Self::answered`], with this timeout.
    pub(super) async fn answered_within<T>(
        &self,
        timeout: Duration,
        route: Route,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T> {
        let tablet = route.tablet;
        tokio::select! {
            biased;
            answer = call => answer.map_err(|status| self.call_error(route, status)),
            () = self.abandoned(route) => Err(Error::unavailable(format!("tablet {tablet} has moved, and its former server is not responding"))),
            () = tokio::time::sleep(timeout) => {
                Err(Error::unavailable(format!("{} has not responded for {} s", self.describe(route), timeout.as_secs())))
            }
        }
    }

    /// Errors of a tablet server carry details. Without them, these codes mean a broken connection or a reset stream.
    fn call_error(&self, route: Route, status: Status) -> Error {
        if status.details().is_empty() && matches!(status.code(), Code::Internal | Code::Cancelled | Code::Unavailable | Code::Unknown) {
            return Error::unavailable(format!("cannot reach {}: {}", self.describe(route), status.message()));
        }
        status.into()
    }

    fn describe(&self, route: Route) -> String {
        let catalog = self.catalog();
        match route.server.and_then(|id| catalog.servers.get(&id)) {
            Some(server) => format!("tablet server {} at {} (tablet {})", server.id, server.address, route.tablet),
            None => format!("the server of tablet {}", route.tablet),
        }
    }

    /// Resolves when an answer over `route` is no longer worth waiting for.
    async fn abandoned(&self, route: Route) {
        let mut view = self.view.clone();
        let live = view.wait_for(|view| route.is_stale(view)).await.map(|view| route.server_is_live(&view));
        match live {
            Ok(true) => tokio::time::sleep(MOVE_GRACE).await,
            Ok(false) => {}
            Err(_) => std::future::pending().await,
        }
    }

    /// Waits a little before another try, shorter if the catalog changes; false if the retry deadline has passed.
    pub(super) async fn wait(&self, backoff: &mut Backoff, error: &Error) -> bool {
        let mut view = self.view.clone();
        view.mark_unchanged();
        let sooner = async {
            // A closed watch means that the process goes down: it says nothing new.
            if error.kind == ErrorKind::ResourceExhausted || view.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        backoff.sleep_or_wake(error.retry_after, sooner).await
    }

    /// As [`Self::wait`] for a stream, whose retry period starts at its first failure since it last made progress.
    pub(super) async fn wait_to_resume(&self, backoff: &mut Option<Backoff>, error: &Error) -> bool {
        self.wait(backoff.get_or_insert_with(|| Backoff::with_timeout(RETRY_TIMEOUT)), error).await
    }

    /// Calls the owner of a tablet until it answers, for as long as [`RETRY_TIMEOUT`]. Only for calls that are harmless when repeated.
    pub(super) async fn call<T, F>(&self, table: TableId, tablet: TabletId, send: impl Fn(Client, Target) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_routed(table, tablet, send).await.map(|(answer, _)| answer)
    }

    /// As [`Self::call`], with the route that a streamed answer continues on.
    pub(super) async fn call_routed<T, F>(&self, table: TableId, tablet: TabletId, send: impl Fn(Client, Target) -> F) -> Result<(T, Route)>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_within(ATTEMPT_TIMEOUT, table, tablet, send).await
    }

    /// As [`Self::call_routed`], with this timeout for each attempt.
    pub(super) async fn call_within<T, F>(
        &self,
        timeout: Duration,
        table: TableId,
        tablet: TabletId,
        send: impl Fn(Client, Target) -> F,
    ) -> Result<(T, Route)>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
        loop {
            let error = match self.client(table, tablet) {
                Ok((client, route)) => match self.answered_within(timeout, route, send(client, Target::new(table, tablet))).await {
                    Ok(response) => return Ok((response.into_inner(), route)),
                    Err(e) => e,
                },
                Err(e) => e,
            };
            let gone = self.view().tablet(table, tablet).is_none();
            if gone || !is_transient(&error) || !self.wait(&mut backoff, &error).await {
                return Err(error);
            }
        }
    }
}

/// Whether the same call may succeed on a retry.
pub(super) fn is_transient(error: &Error) -> bool {
    error.is_retryable() || error.kind == ErrorKind::Unavailable
}
