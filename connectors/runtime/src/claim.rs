//! Connector claims: a replicated record that its holder rewrites by compare-and-swap.
//!
//! Every state change is committed together with the claim, so a former holder changes nothing. Safety depends on no clock.

use cluster_client::Cluster;
use common::time::Timing;
use common::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::connectors::{CLAIM_TTL, ClaimRecord, ConnectorId, ConnectorState, Control, Report};
use protocol::rpc::master::Command;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const _: () = assert!(RENEWAL_INTERVAL.as_millis() * 3 < CLAIM_TTL.as_millis());
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A commit can lose against an earlier one that was cancelled in flight.
const COMMIT_ATTEMPTS: usize = 3;

/// The exclusive right to run one connector.
pub struct Claim {
    cluster: Arc<Cluster>,
    id: ConnectorId,
    epoch: u64,
    /// The value of the next commit. Never held across an await.
    record: Mutex<ClaimRecord>,
    /// The time of the last commit. Held during a commit.
    committed: tokio::sync::Mutex<Instant>,
}

impl Claim {
    /// Waits until the claim is free or has expired, and takes it.
    pub(crate) async fn acquire(cluster: &Arc<Cluster>, id: &ConnectorId, worker: &str) -> Self {
        let (mut seen, mut since) = (0, Instant::now());
        loop {
            let (version, old) = inherited(&cluster.catalog(), id);
            if version != seen {
                (seen, since) = (version, Instant::now());
            }
            if old.worker.is_none() || since.elapsed() >= Timing::current().connector_claim_ttl {
                let epoch = next_epoch(cluster, old.epoch);
                let record = Mutex::new(ClaimRecord { worker: Some(worker.to_owned()), epoch, ..old });
                let claim = Self { cluster: cluster.clone(), id: id.clone(), epoch, record, committed: Instant::now().into() };
                match claim.take(version).await {
                    Ok(()) => return claim,
                    Err(error) => tracing::debug!(connector = %id, %error, "cannot take a claim"),
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Rewrites the definition unchanged, so that a deleted connector gets no claim.
    async fn take(&self, version: u64) -> Result<()> {
        let key = self.id.definition_key();
        let definition = self.cluster.catalog().record(&key).cloned().ok_or_else(|| Error::not_found("the connector was removed"))?;
        self.submit(version, &[RecordWrite { key, value: Some(definition.value.clone()), expected: Some(definition.version) }]).await
    }

    /// Reads or changes the status. The next commit or renewal publishes it.
    pub fn report<T>(&self, change: impl FnOnce(&mut Report) -> T) -> T {
        change(&mut self.record.lock().report)
    }

    /// One part of the connector's committed state.
    ///
    /// # Errors
    /// `Internal` if it is not a `T`.
    pub fn state<T: DeserializeOwned>(&self, part: &str) -> Result<Option<T>> {
        self.cluster.catalog().record(&self.id.state_key(part)).map(|record| record.parse()).transpose()
    }

    /// The write that replaces one part of the state.
    ///
    /// # Errors
    /// As [`RecordWrite::put`].
    pub fn put(&self, part: &str, value: &impl Serialize) -> Result<RecordWrite> {
        RecordWrite::put(self.id.state_key(part), value)
    }

    /// Writes records atomically, if the claim is still held. No earlier commit can take effect afterwards.
    ///
    /// # Errors
    /// `Fenced` if the claim is lost; `Unavailable` if the outcome is unknown.
    pub async fn commit(&self, writes: Vec<RecordWrite>) -> Result<()> {
        let (mut committed, mut attempts) = (self.committed.lock().await, 1);
        while let Err(error) = self.submit(self.held_version()?, &writes).await {
            if attempts == COMMIT_ATTEMPTS || !matches!(error.kind, ErrorKind::FailedPrecondition | ErrorKind::Unavailable) {
                return Err(error);
            }
            attempts += 1;
            sleep(POLL_INTERVAL).await;
        }
        *committed = Instant::now();
        Ok(())
    }

    async fn submit(&self, version: u64, writes: &[RecordWrite]) -> Result<()> {
        let record = ClaimRecord { nonce: rand::random(), ..self.record.lock().clone() };
        let claim = RecordWrite::put(self.id.claim_key(), &record)?.if_version(version);
        self.cluster.submit(Command::write_records([&[claim], writes].concat())).await.map(drop)
    }

    fn held_version(&self) -> Result<u64> {
        let (version, record) = stored(&self.cluster.catalog(), &self.id);
        if record.epoch == self.epoch { Ok(version) } else { Err(Error::fenced("another process has taken the connector's claim")) }
    }

    /// Renews the claim until it is lost.
    pub(crate) async fn keep(&self) {
        while self.held_version().is_ok() {
            let is_due = self.committed.lock().await.elapsed() >= RENEWAL_INTERVAL;
            if is_due && let Err(error) = self.commit(Vec::new()).await {
                tracing::debug!(connector = %self.id, %error, "cannot renew a claim");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets another process take the claim at once. If that fails, the claim expires.
    pub(crate) async fn release(&self) {
        self.record.lock().worker = None;
        let _ = tokio::time::timeout(RENEWAL_INTERVAL, self.commit(Vec::new())).await;
    }
}

fn stored(catalog: &Catalog, id: &ConnectorId) -> (u64, ClaimRecord) {
    catalog.record(&id.claim_key()).map(|record| (record.version, record.parse().unwrap_or_default())).unwrap_or_default()
}

/// The claim that a new holder continues. A connector that was paused without a holder, as by a restore, must not show as starting.
fn inherited(catalog: &Catalog, id: &ConnectorId) -> (u64, ClaimRecord) {
    let (version, mut record) = stored(catalog, id);
    if Control::of(catalog, id).paused {
        record.report.enter(ConnectorState::Paused);
        record.report.revision = id.revision(catalog);
    }
    (version, record)
}

/// An epoch above `last`. It follows the clock, so that it also exceeds the epochs of deleted or restored records.
pub(crate) fn next_epoch(cluster: &Cluster, last: u64) -> u64 {
    (last + 1).max(cluster.clock().now().0.unsigned_abs())
}
