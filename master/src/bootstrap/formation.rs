//! Automatic bootstrap: makes an empty data folder the founder or a new member of the cluster in the object store.
//!
//! Each round reads the identity object first and asks the peers second. A founder claims [`Claim::Founding`] before it creates
//! that object. An identity followed by [`Claim::Empty`] from all masters therefore proves that all data folders are lost.

use super::census::{self, Claim, PeerState};
use super::waiting::WaitingServer;
use crate::identity::{self, Identity};
use crate::raft::{Disk, NodeId};
use common::identity::{IDENTITY_OBJECT, is_uninitialized_folder};
use common::store::{self, SharedStore};
use common::{Error, ErrorKind, Reason, Result};
use protocol::config::MasterConfig;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::{Json, channel, peer_check};
use protocol::runtime::RuntimeEnv;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The delay between two rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of one request for a node id.
const NODE_ID_TIMEOUT: Duration = Duration::from_secs(5);
/// A master that finds all folders empty keeps answering for this long, so that its peers reach the same conclusion.
const EXIT_DELAY: Duration = Duration::from_secs(2);

/// The outcome of one round.
enum Round {
    /// The data folder belongs to the cluster.
    Done,
    /// The reason for another round.
    Wait(String),
}

/// Validates `masters` for `bootstrap`, and returns this master's own entry.
///
/// # Errors
/// `InvalidArgument` for a malformed or repeated address, or if this master is not listed.
pub(crate) fn listed_address(config: &MasterConfig) -> Result<String> {
    let mut seen = BTreeSet::new();
    for address in &config.masters {
        if !address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)) {
            return Err(Error::invalid(format!("'{address}' in `masters` is not an address: write host:port")));
        }
        if !seen.insert(address) {
            return Err(Error::invalid(format!("`masters` lists {address} twice: list each master once")));
        }
    }
    let own = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
    if !config.masters.contains(&own) {
        return Err(Error::invalid(format!(
            "with `bootstrap`, `masters` must list this master's address {own}, but it is [{}]: correct `masters` or `advertise`",
            config.masters.join(", ")
        )));
    }
    Ok(own)
}

/// Listens, and waits without a deadline until the data folder belongs to the store's cluster. Returns the listener.
///
/// # Errors
/// `InvalidArgument` as [`listed_address`]; `FailedPrecondition` if store, folder and peers are not of one cluster, or all data
/// folders are lost; `Unavailable` if the store or the address cannot be used; `Corrupt`.
pub(crate) async fn form_cluster(config: &MasterConfig, disk: &Disk, env: &RuntimeEnv) -> Result<WaitingServer> {
    let formation = Formation::new(config, disk, env)?;
    let taken = |e| Error::unavailable(format!("cannot listen on {}: {e}", config.listen));
    let server = WaitingServer::start(env.net.listen(config.listen).await.map_err(taken)?, formation.address.clone());
    if formation.member_of().await?.is_none() {
        server.set_claim(Some(if identity::has_candidate(disk)? { Claim::Founding } else { Claim::Empty }));
        while let Round::Wait(reason) = formation.round(&server).await? {
            server.set_reason(reason);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        server.set_claim(None);
    }
    Ok(server)
}

/// `stele master init` with `bootstrap`: founds the cluster without a majority, unless the store has one. Returns the cluster id.
///
/// # Errors
/// As [`form_cluster`].
pub(super) async fn initialize(config: &MasterConfig, disk: &Disk, env: &RuntimeEnv) -> Result<String> {
    let formation = Formation::new(config, disk, env)?;
    if let Some(mine) = formation.member_of().await? {
        return Ok(mine.cluster);
    }
    let peers = formation.peers().await;
    let cluster = match (formation.stored_identity().await?, peers.iter().find(|(_, state)| matches!(state, PeerState::Running(_)))) {
        (Some(cluster), _) => cluster,
        (None, Some((address, _))) => return Err(formation.wrong_store(address)),
        (None, None) => identity::offer_candidate(disk, formation.store().await?).await?,
    };
    identity::adopt_candidate(disk, &cluster)?;
    Ok(cluster.cluster)
}

struct Formation<'a> {
    config: &'a MasterConfig,
    disk: &'a Disk,
    env: &'a RuntimeEnv,
    /// This master's entry in `masters`.
    address: String,
    /// Opened on first use, because opening creates a missing folder.
    store: OnceCell<SharedStore>,
}

