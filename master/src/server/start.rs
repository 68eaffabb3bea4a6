use super::master_clients::MasterClients;
use super::node::{Node, stopped, until_stopped};
use super::peers::PeerService;
use super::readiness::MasterReadiness;
use super::service::Service;
use super::{admin, backups, join, leader, members, migrate};
use crate::identity::{self, Membership};
use crate::raft::{self, Disk, Started};
use crate::succession::{self, Holder};
use crate::{bootstrap, checkpoint, store_proof};
use common::identity::ClusterId;
use common::limits::MAX_RPC_MESSAGE_BYTES;
use common::{Error, Result, store};
use protocol::config::MasterConfig;
use protocol::rpc::channel::MAX_HEADER_LIST_BYTES;
use protocol::rpc::http_api::HttpApiSlot;
use protocol::rpc::in_process::LocalService;
use protocol::rpc::ingress::IngressLayer;
use protocol::rpc::master_service::master_server::MasterServer;
use protocol::rpc::net::{Listening, SharedNet};
use protocol::rpc::peer_check;
use protocol::rpc::raft_service::raft_server::RaftServer;
use protocol::runtime::RuntimeEnv;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::Server;

/// The limit on each wait during a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A running master node on the runtime that started it.
pub struct Running {
    pub(super) address: SocketAddr,
    pub(super) cluster: String,
    pub(super) node: Arc<Node>,
    pub(super) http: HttpApiSlot,
    disk: Disk,
    /// Receives an error once a restored group or a copy of this node has replaced it, or another member is too old.
    fenced: watch::Receiver<Option<Error>>,
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    /// As [`super::Master::start`], on this disk instead of the folder in `config`, in these surroundings.
    ///
    /// # Errors
    /// As there.
    pub async fn start(config: MasterConfig, disk: Disk, around: RuntimeEnv) -> Result<Self> {
        crate::backup::cluster::Repository::check_settings(&config).await?;
        let waiting = if config.bootstrap { Some(bootstrap::form_cluster(&config, &disk, &around).await?) } else { None };
        if around.store.is_none() {
            identity::check_store_folder(&disk, &config).await?;
        }
        let store = around.open_store(&config.store)?;
        let has_remote_store = around.has_remote_store(&config.store);
        let may_be_copy = around.store.is_none() && !around.owns_store;
        let RuntimeEnv { clock, net, threads, owns_store, .. } = around;
        store::prove_create_if_absent(&store).await?;
        let membership = identity::verify_or_create(&disk, &store, !config.masters.is_empty()).await?;
        let net = peer_check::bind(net, membership.cluster());
        peer_check::check_masters(&net, &config.masters, &membership.cluster()).await?;
        let question = if may_be_copy { Box::pin(store_proof::check(&store, &net, &config)).await? } else { None };
        let clients = MasterClients::new(net.clone());
        let (identity, id) = match membership {
            Membership::Member(identity, id) => (identity, id),
            Membership::New(identity) => {
                let id = join::number(&disk, &identity, &config.masters, &clients).await?;
                (identity, id)
            }
        };
        let tenure = if owns_store { None } else { Some(succession::admit(&disk, &store, &net, id, config.advertise.as_deref()).await?) };
        let taken = |e| Error::unavailable(format!("cannot listen on {}: {e}", config.listen));
        let listening = match waiting {
            Some(waiting) => waiting.into_listening(),
            None => net.listen(config.listen).await.map_err(taken)?,
        };
        let bound = listening.address;
        let address = advertised(&config, bound)?;
        let holder = match tenure {
            Some(tenure) => Some(Holder::take(tenure, &disk, address.clone()).await?),
            None => None,
        };
        let bootstrap_address = identity::is_bootstrap_node(id).then_some(address.as_str());
        let Started { raft, machine, alone, responses } = raft::start(&disk, id, bootstrap_address, net.clone()).await?;
        let (checkpointer, checkpoint_task) =
            checkpoint::open(store.clone(), raft.clone(), id, machine.watch(), alone, holder.clone()).await?;
        let (fence, fenced) = (checkpoint_task.fenced(), checkpoint_task.fenced().subscribe());
        let (stop, stopping) = watch::channel(false);
        let (watch, cluster) = (machine.watch(), identity.cluster.clone());
        let policy = config.clone();
        let node = Node::new(id, raft, responses, watch, clock, threads, checkpointer, store, policy, cluster, clients, stopping.clone());
        let node = Arc::new(node);
        // A former leader of a larger group resumes as leader. Its commits wait for a quorum, and its probes must not.
        if alone {
            leader::reconcile(&node).await;
        }
        let http = HttpApiSlot::default();
        let mut tasks = vec![
            tokio::spawn(leader::run(node.clone())),
            tokio::spawn(backups::run(node.clone())),
            tokio::spawn(until_stopped(&node, leader::wal_gc::run(node.clone()))),
            tokio::spawn(until_stopped(&node, leader::read_replicas::run(node.clone()))),
            tokio::spawn(until_stopped(&node, leader::ended_tablets::run(node.clone()))),
            tokio::spawn(checkpoint_task.run(stopping)),
            tokio::spawn(until_stopped(&node, migrate::refuse_old_members(node.clone(), fence.clone()))),
            tokio::spawn(serve(node.clone(), listening, net, http.clone())),
            tokio::spawn(until_stopped(&node, join::group(node.clone(), address, config.masters))),
            tokio::spawn(members::fitness::run(node.clone(), has_remote_store)),
            tokio::spawn(leader::faults::run(node.clone())),
            tokio::spawn(until_stopped(&node, members::upkeep::run(node.clone()))),
            tokio::spawn(until_stopped(&node, admin::telemetry::run(node.clone()))),
        ];
        tasks.extend(question.map(|question| tokio::spawn(question.repeat(id, node.stop.clone(), fence.clone()))));
        tasks.extend(holder.map(|holder| tokio::spawn(holder.keep(disk.clone(), node.raft.clone(), node.stop.clone(), fence))));
        tracing::info!(address = %bound, cluster = %identity.cluster, node = id, "master started");
        Ok(Self { address: bound, cluster: identity.cluster, node, http, disk, fenced, stop, tasks })
    }

