//! Succession: lets a process continue the server of its data folder only if no other copy of that folder does or did.
//!
//! It runs before the engine opens, because recovery fences and deletes the WALs of earlier incarnations.

use crate::heartbeat::Masters;
use crate::host::Host;
use crate::identity::{DataDir, Identity, save_claim};
use common::identity::tenure::{RENEWAL_INTERVAL, Tenure, server_identity};
use common::ids::ServerId;
use common::store::SharedStore;
use common::threads::Threads;
use common::{Error, ErrorKind, Result};
use protocol::config::{LogKind, TabletServerConfig};
use protocol::rpc::master::{Command, Reply, ServerView};
use protocol::rpc::net::SharedNet;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout of a connection to the previous process, and of a question to the masters.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// A heartbeat that arrives this long after the folder was locked is not a late one of the folder's previous process.
const HEARTBEAT_DELAY: Duration = Duration::from_secs(2);
/// How long a start waits for the masters to tell whether the previous process has ended.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The state of the process that last had the folder's identity.
enum Predecessor {
    Ended,
    /// It sends heartbeats from this address.
    Running(String),
    /// The masters know a later incarnation than the folder.
    Replaced,
}

/// A server's claim on its identity.
#[derive(Debug)]
pub struct Holder {
    tenure: Tenure,
    folder: PathBuf,
    address: String,
    threads: Threads,
}

/// Checks that the folder may continue its server. An old copy without a WAL forgets its identity, and so becomes a new server.
///
/// # Errors
/// `FailedPrecondition` for the copy of a running server's folder, and for an old copy with a WAL; `Unavailable`.
pub async fn admit(config: &TabletServerConfig, net: &SharedNet, data: &DataDir, store: &SharedStore) -> Result<()> {
    let Some(known) = data.identity()? else { return Ok(()) };
    let (tenure, server, folder) = (open(data, store, known.server).await?, known.server, config.data_dir.display());
    let is_old = tenure.is_superseded() || data.is_marked_as_copy();
    let found =
        if is_old && data.has_wal() { Predecessor::Replaced } else { predecessor(config, net, &known, tenure.last_address()).await? };
    match found {
        Predecessor::Ended if !is_old => Ok(()),
        Predecessor::Running(address) => {
            // A restart must not take over when the original stops, because this WAL lacks the original's later writes.
            if data.has_wal() && matches!(dial(net, &address).await, Some(Ok(()))) {
                data.mark_as_copy()?;
            }
            Err(Error::refused(format!(
                "data folder '{folder}' is a copy of that of tablet server {server}, which is running at {address}: to add a server, \
                 start it on an empty folder"
            )))
        }
        _ if data.has_wal() => Err(Error::refused(format!(
            "data folder '{folder}' is an old copy of that of tablet server {server}, so its WAL may lack acknowledged writes: start \
             that server on its own folder, and this one on an empty folder; if the original is lost, run `stele admin abandon-wal {server}`"
        ))),
        _ => {
            tracing::warn!(server = server.0, "the data folder is an old copy of this server's; it starts as a new server");
            data.forget_identity()
        }
    }
}

async fn open(data: &DataDir, store: &SharedStore, server: ServerId) -> Result<Tenure> {
    Tenure::open(store.clone(), server_identity(server), data.claim()?).await
}

async fn predecessor(config: &TabletServerConfig, net: &SharedNet, known: &Identity, address: Option<&str>) -> Result<Predecessor> {
    let (began, masters) = (Instant::now(), Masters::new(net.clone(), config.masters.clone()));
    let reached = match address {
        Some(address) => dial(net, address).await,
        None => None,
    };
    if matches!(&reached, Some(Err(e)) if e.kind() == std::io::ErrorKind::ConnectionRefused) {
        return Ok(Predecessor::Ended);
    }
    while began.elapsed() < WAIT_TIMEOUT {
        let waited = began.elapsed();
        let is_late = |silent_ms: u64| Duration::from_millis(silent_ms) + HEARTBEAT_DELAY < waited;
        match listed(&masters, known.server).await {
            Some(Some(view)) if view.live && view.silent_ms.is_some_and(is_late) => return Ok(Predecessor::Running(view.address)),
            Some(Some(view)) if view.live => {}
            Some(Some(view)) if view.incarnation > known.incarnation => return Ok(Predecessor::Replaced),
            Some(_) => return Ok(Predecessor::Ended),
            // A proxy at this server's own address accepts connections for nobody.
            None if address.is_none() || config.advertise.as_deref() == address => return Ok(Predecessor::Ended),
            // A process that is out of reach may serve without masters. Only a WAL in the object store can be fenced.
            None if !matches!(reached, Some(Ok(()))) && config.log != LogKind::Disk => return Ok(Predecessor::Ended),
            None => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Error::unavailable(format!(
        "no master has told within {} s whether tablet server {} still runs at {}: start the masters, or stop that process",
        WAIT_TIMEOUT.as_secs(),
        known.server,
        address.unwrap_or("its last address")
    )))
}

/// `None` after a timeout.
async fn dial(net: &SharedNet, address: &str) -> Option<std::io::Result<()>> {
    timeout(PROBE_TIMEOUT, net.dial(address.to_owned())).await.ok().map(|connected| connected.map(drop))
}

/// The leader's view of a server, which it omits for a dead one without tablets. The outer `None`: no leader has answered.
async fn listed(masters: &Masters, server: ServerId) -> Option<Option<ServerView>> {
    match timeout(PROBE_TIMEOUT, masters.submit(&Command::ListServers)).await {
        Ok(Ok(Reply::Servers { servers })) => Some(servers.into_iter().find(|view| view.id == server)),
        _ => None,
    }
}

impl Holder {
    /// Claims the identity of `server`, before its next incarnation is chosen.
    ///
    /// # Errors
    /// `FailedPrecondition` or `Fenced` if another copy of the folder was first; `Unavailable`.
    pub async fn take(data: &DataDir, store: &SharedStore, server: ServerId, address: &str, threads: Threads) -> Result<Self> {
        let tenure = open(data, store, server).await?;
        if tenure.is_superseded() {
            return Err(Error::refused(format!("tablet server {server} has just started on another copy of this data folder")));
        }
        let mut holder = Self { tenure, folder: data.path().to_owned(), address: address.to_owned(), threads };
        holder.renew().await?;
        Ok(holder)
    }

    /// Renews the claim whenever the WAL on disk has grown, which outdates all copies. Returns if another process has the identity.
    pub async fn keep(&mut self, host: &Host) -> Error {
        let mut claimed = 0;
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let written = host.engine.usage().wal_written_bytes;
            if written == claimed || !host.volume.has_wal {
                continue;
            }
            match self.renew().await {
                Ok(()) => claimed = written,
                Err(e) if e.kind == ErrorKind::Fenced => return e,
                Err(e) => tracing::warn!(error = %e, "cannot renew the claim of the data folder; will retry"),
            }
        }
    }

    async fn renew(&mut self) -> Result<()> {
        let claim = self.tenure.prepare(&self.address);
        let (folder, saved) = (self.folder.clone(), claim.clone());
        if self.threads == Threads::Own {
            let saving = tokio::task::spawn_blocking(move || save_claim(&folder, &saved));
            saving.await.map_err(|e| Error::internal(format!("saving a claim ended early: {e}")))??;
        } else {
            save_claim(&folder, &saved)?;
        }
        self.tenure.commit(claim).await
    }
}
