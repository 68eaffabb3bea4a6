//! The catalog watch: applies the master leader's stream of catalog changes to the local view, and records whether a leader is
//! reachable.

use super::channels::Channels;
use super::master::{MASTER_MAX_DELAY, MasterClient};
use super::view::View;
use common::backoff::Backoff;
use common::{Error, ErrorKind, Result};
use protocol::catalog::{Catalog, CatalogChanges};
use protocol::rpc::master::WatchRequest;
use protocol::rpc::{Json, peer_check};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::Streaming;

/// A leader sends a keepalive every 500 ms. After this much silence another master is tried.
/// Tablet server leases (2.5 s) have expired by then.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of the connection to the masters.
#[derive(Clone, Debug, Default)]
pub(super) struct MasterContact {
    /// When a leader was last heard.
    heard: Option<Instant>,
    /// Why the last stream ended.
    error: Option<Error>,
    /// Set for good once all configured masters belong to other clusters.
    pub(super) rejection: Option<Error>,
}

impl MasterContact {
    /// The time since a leader was last heard.
    pub(super) fn silence(&self) -> Option<Duration> {
        self.heard.map(|heard| heard.elapsed())
    }

    /// Fails unless a leader was heard recently.
    pub(super) fn check(&self) -> Result<()> {
        if self.heard.is_some_and(|heard| heard.elapsed() <= KEEPALIVE_TIMEOUT) {
            return Ok(());
        }
        let cause = self.error.as_ref().map_or_else(String::new, |e| format!(": {e}"));
        Err(Error::unavailable(format!("no master leader has answered for {} s{cause}", KEEPALIVE_TIMEOUT.as_secs())))
    }
}

/// Refuses a `masters` list whose reachable members belong to different clusters: the intended cluster cannot be guessed.
pub(super) async fn bind_to_cluster(channels: &Channels, masters: &[String]) -> Result<()> {
    if masters.len() < 2 {
        return Ok(());
    }
    let found = peer_check::identify(channels.net(), masters).await;
    let Some((first, cluster)) = found.first() else { return Ok(()) };
    if let Some((second, other)) = found.iter().find(|(_, other)| other != cluster) {
        return Err(Error::refused(format!(
            "`masters` mixes clusters: {first} belongs to cluster {cluster} and {second} to cluster {other}: list the masters of one cluster"
        )));
    }
    channels.bind(cluster);
    Ok(())
}

/// The background task that keeps the local view current.
pub(super) struct CatalogWatcher {
    pub(super) master: MasterClient,
    pub(super) channels: Channels,
    /// See [`WatchRequest::only`].
    pub(super) only: Option<String>,
    pub(super) views: watch::Sender<Arc<View>>,
    pub(super) contact: watch::Sender<MasterContact>,
}

impl CatalogWatcher {
    /// Runs until the view is dropped, or until all masters belong to other clusters.
    pub(super) async fn run(self) {
        let mut backoff = Backoff::unbounded().with_max_delay(MASTER_MAX_DELAY);
        let mut foreign = BTreeSet::new();
        while !self.views.is_closed() {
            let ((at, address), heard) = (self.master.current(), self.contact.borrow().heard);
            let error = self.follow(address).await.err().unwrap_or_else(|| Error::unavailable("the catalog stream has ended"));
            if error.kind != ErrorKind::FailedPrecondition {
                foreign.remove(address);
                tracing::debug!(%address, %error, "catalog watch ended");
            } else if foreign.insert(address) {
                tracing::warn!(%error, "a master of another cluster or of an incompatible version is ignored");
            }
            let rejected = self.master.addresses().iter().all(|address| foreign.contains(address.as_str()));
            self.contact.send_modify(|contact| (contact.rejection, contact.error) = (rejected.then(|| error.clone()), Some(error)));
            if rejected {
                return;
            }
            if self.contact.borrow().heard != heard {
                backoff = Backoff::unbounded().with_max_delay(MASTER_MAX_DELAY);
            }
            self.master.leave(at);
            backoff.sleep(None).await;
        }
    }

    /// Follows one master until its stream ends. `FailedPrecondition`: it belongs to another cluster.
    async fn follow(&self, address: &str) -> Result<()> {
        let known = self.views.borrow().catalog().version;
        let request = Json::of(&WatchRequest { known, only: self.only.clone(), keepalive: true })?;
        let mut client = self.channels.master(address)?;
        let opened = timeout(KEEPALIVE_TIMEOUT, client.watch(request)).await.map_err(|_| silent(address))?;
        let mut stream = opened.map_err(|status| peer_check::master_error(address, status))?.into_inner();
        let mut received = 0_usize;
        while let Some(message) = self.next_message(address, &mut stream, received).await? {
            received = received.saturating_add(1);
            self.apply(address, message.parse()?)?;
            self.note_contact();
        }
        Ok(())
    }

    async fn next_message(&self, address: &str, stream: &mut Streaming<Json>, received: usize) -> Result<Option<Json>> {
        loop {
            match timeout(KEEPALIVE_TIMEOUT, stream.message()).await {
                Ok(message) => return Ok(message?),
                // The message after the first keepalive may be the whole catalog, which takes long to encode if it is large.
                Err(_) if received >= 2 => return Err(silent(address)),
                Err(_) => {}
            }
        }
    }

    fn apply(&self, address: &str, changes: CatalogChanges) -> Result<()> {
        if let Some(theirs) = &changes.cluster {
            let own = self.channels.bind(theirs);
            if own != theirs {
                return Err(Error::refused(format!(
                    "master {address} belongs to cluster {theirs}, not to cluster {own}: correct `masters`"
                )));
            }
        }
        let old = self.views.borrow().clone();
        if changes.version > old.catalog().version {
            let newer = old.after(changes).ok_or_else(|| Error::unavailable("catalog changes were missed: requesting the full catalog"))?;
            self.views.send_replace(Arc::new(newer));
        } else if let Some(workers) = changes.stage_workers.filter(|workers| *workers != *old.catalog().stage_workers) {
            let catalog = Catalog { stage_workers: Arc::new(workers), ..Catalog::clone(old.catalog()) };
            self.views.send_replace(Arc::new(View::of(catalog)));
        }
        Ok(())
    }

    fn note_contact(&self) {
        // Only a rejection wakes the receivers.
        self.contact.send_if_modified(|contact| {
            (contact.heard, contact.error) = (Some(Instant::now()), None);
            false
        });
    }
}

fn silent(address: &str) -> Error {
    Error::unavailable(format!("master {address} is not responding"))
}
