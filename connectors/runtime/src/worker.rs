//! Connector workers: the trait that sources and exports implement, and the retry loop around it.

use crate::claim::Claim;
use crate::declaration::Declaration;
use crate::stored_letters;
use cluster_client::Cluster;
use common::backoff::exponential_delay;
use connector_api::{Connection, Failure, FailureKind, Result, Secrets};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::connectors::{Connector, ConnectorState, Control};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const BASE_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// The length of an error in the status.
const MAX_ERROR_CHARS: usize = 2000;

/// Runs the connectors of one kind. Any call is cancelled if the claim is lost, or if the definition, an operator's request or
/// a [`Declaration`] changes.
///
/// It does not use `async_trait`, which would be slow to compile here: see `docs/design/build.md`.
pub trait Worker: Send + Sync {
    /// Runs one attempt. `Ok` starts the next one. The worker calls [`Report::enter`](protocol::connectors::Report::enter) on progress.
    fn run<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>>;

    /// What the connector's tables declare now.
    fn declarations<'a>(&'a self, cluster: &'a Arc<Cluster>, connector: &'a Connector) -> BoxFuture<'a, Vec<Declaration>>;

    /// Is called every few seconds while the connector is paused.
    fn idle<'a>(&'a self, _context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    /// Cleans up after a removed connector. It is retried until it succeeds.
    fn teardown<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>>;
}

/// One connector under its claim.
pub struct Context {
    /// The cluster client.
    pub cluster: Arc<Cluster>,
    /// The definition.
    pub connector: Connector,
    /// What its tables declare about personal data.
    pub declarations: Vec<Declaration>,
    /// The requests of operators.
    pub control: Control,
    /// Stores the state and the status.
    pub claim: Arc<Claim>,
    /// The secrets of this process.
    pub secrets: Secrets,
}

impl Context {
    /// The connection with the present values of its secrets.
    ///
    /// # Errors
    /// As [`Secrets::resolve`].
    pub fn connection(&self) -> Result<Connection> {
        self.secrets.resolve(&self.connector.connection)
    }

    /// Runs attempts with backoff until the connector pauses, and then idles. It never returns.
    pub(crate) async fn drive(&self, worker: &dyn Worker, revision: u64) {
        let (mut is_paused, mut retries) = (self.control.paused && !self.connector.removed, 0_u32);
        self.claim.report(|report| {
            report.enter(if is_paused { ConnectorState::Paused } else { ConnectorState::Starting });
            report.revision = revision;
        });
        while !is_paused {
            let outcome = AssertUnwindSafe(self.attempt(worker)).catch_unwind().await;
            retries = if self.claim.report(|report| report.error.is_some()) { retries.saturating_add(1) } else { 0 };
            if let Err(failure) = outcome.unwrap_or_else(|_| Err(Failure::transient("the worker panicked: see the log"))) {
                is_paused = failure.kind == FailureKind::Incompatible && !self.connector.removed;
                self.record(failure, if is_paused { ConnectorState::Paused } else { ConnectorState::Failing });
            }
            sleep(exponential_delay(BASE_RETRY_DELAY, MAX_RETRY_DELAY, retries)).await;
        }
        loop {
            if let Err(error) = worker.idle(self).await.and(self.follow_declarations().await) {
                tracing::debug!(connector = %self.connector.id, %error, "cannot maintain a paused connector");
            }
            sleep(IDLE_INTERVAL).await;
        }
    }

    async fn attempt(&self, worker: &dyn Worker) -> Result<()> {
        // This settles any commit that the previous attempt has left in flight, before the state is read.
        self.claim.commit(Vec::new()).await?;
        let catalog = self.cluster.catalog();
        if !Connector::find(&catalog, &self.connector.id)?.removed {
            self.follow_declarations().await?;
            return worker.run(self).await;
        }
        worker.teardown(self).await?;
        Ok(self.claim.commit(self.connector.id.deletion(&catalog)).await?)
    }

    async fn follow_declarations(&self) -> Result<()> {
        stored_letters::follow(&self.cluster, &self.claim, &self.connector.id.dead_letter_table(), &self.declarations).await
    }

    fn record(&self, mut failure: Failure, state: ConnectorState) {
        if let Ok(connection) = self.connection() {
            failure = connection.redact(failure);
        }
        let message: String = failure.message.chars().take(MAX_ERROR_CHARS).collect();
        self.claim.report(|report| {
            let (since, previous) = report.error.take().unwrap_or((self.cluster.clock().now(), String::new()));
            if previous != message {
                tracing::warn!(connector = %self.connector.id, error = message, "a connector is {}", state.name());
            }
            (report.state, report.error) = (state, Some((since, message)));
            report.failures += 1;
        });
    }
}

/// Limits the duration of a call to another database.
///
/// # Errors
/// Those of the call, or a transient failure after `limit`.
pub async fn within<T>(limit: Duration, call: impl Future<Output = Result<T>>) -> Result<T> {
    let silent = |_| Failure::transient(format!("the other database has not answered for {} s", limit.as_secs()));
    tokio::time::timeout(limit, call).await.map_err(silent)?
}
