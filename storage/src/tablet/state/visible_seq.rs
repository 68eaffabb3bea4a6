//! Visible seq: the newest seq of a tablet that readers can see.

use common::ids::Seq;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// The newest readable seq. A read view that is taken after reading it contains all writes up to that seq.
#[derive(Debug)]
pub(crate) struct VisibleSeq {
    /// The same as in `changes`: readers take no lock.
    now: AtomicU64,
    changes: watch::Sender<Seq>,
}

impl VisibleSeq {
    pub(crate) fn new(seq: Seq) -> Self {
        Self { now: AtomicU64::new(seq.0), changes: watch::Sender::new(seq) }
    }

    pub(crate) fn get(&self) -> Seq {
        Seq(self.now.load(Ordering::Acquire))
    }

    /// Only under the queue's lock.
    pub(crate) fn set(&self, seq: Seq) {
        self.now.store(seq.0, Ordering::Release);
        self.changes.send_replace(seq);
    }

    /// Wakes who waits for something else than a seq.
    pub(crate) fn wake(&self) {
        self.changes.send_modify(|_| {});
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Seq> {
        self.changes.subscribe()
    }
}
