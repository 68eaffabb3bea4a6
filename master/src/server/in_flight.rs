//! In-flight background work of the leader: running procedure tasks, WAL fencing attempts and progress texts.
//!
//! The leader loop checks here that it does not start the same work twice. Nothing is replicated.

use crate::backup::cluster::{Archiver, Recorder};
use crate::policy::wal_replicas::Seals;
use crate::state::WalRef;
use cluster_client::{CatalogFeed, Cluster};
use common::ids::{Epoch, Incarnation, ProcedureId, ServerId, TableId, TabletId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// Concurrent procedure tasks. Each makes several object store requests, and wakes the leader loop when it ends.
pub(super) const MAX_CONCURRENT_TASKS: usize = 16;

/// The procedure tasks that are running.
#[derive(Debug, Default)]
pub(super) struct RunningTasks(Mutex<BTreeSet<Task>>);

/// One unit of background work on a procedure or an obsolete tablet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Derive(ProcedureId),
    End(TabletId, Epoch),
    /// A part of a snapshot.
    Part(ProcedureId, TabletId),
    /// A procedure on a table.
    Table(ProcedureId),
    /// A dropped snapshot.
    Drop(ProcedureId),
    /// A tablet whose WAL was given up.
    AbandonWal(TabletId),
    /// A derived table whose tablets may be ahead of the state.
    Resync(TableId),
}

impl RunningTasks {
    pub(super) fn is_full(&self) -> bool {
        self.0.lock().len() >= MAX_CONCURRENT_TASKS
    }

    pub(super) fn begin(&self, work: Task) -> bool {
        self.0.lock().insert(work)
    }

    pub(super) fn end(&self, work: Task) {
        self.0.lock().remove(&work);
    }
}

/// The WALs that are being fenced. Each has a nonce that identifies this master's fence across retries.
#[derive(Debug, Default)]
pub(super) struct FenceAttempts {
    nonces: Mutex<BTreeMap<(ServerId, Incarnation), Attempt>>,
    /// The replicated WALs among them that wait for their replicas. Never held while the soft state is being locked.
    pub(super) seals: tokio::sync::watch::Sender<Seals>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    nonce: u128,
    under_way: bool,
}

impl FenceAttempts {
    /// Starts an attempt and returns its nonce. `None` if another attempt on this WAL is running.
    pub(super) fn begin(&self, wal: &WalRef) -> Option<u128> {
        let mut nonces = self.nonces.lock();
        let fresh = || Attempt { nonce: common::store::nonce(), under_way: false };
        let attempt = nonces.entry((wal.server, wal.incarnation)).or_insert_with(fresh);
        let free = !std::mem::replace(&mut attempt.under_way, true);
        free.then_some(attempt.nonce)
    }

    /// Ends an attempt. The nonce is kept for the retry unless the attempt succeeded.
    pub(super) fn end(&self, wal: &WalRef, done: bool) {
        let mut nonces = self.nonces.lock();
        let key = (wal.server, wal.incarnation);
        if done {
            nonces.remove(&key);
        } else if let Some(attempt) = nonces.get_mut(&key) {
            attempt.under_way = false;
        }
    }
}

/// The leader's work for the repositories of cluster backups.
pub(super) struct BackupWork {
    /// The recorder of restore points, with the term that it is of. Held while a point is written, so that points stay in order.
    pub(super) recorder: tokio::sync::Mutex<Option<(u64, Recorder)>>,
    /// Held while a cut is archived, and while a batch of unused objects is deleted.
    pub(super) archiver: tokio::sync::Mutex<Option<Archiver>>,
    /// The client of the tablet servers.
    pub(super) client: OnceLock<(Arc<Cluster>, CatalogFeed)>,
    /// The Raft index up to which the leader has tried to copy the ledger.
    pub(super) ledger_index: tokio::sync::watch::Sender<u64>,
}

impl Default for BackupWork {
    fn default() -> Self {
        Self {
            recorder: tokio::sync::Mutex::new(None),
            archiver: tokio::sync::Mutex::new(None),
            client: OnceLock::new(),
            ledger_index: tokio::sync::watch::Sender::new(0),
        }
    }
}

/// The progress text of each table procedure that this leader runs.
#[derive(Debug, Default)]
pub(super) struct ProcedureProgress(Mutex<BTreeMap<ProcedureId, String>>);

impl ProcedureProgress {
    /// The latest progress text of a procedure.
    pub(super) fn of(&self, id: ProcedureId) -> Option<String> {
        self.0.lock().get(&id).cloned()
    }

    pub(super) fn set(&self, id: ProcedureId, text: String) {
        self.0.lock().insert(id, text);
    }

    pub(super) fn end(&self, id: ProcedureId) {
        self.0.lock().remove(&id);
    }
}