impl<'a> Formation<'a> {
    fn new(config: &'a MasterConfig, disk: &'a Disk, env: &'a RuntimeEnv) -> Result<Self> {
        Ok(Self { config, disk, env, address: listed_address(config)?, store: OnceCell::new() })
    }

    async fn store(&self) -> Result<&SharedStore> {
        self.store.get_or_try_init(|| self.open_store()).await
    }

    async fn open_store(&self) -> Result<SharedStore> {
        let opened = self.env.open_store(&self.config.store)?;
        // A missing bucket looks like an empty one. The proof names that cause.
        store::prove_create_if_absent(&opened).await?;
        Ok(opened)
    }

    async fn stored_identity(&self) -> Result<Option<Identity>> {
        if self.env.store.is_none() && is_uninitialized_folder(&self.config.store) {
            return Ok(None);
        }
        identity::read_store(self.store().await?).await
    }

    async fn peers(&self) -> Vec<(String, PeerState)> {
        let others: Vec<String> = self.config.masters.iter().filter(|other| **other != self.address).cloned().collect();
        census::probe_all(&self.env.net, others).await
    }

    /// The cluster of the data folder, which must be that of the store. `None` if the folder is empty.
    async fn member_of(&self) -> Result<Option<Identity>> {
        let Some((mine, _)) = identity::read_folder(self.disk)? else {
            return identity::check_empty(self.disk).map(|()| None);
        };
        match self.stored_identity().await? {
            Some(stored) if stored == mine => Ok(Some(mine)),
            Some(stored) => Err(identity::store_of_other_cluster(&mine, &stored)),
            None => Err(identity::store_without_identity(&mine)),
        }
    }

    async fn round(&self, server: &WaitingServer) -> Result<Round> {
        let stored = self.stored_identity().await?;
        let peers = self.peers().await;
        match stored {
            Some(cluster) => self.join(&cluster, &peers, server).await,
            None => self.found(&peers, server).await,
        }
    }

    /// A round on a store without an identity.
    async fn found(&self, peers: &[(String, PeerState)], server: &WaitingServer) -> Result<Round> {
        if let Some(address) = addresses(peers, |state| matches!(state, PeerState::Running(Some(_)))).first() {
            // That master may have founded the cluster since the store was read.
            if self.stored_identity().await?.is_none() {
                return Err(self.wrong_store(address));
            }
        }
        if let Some(reason) = obstacle_to_founding(peers) {
            return Ok(Round::Wait(format!("object store '{}' has no cluster; {reason}", self.config.store)));
        }
        server.set_claim(Some(Claim::Founding));
        let winner = identity::offer_candidate(self.disk, self.store().await?).await?;
        if identity::adopt_candidate(self.disk, &winner)? {
            return Ok(Round::Done);
        }
        Ok(Round::Wait(format!("another master has founded cluster {}", winner.cluster)))
    }

    /// A round on a store with an identity.
    async fn join(&self, cluster: &Identity, peers: &[(String, PeerState)], server: &WaitingServer) -> Result<Round> {
        if identity::adopt_candidate(self.disk, cluster)? {
            return Ok(Round::Done);
        }
        server.set_claim(Some(Claim::Empty));
        if peers.iter().all(|(_, state)| *state == PeerState::Waiting(Claim::Empty)) {
            let error = self.all_folders_lost(cluster).await?;
            server.set_reason(error.message.clone());
            if !peers.is_empty() {
                tokio::time::sleep(EXIT_DELAY).await;
            }
            return Err(error);
        }
        let mut cause = "no member answers".to_owned();
        for address in addresses(peers, |state| matches!(state, PeerState::Running(_))) {
            match tokio::time::timeout(NODE_ID_TIMEOUT, self.request_node_id(cluster, &address)).await {
                Ok(Ok(node)) => return identity::save(self.disk, cluster, node).map(|()| Round::Done),
                Ok(Err(e)) if e.kind == ErrorKind::FailedPrecondition => return Err(e),
                Ok(Err(e)) => cause = format!("master {address}: {}", e.message),
                Err(_) => cause = format!("master {address} does not answer"),
            }
        }
        Ok(Round::Wait(format!(
            "waiting to join cluster {} ({cause}); if a majority of the data folders is lost, use `stele master restore`",
            cluster.cluster
        )))
    }

