//! Shared state of an open tablet, and the locks that guard it.
//!
//! The synchronous locks are taken in the order `numbering`, `queue`, `changing`, and are never held across an await.
//! The async locks are taken before those, in the order `loading`, `building`, `flushing`, `trimming`, `compacting`, `manifest`.

use super::active_series::ActiveSeries;
use super::age_horizon::AgeHorizon;
use super::commit_queue::CommitQueue;
use super::hot_rows::HotRows;
use super::integrity::Integrity;
use super::lock_table::LockTable;
use super::read_view::State;
use super::request_dedup::PendingResult;
use super::sequencer::Sequencer;
use super::snapshots::Snapshots;
use super::visible_seq::VisibleSeq;
use crate::format::{History, LogBody, LogRecord, Shapes, SliceKey, SstableName};
use crate::manifest::ManifestStore;
use crate::memtable::Memtable;
use crate::read::Rules;
use crate::shared::{Budget, Retired, Shared};
use crate::tablet::RequestId;
use arc_swap::ArcSwap;
use common::ids::{Epoch, Seq, TabletId};
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::{Error, Result};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// How a tablet stands.
#[derive(Clone, Debug)]
pub(crate) enum Status {
    Open,
    /// Takes no more writes, still reads.
    Closing,
    /// Closed or fenced: every call gets this error.
    Ended(Error),
}

/// The history of an open tablet.
#[derive(Debug)]
pub(crate) struct LiveHistory {
    pub(crate) samples: History,
    /// Commits since old samples were last dropped.
    pub(crate) commits: u32,
}

/// The state that all handles of an open tablet share.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) id: TabletId,
    pub(crate) range: KeyRange,
    pub(crate) epoch: Epoch,
    pub(crate) shared: Arc<Shared>,
    pub(crate) status: RwLock<Status>,
    /// Told when the tablet begins to close.
    pub(crate) leaving: tokio::sync::Notify,
    /// Whether the status is an end. Set after it and before the memtables go.
    pub(crate) ended: AtomicBool,
    /// Gives seqs and timestamps; held while a batch is encoded and handed to the log, so that log order is seq order.
    pub(crate) numbering: Mutex<Sequencer>,
    /// Shared by plain writes from their look at `locks` until they have their seqs. A transaction holds it alone to take locks.
    /// Taken before `appending`.
    pub(crate) lock_gate: tokio::sync::RwLock<()>,
    /// No other lock is taken while this one is held.
    pub(crate) locks: Mutex<LockTable>,
    /// The origin of the times in `locks`.
    pub(crate) opened: tokio::time::Instant,
    /// Held by a write of an append-only table from its last look at the rows that are there until it is numbered.
    pub(crate) appending: tokio::sync::Mutex<()>,
    /// Orders the writes of a table with constraints against those that depend on the existence of their rows. Taken after `appending`.
    pub(crate) existence: tokio::sync::RwLock<()>,
    /// Held by a bulk load from its deduplication until it is applied.
    pub(crate) loading: tokio::sync::Mutex<()>,
    /// What the log has and the memtable has not; held while durable batches are inserted.
    pub(crate) queue: Mutex<CommitQueue>,
    /// Readers take no lock.
    pub(crate) state: ArcSwap<State>,
    /// Held while the state is replaced.
    pub(crate) changing: Mutex<()>,
    pub(crate) visible: VisibleSeq,
    /// Columns of the last batch: the next mostly has the same.
    pub(crate) shapes: Shapes,
    /// Rows that read-modify-writes change again and again.
    pub(crate) hot: HotRows,
    /// Present for a metrics table. No other lock is taken while this one is held.
    pub(crate) active_series: Option<Mutex<ActiveSeries>>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) age_horizon: AgeHorizon,
    /// No other lock is taken while this one is held.
    pub(crate) history: Mutex<LiveHistory>,
    pub(crate) flushing: tokio::sync::Mutex<()>,
    /// Held while files of the change log are replaced.
    pub(crate) trimming: tokio::sync::Mutex<()>,
    /// Shared by compactions of single slices; whoever needs all of them at rest holds it alone.
    pub(crate) compacting: tokio::sync::RwLock<()>,
    /// Shared by ingests while they write; who closes the tablet holds it alone, so that none writes after.
    pub(crate) building: tokio::sync::RwLock<()>,
    /// Slice keys with a compaction under way. Held for set operations, and while the next one is chosen.
    pub(crate) compacted: Mutex<HashSet<SliceKey>>,
    /// Background tasks that compact it.
    pub(crate) compactors: AtomicUsize,
    /// The SSTables ([`Inner::shape`]) that there was nothing to compact of when that was last looked at; `u64::MAX`: none.
    pub(crate) at_rest: AtomicU64,
    /// The engine's number of WAL rewrites after this tablet's last one. `u64::MAX` if it has had none since its last flush for the WAL.
    pub(crate) rewritten_at: AtomicU64,
    /// SSTables of level 0 in the slice that has the most.
    pub(crate) level0: AtomicUsize,
    /// Bytes of SSTables that a full compaction would keep, about.
    pub(crate) kept: AtomicU64,
    /// Read amplification as of the newest manifest: see [`crate::compaction::sorted_runs`].
    pub(crate) sorted_runs: AtomicUsize,
    /// Bytes that the compaction strategy wants to rewrite, as of the newest manifest and schema.
    pub(crate) compaction_debt: AtomicU64,
    pub(crate) manifest: tokio::sync::Mutex<ManifestStore>,
    pub(crate) next_sstable: Arc<AtomicU64>,
    /// `log_from` of the newest manifest put: the log is kept from there.
    pub(crate) log_from: AtomicU64,
    /// Whether a maintenance task works on it.
    pub(crate) busy: AtomicBool,
    pub(crate) integrity: Integrity,
}