    /// See [`super::Master::failed`].
    pub async fn failed(&self) -> Error {
        let mut fenced = self.fenced.clone();
        tokio::select! {
            Ok(why) = fenced.wait_for(Option::is_some) => why.clone().unwrap_or_else(|| Error::fenced("this group of masters is over")),
            why = self.raft_failed() => why,
        }
    }

    async fn raft_failed(&self) -> Error {
        let mut metrics = self.node.raft.metrics();
        let why = match metrics.wait_for(|m| m.running_state.is_err()).await {
            Ok(m) => m.running_state.as_ref().err().map(ToString::to_string),
            Err(_) => None,
        };
        Error::unavailable(format!(
            "Raft has stopped ({}): if the disk of `data_dir` is full, make room there; then start the master again",
            why.unwrap_or_default()
        ))
    }

    /// See [`super::Master::shutdown`].
    ///
    /// # Errors
    /// As there.
    pub async fn shutdown(self) -> Result<()> {
        self.node.raft.runtime_config().elect(false);
        leader::hand_over(&self.node).await;
        self.stop.send_replace(true);
        for mut task in self.tasks {
            if tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut task).await.is_err() {
                task.abort();
            }
        }
        self.node.raft.shutdown().await.map_err(|e| Error::internal(format!("Raft has panicked: {e}")))?;
        drop(self.node);
        wait_free(self.disk).await;
        Ok(())
    }
}

/// Where the other masters reach this one.
fn advertised(config: &MasterConfig, bound: SocketAddr) -> Result<String> {
    match &config.advertise {
        Some(address) => Ok(address.clone()),
        None if bound.ip().is_unspecified() => {
            Err(Error::invalid(format!("listen {bound} is not an address that others can reach: set advertise to host:port")))
        }
        None => Ok(bound.to_string()),
    }
}

async fn serve(node: Arc<Node>, listening: Listening, net: SharedNet, http: HttpApiSlot) {
    let mut stop = node.stop.clone();
    let ingress =
        IngressLayer { cluster: ClusterId::from(node.cluster.as_str()), readiness: Arc::new(MasterReadiness(Arc::downgrade(&node))) };
    let peers = RaftServer::new(PeerService { id: node.id, raft: node.raft.clone(), links: node.links.clone(), store: node.store.clone() })
        .max_decoding_message_size(MAX_RPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_RPC_MESSAGE_BYTES);
    let service = MasterServer::new(Service { node })
        .max_decoding_message_size(MAX_RPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_RPC_MESSAGE_BYTES);
    let offer = net
        .local_services()
        .map(|offers| offers.register(listening.address.to_string(), LocalService::new(service.clone()), ingress.readiness.clone()));
    let ended = async move {
        stopped(&mut stop).await;
        drop(offer);
    };
    let server = Server::builder().accept_http1(true).http2_max_header_list_size(MAX_HEADER_LIST_BYTES);
    let server = server.layer(ingress.with_http(http)).add_service(service).add_service(peers);
    if let Err(e) = server.serve_with_incoming_shutdown(listening.incoming, ended).await {
        tracing::error!(error = %e, "the master's RPC server failed");
    }
}

/// Raft's tasks drop the folder a moment after they were told to; a master that starts on it next must not find it locked.
async fn wait_free(disk: Disk) {
    let free = async {
        while !disk.is_last() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, free).await.is_err() {
        tracing::warn!("the data folder is still in use after the shutdown");
    }
}
