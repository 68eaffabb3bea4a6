use super::batcher::{Batcher, Log};
use super::in_flight::{BackupWork, FenceAttempts, ProcedureProgress, RunningTasks};
use super::master_clients::MasterClients;
use super::read_index::ReadIndex;
use crate::checkpoint::Checkpointer;
use crate::cluster_clock::ClusterClock;
use crate::entry::{BackupStep, Change, Entry, Operation, Outcome};
use crate::policy::{Now, SoftState};
use crate::raft::{Applied, NodeId, PeerControl, PeerLinks, PeerResponses, Raft};
use crate::telemetry::Telemetry;
use common::envelope::AsJson;
use common::store::SharedStore;
use common::threads::Threads;
use common::time::{Micros, SharedClock};
use common::{Error, Result};
use openraft::error::{ClientWriteError, RaftError};
use parking_lot::{Mutex, MutexGuard};
use protocol::config::MasterConfig;
use protocol::rpc::master::Reply;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{Notify, RwLock, Semaphore, watch};

/// The most heat maps, lists of hot keys and lists of tables that are computed at once.
const MAX_TELEMETRY_QUERIES: usize = 2;

/// What the parts of a running master share.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) raft: Raft,
    /// When each other master last responded to a Raft RPC.
    pub(super) responses: PeerResponses,
    pub(super) applied: watch::Receiver<Arc<Applied>>,
    /// The time of `cluster_clock`.
    pub(super) clock: SharedClock,
    pub(super) cluster_clock: Arc<ClusterClock>,
    /// What this master and its peers reach.
    pub(super) links: Arc<PeerLinks>,
    pub(super) threads: Threads,
    /// Validates commands before they are proposed.
    pub(super) admission: crate::admission::Admission,
    pub(super) batcher: Batcher,
    pub(super) read_index: ReadIndex,
    pub(super) checkpointer: Checkpointer,
    /// The object store.
    pub(super) store: SharedStore,
    pub(super) fencing: FenceAttempts,
    /// The running tasks for procedures and obsolete tablets.
    pub(super) tasks: RunningTasks,
    /// How far procedures on tables are.
    pub(super) progress: ProcedureProgress,
    pub(super) backups: BackupWork,
    /// What it does with tablets by itself.
    pub(super) policy: MasterConfig,
    /// The cluster's id.
    pub(super) cluster: String,
    /// Connections to the other masters.
    pub(super) clients: MasterClients,
    /// Leadership transfer, and the log formats of the other masters.
    pub(super) control: PeerControl,
    /// Commands and the leader loop hold it shared. A leadership transfer holds it exclusively, and so waits for them and delays
    /// new ones.
    pub(super) transfer_gate: RwLock<()>,
    /// Held while an alert is raised, and while a command that may drop alerts is committed.
    pub(super) alert_gate: tokio::sync::Mutex<()>,
    /// With `bootstrap`: set once this node has found no stopped member that is missing from `masters`.
    pub(super) departed_removed: AtomicBool,
    /// Never held across an await.
    soft_state: Mutex<SoftState>,
    /// The reports of runners and of the pod controller.
    pub(super) runner_reports: crate::runner_reports::RunnerReports,
    /// The heat map, the history and the status of gateways.
    pub(super) telemetry: Arc<Telemetry>,
    /// Wakes the task that records telemetry.
    pub(super) telemetry_arrived: Notify,
    /// Limits the expensive telemetry queries that run at once.
    pub(super) telemetry_queries: Arc<Semaphore>,
    /// Wakes the leader's loop.
    pub(super) wake: Notify,
    /// True once the master shuts down.
    pub(super) stop: watch::Receiver<bool>,
}

impl Node {
    #[allow(clippy::too_many_arguments, reason = "each is one part")]
    pub(super) fn new(
        id: NodeId,
        raft: Raft,
        responses: PeerResponses,
        applied: watch::Receiver<Arc<Applied>>,
        clock: SharedClock,
        threads: Threads,
        checkpointer: Checkpointer,
        store: SharedStore,
        policy: MasterConfig,
        cluster: String,
        clients: MasterClients,
        stop: watch::Receiver<bool>,
    ) -> Self {
        let read_index = ReadIndex::start(raft.clone());
        let control = PeerControl::new(raft.clone(), clients.net().clone());
        let cluster_clock = Arc::new(ClusterClock::new(clock.clone()));
        let batcher = Batcher::start(Arc::new(RaftLog { raft: raft.clone(), applied: applied.clone(), clock: cluster_clock.clone() }));
        Self {
            id,
            raft,
            responses,
            applied,
            clock: cluster_clock.clone(),
            cluster_clock,
            links: Arc::new(PeerLinks::new(clock, policy.zone.clone())),
            threads,
            admission: crate::admission::Admission::default(),
            batcher,
            read_index,
            checkpointer,
            store,
            fencing: FenceAttempts::default(),
            tasks: RunningTasks::default(),
            progress: ProcedureProgress::default(),
            backups: BackupWork::default(),
            policy,
            cluster,
            clients,
            control,
            transfer_gate: RwLock::new(()),
            alert_gate: tokio::sync::Mutex::new(()),
            departed_removed: AtomicBool::new(false),
            soft_state: Mutex::default(),
            runner_reports: crate::runner_reports::RunnerReports::default(),
            telemetry: Arc::default(),
            telemetry_arrived: Notify::new(),
            telemetry_queries: Arc::new(Semaphore::new(MAX_TELEMETRY_QUERIES)),
            wake: Notify::new(),
            stop,
        }
    }