impl Inner {
    pub(crate) fn table(&self) -> Arc<Table> {
        self.state.load().known.table.clone()
    }

    pub(crate) fn is_metrics(&self) -> bool {
        self.active_series.is_some()
    }

    /// The budget that its memtables count in.
    pub(crate) fn memory(&self) -> &Budget {
        if self.is_metrics() { &self.shared.series_memory } else { &self.shared.memory }
    }

    /// Refuses an operation that metrics tables do not support.
    pub(crate) fn check_not_metrics(&self, operation: &str) -> Result<()> {
        if self.is_metrics() {
            let name = &self.table().name;
            return Err(Error::refused(format!("table '{name}' is a metrics table, which takes no {operation}: use a plain write")));
        }
        Ok(())
    }

    /// The GC rules of its table.
    pub(crate) fn rules(&self) -> Rules {
        self.state.load().known.rules.clone()
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.state.load_full()
    }

    /// Replaces the state.
    pub(crate) fn change_state(&self, change: impl FnOnce(&mut State)) {
        let _one = self.changing.lock();
        let mut state = State::clone(&self.state.load());
        change(&mut state);
        self.state.store(Arc::new(state));
    }

    pub(crate) fn visible(&self) -> Seq {
        self.visible.get()
    }

    /// Whether it still serves reads.
    pub(crate) fn check_serving(&self) -> Result<()> {
        if !self.ended.load(Ordering::Acquire) {
            return Ok(());
        }
        match &*self.status.read() {
            Status::Open | Status::Closing => Ok(()),
            Status::Ended(e) => Err(e.clone()),
        }
    }

    /// Whether it takes writes.
    pub(crate) fn check_open(&self) -> Result<()> {
        match &*self.status.read() {
            Status::Open => Ok(()),
            Status::Closing => Err(Error::not_mine(format!("tablet {} is closing here", self.id))),
            Status::Ended(e) => Err(e.clone()),
        }
    }

    /// The counters, for whoever numbers something: nothing is once the tablet closes, or its log has failed.
    pub(crate) fn begin_numbering(&self) -> Result<MutexGuard<'_, Sequencer>> {
        let numbering = self.numbering.lock();
        self.check_open()?;
        numbering.check()?;
        Ok(numbering)
    }

    /// The answer to an earlier request of this id.
    pub(crate) fn repeated(&self, request: Option<RequestId>) -> Option<PendingResult> {
        request.and_then(|id| self.numbering.lock().requests.find(&id))
    }

    pub(crate) fn check_kind(&self, derived: bool) -> Result<()> {
        let table = self.table();
        match ((table.kind == TableKind::Derived), derived) {
            (true, false) => Err(Error::refused(format!("table '{}' is derived: only runs write it", table.name))),
            (false, true) => Err(Error::refused(format!("table '{}' is not derived: nothing can be staged for it", table.name))),
            _ => Ok(()),
        }
    }

    /// Ends it at once: no call succeeds after. Its memtables no longer count.
    pub(crate) fn end(&self, e: Error) {
        {
            let mut status = self.status.write();
            if matches!(*status, Status::Ended(_)) {
                return;
            }
            tracing::info!(tablet = %self.id, epoch = %self.epoch, reason = %e, "tablet stopped serving on this server");
            *status = Status::Ended(e);
            self.ended.store(true, Ordering::Release);
        }
        self.release_memory();
        self.visible.wake();
    }

    fn release_memory(&self) {
        // Under the queue's lock nothing is inserted, so what is counted out here was counted in.
        let queue = self.queue.lock();
        let mut freed = 0;
        self.change_state(|state| {
            freed = state.memtable_bytes();
            (state.active, state.frozen, state.sstables) = (Memtable::new(), Vec::new(), Vec::new());
            state.bases.clear();
        });
        self.memory().release(freed);
        self.shared.staged.release(queue.staged_weight());
    }

    /// Queues SSTables that no reader has ever seen for garbage collection.
    pub(crate) fn schedule_deletion(&self, names: impl Iterator<Item = SstableName>) {
        for name in names {
            // Without a receiver the engine is gone; the next owner collects them as orphans.
            let _ = self.shared.gc_queue.send(Retired { name, tablet: self.id, epoch: self.epoch, bytes: 0 });
        }
    }

    pub(crate) fn record(&self, first: Seq, last: Seq, body: LogBody) -> LogRecord {
        LogRecord { tablet: self.id, epoch: self.epoch, first, last, body }
    }
}
