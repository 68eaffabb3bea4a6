//! The shared state of one simulation run: its plan, stage and observations, and each host's clock, disk and store client.
//!
//! This state lives outside the simulated cluster, so it survives the crash of any host.

use crate::checks::Last;
use crate::clock::SimClock;
use crate::links::Cuts;
use crate::net::SimNet;
use crate::plan::{Plan, host};
use crate::replica_disk::SimDisk;
use crate::store::{StoreClient, StoreHost};
use crate::trace::Trace;
use crate::volume::Volume;
use crate::witness::Witness;
use common::threads::Threads;
use parking_lot::Mutex;
use protocol::runtime::RuntimeEnv;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::watch;

/// The operator's host name.
pub const OPERATOR_HOST: &str = "operator";
/// The port of masters and tablet servers.
pub const PORT: u16 = 7700;
/// The exclusive upper bound of the skew between wall clocks at the start.
const SKEW_MS: u64 = 3_000;

/// How far a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The cluster comes up.
    Begin,
    /// Clients work, faults befall hosts.
    Run,
    /// No more faults; clients end what they are at, and all must become well.
    Settle,
}

/// What all of a run shares.
pub struct World {
    /// What it consists of.
    pub plan: Plan,
    /// What happens.
    pub trace: Trace,
    /// What is seen.
    pub witness: Witness,
    /// Numbers for values that nobody else writes.
    pub unique: AtomicU64,
    /// The current stage.
    pub stage: watch::Sender<Stage>,
    /// The simulated object store.
    pub store: StoreHost,
    stores: BTreeMap<String, Arc<StoreClient>>,
    /// The clock of each host.
    pub clocks: BTreeMap<String, Arc<SimClock>>,
    /// The links that are cut.
    pub cuts: Arc<Cuts>,
    /// Whether the next master to start restores the state from the store.
    pub needs_restore: AtomicBool,
    /// The Raft disk of each master.
    pub volumes: BTreeMap<String, Volume>,
    /// The disk of each tablet server's WAL replicas.
    pub replica_disks: BTreeMap<String, SimDisk>,
    /// Tablet servers' folders.
    pub folder: TempDir,
    /// Clients that are at something.
    busy: AtomicUsize,
    leader: Mutex<Option<String>>,
    /// Hosts whose process has ended by itself.
    ended: Mutex<Vec<String>>,
    /// What is waited for.
    awaited: Mutex<String>,
    last: Mutex<Option<Last>>,
}

fn lock<T>(mutex: &Mutex<T>) -> parking_lot::MutexGuard<'_, T> {
    mutex.lock()
}

impl World {
    /// The world of a plan; `seed` draws what the plan leaves open.
    ///
    /// # Errors
    /// If there is no room for tablet servers' folders.
    pub fn new(plan: Plan, seed: u64, trace: Trace) -> std::io::Result<Arc<Self>> {
        let random = &mut StdRng::seed_from_u64(seed);
        let (store, witness) = (StoreHost::new(plan.forgetful), Witness::default());
        let hosts: Vec<String> = plan.hosts().into_iter().chain([OPERATOR_HOST.to_owned()]).collect();
        let stores = hosts.iter().map(|h| (h.clone(), store.client(h, random.random(), &trace, &witness))).collect();
        let clock = |h: &String, random: &mut StdRng| (h.clone(), SimClock::ahead(Duration::from_millis(random.random_range(0..SKEW_MS))));
        let clocks = hosts.iter().map(|h| clock(h, random)).collect();
        let volumes = (1..=plan.masters).map(|n| (host("master", n), Volume::new(random.random()))).collect();
        let replica_disks = (1..=plan.servers).map(|n| (host("server", n), SimDisk::new(random.random()))).collect();
        witness.seen().has_tails = plan.replicated;
        Ok(Arc::new(Self {
            plan,
            trace,
            witness,
            unique: AtomicU64::new(1),
            stage: watch::Sender::new(Stage::Begin),
            store,
            stores,
            clocks,
            cuts: Arc::default(),
            needs_restore: AtomicBool::new(false),
            volumes,
            replica_disks,
            folder: tempfile::tempdir()?,
            busy: AtomicUsize::new(0),
            leader: Mutex::default(),
            ended: Mutex::default(),
            awaited: Mutex::default(),
            last: Mutex::default(),
        }))
    }

    /// An event of `host`.
    pub fn note(&self, host: &str, what: std::fmt::Arguments<'_>) {
        self.trace.note(host, what);
    }

    /// How far the run is.
    #[must_use]
    pub fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    /// The run is so far.
    pub fn enter(&self, stage: Stage) {
        self.note("run", format_args!("{stage:?}"));
        self.stage.send_replace(stage);
    }

    /// The masters' addresses.
    #[must_use]
    pub fn master_addresses(&self) -> Vec<String> {
        (1..=self.plan.masters).map(|n| format!("{}:{PORT}", host("master", n))).collect()
    }

    /// What a role on this host finds around it.
    #[must_use]
    pub fn surroundings(&self, host: &str) -> RuntimeEnv {
        let store = self.stores.get(host).map(|store| store.shared());
        let clock = self.clocks.get(host).cloned().unwrap_or_else(|| SimClock::ahead(Duration::ZERO));
        RuntimeEnv { clock, net: SimNet::shared(host, &self.trace, &self.cuts), threads: Threads::Callers, store, owns_store: false }
    }

    /// The host's way to the store.
    #[must_use]
    pub fn store_of(&self, host: &str) -> Option<&Arc<StoreClient>> {
        self.stores.get(host)
    }

    /// What is on the host's disk without being synced may be lost.
    pub fn lose_unsynced(&self, host: &str) {
        if let Some(volume) = self.volumes.get(host) {
            volume.crash();
        }
        if let Some(disk) = self.replica_disks.get(host) {
            disk.crash();
        }
    }

    /// Whether clients are at something.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Relaxed) > 0
    }

    /// Who leads, as far as the operator knows.
    pub fn leads(&self, leader: Option<String>) {
        *lock(&self.leader) = leader;
    }

    /// Who leads, as far as the operator knows.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        lock(&self.leader).clone()
    }

    /// Hosts whose process has ended by itself since this was asked last.
    #[must_use]
    pub fn ended(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.ended))
    }

    /// What the operator waits for.
    pub fn awaits(&self, what: String) {
        self.note(OPERATOR_HOST, format_args!("waits: {what}"));
        *lock(&self.awaited) = what;
    }

    /// What the operator waits for.
    #[must_use]
    pub fn awaited(&self) -> String {
        lock(&self.awaited).clone()
    }

    /// What the rows hold at the end.
    pub fn finish(&self, last: Last) {
        *lock(&self.last) = Some(last);
    }

    /// What the rows hold at the end, once it is known.
    #[must_use]
    pub fn last(&self) -> Option<Last> {
        lock(&self.last).clone()
    }

    /// The process of `host` is over; it must be started anew.
    pub async fn end(&self, host: &str, why: &common::Error) -> turmoil::Result {
        self.note(host, format_args!("ends: {why}"));
        tracing::info!(host, error = %why, "a process ends by itself");
        lock(&self.ended).push(host.to_owned());
        std::future::pending().await
    }
}

/// A guard that counts an active client. It is also released when the client ends with its host.
pub struct Busy(Arc<World>);

impl Busy {
    pub fn new(world: &Arc<World>) -> Self {
        world.busy.fetch_add(1, Ordering::Relaxed);
        Self(world.clone())
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}