    pub(super) fn now(&self) -> Now {
        Now { monotonic: self.clock.monotonic(), wall: self.clock.now() }
    }

    /// False in a simulation, where all work must stay on one thread.
    pub(super) fn has_own_threads(&self) -> bool {
        self.threads == Threads::Own
    }

    pub(super) fn state(&self) -> Arc<Applied> {
        self.applied.borrow().clone()
    }

    pub(super) fn soft_state(&self) -> MutexGuard<'_, SoftState> {
        self.soft_state.lock()
    }

    /// The term this node leads in; `None` if another one leads.
    pub(super) fn leads_in(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        (metrics.current_leader == Some(self.id)).then_some(metrics.current_term)
    }

    /// Where the leader is reached, if one is known.
    pub(super) fn leader_address(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let leader = metrics.current_leader?;
        metrics.membership_config.membership().get_node(&leader).map(|node| node.addr.clone())
    }

    /// Where all nodes of the group are reached.
    pub(super) fn member_addresses(&self) -> Vec<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.membership_config.membership().nodes().map(|(_, node)| node.addr.clone()).collect()
    }

    /// # Errors
    /// `Unavailable`, naming the leader.
    pub(super) fn check_leads(&self) -> Result<()> {
        if self.leads_in().is_some() {
            return Ok(());
        }
        let leader = self.raft.metrics().borrow().current_leader;
        Err(not_leader(leader, None))
    }

    /// Commits and applies a change of the leader's own.
    pub(super) async fn change(&self, change: Change) -> Result<()> {
        self.propose(Operation::Change(change)).await.map(|_| ())
    }

    /// Commits a step in the backups of the cluster.
    pub(super) async fn backup_step(&self, step: BackupStep) -> Result<()> {
        self.change(Change::Backup(AsJson(Box::new(step)))).await.map(|()| self.wake.notify_one())
    }

    pub(super) fn backup_key_file(&self) -> Option<&std::path::Path> {
        self.policy.backup.backup_key_file.as_deref()
    }

    /// Commits and applies an entry; gives its index too.
    ///
    /// # Errors
    /// The state machine's; `Unavailable` if it was not committed or the outcome is unknown.
    pub(super) async fn propose(&self, what: Operation) -> Result<(u64, Reply)> {
        self.batcher.propose_alone(what).await
    }
}

/// The log of this master's Raft node.
struct RaftLog {
    raft: Raft,
    applied: watch::Receiver<Arc<Applied>>,
    clock: SharedClock,
}

#[async_trait::async_trait]
impl Log for RaftLog {
    fn now(&self) -> Micros {
        self.clock.now()
    }

    fn applied(&self) -> Arc<Applied> {
        self.applied.borrow().clone()
    }

    async fn write(&self, what: Operation) -> Result<(u64, Outcome)> {
        let entry = Entry { at: self.clock.now(), what };
        match self.raft.client_write(entry).await {
            Ok(response) => Ok((response.log_id.index, response.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Err(not_leader(to.leader_id, to.leader_node)),
            Err(e) => Err(Error::unavailable(format!("the master cannot commit: {e}"))),
        }
    }
}

/// Returns once the master shuts down.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Runs `work` until it ends or the master shuts down.
pub(super) fn until_stopped<F: Future>(node: &Node, work: F) -> impl Future<Output = ()> + use<F> {
    let (mut stop, work) = (node.stop.clone(), Box::pin(work));
    async move {
        tokio::select! {
            () = stopped(&mut stop) => {}
            _ = work => {}
        }
    }
}

fn not_leader(leader: Option<NodeId>, node: Option<openraft::BasicNode>) -> Error {
    let who = match (leader, node) {
        (Some(id), Some(node)) => format!("node {id} at {} leads", node.addr),
        (Some(id), None) => format!("node {id} leads"),
        (None, _) => "no leader is elected yet".into(),
    };
    Error::unavailable(format!("this master does not lead: {who}"))
}
