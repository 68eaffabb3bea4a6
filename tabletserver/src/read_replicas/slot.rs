//! The state of one read replica, and its share of the server's memory for replicas.

use common::schema::Table;
use parking_lot::Mutex;
use protocol::rpc::master::read_replicas::DesiredReplica;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::{ReplicaCursor, Tablet};
use tokio::sync::watch;

/// The memtables of all replicas.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) limit: usize,
    used: AtomicUsize,
    slots: AtomicUsize,
}

impl Memory {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) desired: watch::Sender<DesiredReplica>,
    /// Held to read or replace its fields.
    state: Mutex<State>,
    memory: Arc<Memory>,
    bytes: AtomicUsize,
}

#[derive(Debug)]
struct State {
    table: Arc<Table>,
    serving: Option<(Tablet, Duration)>,
}

impl Slot {
    pub(super) fn new(desired: DesiredReplica, table: Arc<Table>, memory: Arc<Memory>) -> Self {
        memory.slots.fetch_add(1, Ordering::Relaxed);
        Self { desired: watch::Sender::new(desired), state: Mutex::new(State { table, serving: None }), memory, bytes: AtomicUsize::new(0) }
    }

    pub(super) fn update(&self, desired: &DesiredReplica, table: &Arc<Table>) {
        self.desired.send_if_modified(|known| std::mem::replace(known, desired.clone()) != *desired);
        let mut state = self.state.lock();
        state.table = table.clone();
        state.share_table();
    }

    pub(super) fn table(&self) -> Arc<Table> {
        self.state.lock().table.clone()
    }

    /// The copy that reads use, and a time on the monotonic clock. The copy has every write that was acknowledged before that time.
    pub(super) fn serving(&self) -> Option<(Tablet, Duration)> {
        self.state.lock().serving.clone()
    }

    pub(super) fn serve(&self, tablet: &Tablet, current_at: Duration) {
        let mut state = self.state.lock();
        state.serving = Some((tablet.clone(), current_at));
        state.share_table();
    }

    pub(super) fn set_bytes(&self, bytes: usize) {
        // The sum wraps to the right value if the replica has shrunk.
        self.memory.used.fetch_add(bytes.wrapping_sub(self.bytes.swap(bytes, Ordering::Relaxed)), Ordering::Relaxed);
    }

    /// Above half of the limit, replicas of at least the mean size ask for a flush. Above the limit, none takes more rows.
    pub(super) fn apply_backpressure(&self, cursor: &mut ReplicaCursor) {
        let (used, slots) = (self.memory.used(), self.memory.slots.load(Ordering::Relaxed));
        cursor.has_room = used <= self.memory.limit;
        cursor.wants_flush = used > self.memory.limit / 2 && self.bytes.load(Ordering::Relaxed).saturating_mul(slots) >= used;
    }
}

impl State {
    fn share_table(&self) {
        if let Some((tablet, _)) = self.serving.as_ref().filter(|(tablet, _)| !Arc::ptr_eq(&tablet.table(), &self.table)) {
            tablet.set_table(self.table.clone());
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.set_bytes(0);
        self.memory.slots.fetch_sub(1, Ordering::Relaxed);
    }
}