    async fn request_node_id(&self, cluster: &Identity, address: &str) -> Result<NodeId> {
        let net = peer_check::bind(self.env.net.clone(), cluster.cluster.as_str().into());
        let request = Json::of_command(&Command::NewMaster { cluster: cluster.cluster.clone() })?;
        let mut client = MasterClient::new(channel::connect(&net, address).await?);
        let response = client.submit(request).await.map_err(|status| peer_check::master_error(address, status))?;
        match response.into_inner().to_reply()? {
            Reply::NewMaster { node } => Ok(node),
            other => Err(Error::internal(format!("unexpected reply to a request for a node id: {other:?}"))),
        }
    }

    fn wrong_store(&self, running: &str) -> Error {
        Error::refused(format!(
            "master {running} belongs to a cluster, but object store '{}' has no `{IDENTITY_OBJECT}`: correct `store` or `masters`",
            self.config.store
        ))
    }

    async fn all_folders_lost(&self, cluster: &Identity) -> Result<Error> {
        let checkpoints = crate::checkpoint::register(self.store().await?.clone());
        let remedy = match checkpoints.newest().await? {
            Some(_) => "run `stele master restore` with the settings of one master, then start all masters",
            None => "the store has no checkpoint for `stele master restore`, so set `store` to an empty bucket or prefix",
        };
        Ok(Error::refused(format!(
            "object store '{}' belongs to cluster {}, but the data folders of all masters are empty: {remedy}",
            self.config.store, cluster.cluster
        ))
        .with_reason(Reason::RestoreNeeded))
    }
}

fn addresses(peers: &[(String, PeerState)], matches: fn(&PeerState) -> bool) -> Vec<String> {
    peers.iter().filter(|(_, state)| matches(state)).map(|(address, _)| address.clone()).collect()
}

/// Why an empty master may not found a cluster, given the answers of all other masters.
fn obstacle_to_founding(peers: &[(String, PeerState)]) -> Option<String> {
    if let Some(address) = addresses(peers, |state| matches!(state, PeerState::Running(_))).first() {
        return Some(format!("{address} answers but does not report an empty data folder: check `store` and `masters`"));
    }
    let unreachable = addresses(peers, |state| *state == PeerState::Unreachable);
    let masters = peers.len() + 1;
    let has_majority = (masters - unreachable.len()) * 2 > masters;
    (!has_majority)
        .then(|| format!("waiting for a majority of the {masters} masters to found one; unreachable: {}", unreachable.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn founding_needs_a_majority_without_a_cluster_and_no_running_peer() {
        let may_found = |states: &[&PeerState]| {
            let peers: Vec<_> = states.iter().map(|state| ("a:1".to_owned(), (*state).clone())).collect();
            obstacle_to_founding(&peers).is_none()
        };
        let (empty, founding) = (PeerState::Waiting(Claim::Empty), PeerState::Waiting(Claim::Founding));
        let (down, unnamed) = (PeerState::Unreachable, PeerState::Running(None));
        assert!(may_found(&[]));
        assert!(may_found(&[&empty, &down]));
        assert!(may_found(&[&founding, &down]));
        assert!(!may_found(&[&down]));
        assert!(!may_found(&[&down, &down]));
        assert!(!may_found(&[&empty, &down, &down]));
        assert!(!may_found(&[&empty, &unnamed]));
    }

    #[test]
    fn the_list_must_name_this_master_once() {
        let check = |masters: &[&str]| {
            let base = MasterConfig::new("0.0.0.0:7700".parse().unwrap(), "/data".into(), "/store".into());
            let masters = masters.iter().map(ToString::to_string).collect();
            listed_address(&MasterConfig { advertise: Some("a:7700".into()), masters, bootstrap: true, ..base })
        };
        assert_eq!(check(&["a:7700", "b:7700"]).unwrap(), "a:7700");
        assert!(check(&[]).unwrap_err().message.contains("`advertise`"));
        assert!(check(&["b:7700"]).unwrap_err().message.contains("a:7700"));
        assert!(check(&["a:7700", "a:7700"]).unwrap_err().message.contains("twice"));
        assert!(check(&["a:7700", "b"]).unwrap_err().message.contains("host:port"));
    }
}
