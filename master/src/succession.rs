//! Succession: lets a process continue the Raft node of its data folder only if no other copy of that folder does or did.
//!
//! Two processes with one node id could vote twice in a term, and an old copy would forget entries that its node has acknowledged.

use crate::offload;
use crate::raft::{self, Disk, NodeId, Raft};
use common::identity::tenure::{Claim, RENEWAL_INTERVAL, Tenure};
use common::store::SharedStore;
use common::{Error, ErrorKind, Reason, Result};
use protocol::rpc::net::SharedNet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// The key of the folder's claim.
const CLAIM: &str = "tenure";
/// A process that accepts a connection and is silent for this long may be a paused master. It exceeds the connect timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for the last renewal at shutdown.
const LAST_RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that the folder may continue node `id`.
///
/// # Errors
/// `FailedPrecondition` for the copy of a running master's folder, and for an old copy; `Unavailable`, `Corrupt`.
pub(crate) async fn admit(disk: &Disk, store: &SharedStore, net: &SharedNet, id: NodeId, advertise: Option<&str>) -> Result<Tenure> {
    let local = disk.get(CLAIM)?.map(|bytes| Claim::decode(&bytes)).transpose()?;
    let tenure = Tenure::open(store.clone(), format!("master-{id}"), local).await?;
    if let Some(address) = tenure.last_address() {
        match tokio::time::timeout(PROBE_TIMEOUT, raft::is_running(net, id, address)).await {
            Ok(false) => {}
            Ok(true) => {
                let problem = format!("this data folder is a copy of that of master node {id}, which is running at {address}");
                return Err(
                    Error::refused(format!("{problem}: to add a master, start it on an empty folder")).with_reason(Reason::CopiedFolder)
                );
            }
            // A proxy at this master's own address may hold connections until it listens.
            Err(_) if advertise == Some(address) => {}
            Err(_) => {
                let problem = format!("master node {id} last ran at {address}, where a process listens but does not answer");
                return Err(Error::unavailable(format!("{problem}: stop that process, and start again")));
            }
        }
    }
    if tenure.is_superseded() {
        return Err(Error::refused(format!(
            "this data folder is an old copy of that of master node {id}: use the original, or empty this folder and join with \
             `masters`; if no master has its own folder, run `stele master restore` on an empty one"
        ))
        .with_reason(Reason::CopiedFolder));
    }
    Ok(tenure)
}

/// A master's claim on its node id. Clones share it.
#[derive(Clone, Debug)]
pub struct Holder {
    /// Held across the requests of one renewal or check.
    tenure: Arc<Mutex<Tenure>>,
    address: String,
}

impl Holder {
    /// Claims the node id, before Raft starts.
    ///
    /// # Errors
    /// `Fenced` if another copy of the folder was first; `Unavailable`.
    pub(crate) async fn take(tenure: Tenure, disk: &Disk, address: String) -> Result<Self> {
        let holder = Self { tenure: Arc::new(Mutex::new(tenure)), address };
        holder.renew(disk).await?;
        Ok(holder)
    }

    /// # Errors
    /// `Fenced` if another process has claimed the node id; `Unavailable`.
    pub(crate) async fn check(&self) -> Result<()> {
        self.tenure.lock().await.check().await
    }

    /// Renews the claim whenever the log or the vote has changed, which outdates all copies. It reports a takeover to `fenced`.
    pub(crate) async fn keep(self, disk: Disk, raft: Raft, mut stop: watch::Receiver<bool>, fenced: watch::Sender<Option<Error>>) {
        let progress = || {
            let metrics = raft.metrics();
            let metrics = metrics.borrow();
            (metrics.vote, metrics.last_log_index)
        };
        let mut claimed = None;
        let renewals = async {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                let reached = Some(progress());
                if reached == claimed {
                    continue;
                }
                match self.renew(&disk).await {
                    Ok(()) => claimed = reached,
                    Err(e) if e.kind == ErrorKind::Fenced => return e,
                    Err(e) => tracing::warn!(error = %e, "cannot renew the claim of the data folder; will retry"),
                }
            }
        };
        let taken_over = tokio::select! {
            why = renewals => Some(why),
            _ = stop.wait_for(|stop| *stop) => None,
        };
        match taken_over {
            Some(why) => drop(fenced.send_replace(Some(why))),
            None => drop(tokio::time::timeout(LAST_RENEWAL_TIMEOUT, self.renew(&disk)).await),
        }
    }

    async fn renew(&self, disk: &Disk) -> Result<()> {
        let mut tenure = self.tenure.lock().await;
        let claim = tenure.prepare(&self.address);
        let (disk, encoded) = (disk.clone(), claim.encode());
        offload::run(disk.waits(), move || disk.put(&[(CLAIM, encoded.as_slice())])).await?;
        tenure.commit(claim).await
    }
}
