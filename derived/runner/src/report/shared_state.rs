//! State shared by the scheduler and the API: the status snapshot, requests to resume tables, and wake-up signals.

use super::exchange::Exchange;
use super::status::StatusSnapshot;
use common::ids::TableId;
use parking_lot::Mutex;
use protocol::rpc::master::Command;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, mpsc, watch};

/// The state that the scheduler loop shares with the [`Runner`](crate::Runner) handle.
pub struct SharedState {
    /// Makes the loop look again at once.
    pub wake: Notify,
    /// The tables that were resumed since the last tick. A plain lock, never held across an await.
    resumed: Mutex<BTreeSet<TableId>>,
    /// By the newest tick.
    pub seen: watch::Sender<StatusSnapshot>,
    /// The next tick decides on everything.
    all: AtomicBool,
    /// Whether writes keep arriving, so that more runs will follow.
    pub is_streaming: AtomicBool,
    /// Takes what is wrong with tables, if somebody is to be told.
    pub alerts: OnceLock<mpsc::Sender<Vec<Command>>>,
    /// The reports to and from other runners.
    pub exchange: Arc<Exchange>,
}

impl SharedState {
    /// Nothing known yet.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            wake: Notify::new(),
            resumed: Mutex::default(),
            seen: watch::Sender::default(),
            all: AtomicBool::new(true),
            is_streaming: AtomicBool::new(false),
            alerts: OnceLock::new(),
            exchange: Arc::default(),
        })
    }

    /// Makes the next tick decide on everything.
    pub fn decide_all(&self) {
        self.all.store(true, Ordering::Relaxed);
    }

    /// Whether the tick that asks is to decide on everything.
    #[must_use]
    pub fn take_all(&self) -> bool {
        self.all.swap(false, Ordering::Relaxed)
    }

    /// Makes the next tick retry the failed windows of a table.
    pub fn resume(&self, table: TableId) {
        self.resumed.lock().insert(table);
    }

    /// The tables that were resumed since the last call.
    #[must_use]
    pub fn take_resumed(&self) -> BTreeSet<TableId> {
        std::mem::take(&mut *self.resumed.lock())
    }
}
