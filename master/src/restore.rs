//! Disaster recovery (`stele master restore`): builds a new single-node Raft group from the newest checkpoint, after all masters
//! have lost their volumes.
//!
//! The order of the steps prevents two live groups for one cluster:
//!
//! 1. Check that the data folder is empty and that no master of the checkpoint's group is reachable.
//! 2. Read the newest checkpoint and all manifests, and bring the state up to date.
//! 3. Write the result as the next checkpoint, with a much higher term. Only one of two concurrent restores succeeds, and a
//!    master that is still alive finds itself fenced.
//! 4. Store the state on disk in one write.

use crate::bootstrap::{self, PeerState};
use crate::identity::{self, Identity};
use crate::raft::{self, Applied, Disk, NodeId};
use crate::state::{self, ManifestSummary, RESTORE_GAP, RestoreSummary, StoreInventory};
use common::ids::{Incarnation, ServerId};
use common::register::Register;
use common::store::{SharedStore, failed};
use common::time::Micros;
use common::transaction::TransactionId;
use common::{Error, Result, store};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use openraft::{CommittedLeaderId, LogId};
use protocol::config::MasterConfig;
use protocol::rpc::Json;
use protocol::rpc::channel;
use protocol::rpc::master::Command;
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::net::SharedNet;
use std::collections::BTreeSet;
use std::error::Error as _;
use std::time::Duration;
use storage::format::{Manifest, NO_SEGMENT};
use storage::procedures::{names_of, newest_manifest, tablets};

/// A process that accepts a connection but does not reply within this time may be a paused master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Manifests that are read concurrently.
const MAX_CONCURRENT_READS: usize = 16;

/// What was done.
#[derive(Clone, Debug)]
pub struct Report {
    /// The cluster's id.
    pub cluster: String,
    /// The number of the new master.
    pub node: NodeId,
    /// The entry that the copy ended with.
    pub copied: u64,
    /// What the state has.
    pub restored: RestoreSummary,
}

/// Restores the state of the cluster in `config.store` into the empty folder `config.data_dir`.
///
/// # Errors
/// `FailedPrecondition` if a master of the cluster is reached, the folder is not empty, the store has no cluster or no copy, or
/// somebody else has restored it just now; `Corrupt` for a damaged copy or manifest; `Unavailable`.
pub async fn restore(config: &MasterConfig, net: &SharedNet, now: Micros) -> Result<Report> {
    if config.bootstrap {
        bootstrap::listed_address(config)?;
    }
    let disk = Disk::open(&config.data_dir)?;
    identity::check_empty(&disk)?;
    if common::identity::is_uninitialized_folder(&config.store) {
        return Err(no_cluster());
    }
    restore_onto(config, &disk, store::open_private(&config.store)?, net, now).await
}

fn no_cluster() -> Error {
    Error::refused("the object store has no `cluster/identity`: there is no cluster to restore; correct `store`")
}

/// As [`restore`], with this empty disk and this store instead of those in `config`.
///
/// # Errors
/// As there.
pub async fn restore_onto(config: &MasterConfig, disk: &Disk, store: SharedStore, net: &SharedNet, now: Micros) -> Result<Report> {
    store::prove_create_if_absent(&store).await?;
    let cluster = identity::read_store(&store).await?.ok_or_else(no_cluster)?;
    let register = crate::checkpoint::register(store.clone());
    let no_copy = || Error::refused("the object store has no copy of the masters' state under `cluster/raft`: nothing can be restored");
    let newest = register.newest().await?.ok_or_else(no_copy)?;
    let mut applied = crate::checkpoint::load(&register, &newest).await?;
    for address in applied.addresses() {
        check_unreachable(net, &address).await?;
    }
    let found = scan_store(&store).await?;
    let copied = applied.index();
    let restored = state::restore(&mut applied.state, &found, now);
    let address = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
    let (last, node) = beginning(&applied, newest.epoch);
    let next = Applied::beginning(last, node, address, applied.state);
    claim(&register, newest.number + 1, last.leader_id.term, &next).await?;
    let values = identity::values(&cluster, node);
    raft::begin_with(disk, &next, &values.each_ref().map(|(key, value)| (*key, value.as_slice())))?;
    let Identity { cluster } = cluster;
    Ok(Report { cluster, node, copied, restored })
}

/// The entry that the new group begins with, and the number of its node: far above all that the old one can have reached.
fn beginning(copy: &Applied, epoch: u64) -> (LogId<NodeId>, NodeId) {
    let term = copy.last.map_or(0, |last| last.leader_id.term).max(epoch) + RESTORE_GAP;
    let index = copy.index() + RESTORE_GAP;
    // Numbers of nodes are indexes of entries, so this one is nobody's.
    (LogId::new(CommittedLeaderId::new(term, index), index), index)
}

async fn claim(register: &Register, number: u64, term: u64, state: &Applied) -> Result<()> {
    if register.put(number, term, &state.encode()?).await? {
        return Ok(());
    }
    Err(Error::refused(format!(
        "object '{}' was created during the restore: check whether a master or another restore of this cluster is running",
        register.path(number)
    )))
}

/// Checks that no master is running at `address`. One that waits with an empty data folder may keep running.
///
/// # Errors
/// `FailedPrecondition` if somebody listens there who may be a master.
async fn check_unreachable(net: &SharedNet, address: &str) -> Result<()> {
    if matches!(bootstrap::probe(net, address).await, PeerState::Waiting(_)) {
        return Ok(());
    }
    let Ok(connected) = channel::connect(net, address).await else { return Ok(()) };
    let mut client = MasterClient::new(connected);
    let answer = match tokio::time::timeout(PROBE_TIMEOUT, client.submit(Json::of_command(&Command::ListMasters)?)).await {
        Ok(Ok(_)) => "answers",
        // What has no cause on this side was said by the other one.
        Ok(Err(status)) if status.source().is_none() => "answers",
        Ok(Err(_)) => return Ok(()),
        Err(_) => "listens, but does not answer",
    };
    Err(Error::refused(format!(
        "a master at {address} {answer}: the cluster's state is not lost; let new masters join it with `masters`, or stop that master permanently first"
    )))
}

/// Reads the newest manifests and lists the WALs in the object store.
async fn scan_store(store: &SharedStore) -> Result<StoreInventory> {
    let mut found = StoreInventory::default();
    let read = |tablet| newest_manifest(store, tablet);
    let mut all = futures::stream::iter(tablets(store).await?).map(read).buffer_unordered(MAX_CONCURRENT_READS);
    while let Some(manifest) = all.try_next().await? {
        found.manifests.extend(manifest.map(|m| (m.tablet, summarize(&m))));
    }
    found.logs = logs(store).await?;
    Ok(found)
}

fn summarize(m: &Manifest) -> ManifestSummary {
    let writer = |log: &storage::format::LogName| (log.server, log.incarnation);
    ManifestSummary {
        table: m.table,
        epoch: m.epoch,
        incarnations: [writer(&m.owner), writer(&m.log)],
        log: (m.log_from != NO_SEGMENT).then(|| writer(&m.log)),
        staged: m.staged.iter().map(|s| s.run).filter(|run| TransactionId::of_run(*run).is_none()).collect(),
        sstables: names_of(m),
    }
}

/// The incarnations whose logs lie in the store.
async fn logs(store: &SharedStore) -> Result<BTreeSet<(ServerId, Incarnation)>> {
    let folder = Path::from("log");
    let mut incarnations = BTreeSet::new();
    let numbered = |p: &Path| p.filename().and_then(|name| name.parse::<u64>().ok());
    let servers = store.list_with_delimiter(Some(&folder)).await.map_err(|e| failed("list", &folder, &e))?;
    for server in &servers.common_prefixes {
        let Some(id) = numbered(server) else { continue };
        let listed = store.list_with_delimiter(Some(server)).await.map_err(|e| failed("list", server, &e))?;
        incarnations.extend(listed.common_prefixes.iter().filter_map(numbered).map(|incarnation| (ServerId(id), Incarnation(incarnation))));
    }
    Ok(incarnations)
}
