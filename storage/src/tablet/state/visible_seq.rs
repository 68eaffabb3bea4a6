//! Visible seq: the newest seq of a tablet that readers can see.

use common::ids::Seq;
use std::sync::atomic::{AtomicU64, Ordering, fence};
use tokio::sync::watch;

/// The newest readable seq. A read view that is taken after reading it contains all writes up to that seq.
#[derive(Debug)]
pub(crate) struct VisibleSeq {
    now: AtomicU64,
    changes: watch::Sender<()>,
}

impl VisibleSeq {
    pub(crate) fn new(seq: Seq) -> Self {
        Self { now: AtomicU64::new(seq.0), changes: watch::Sender::new(()) }
    }

    pub(crate) fn get(&self) -> Seq {
        Seq(self.now.load(Ordering::Acquire))
    }

    /// Only under the queue's lock.
    pub(crate) fn set(&self, seq: Seq) {
        self.now.store(seq.0, Ordering::Release);
        self.wake();
    }

    /// Wakes the subscribers, after a change of any state that they wait for. Most commits have none, and a send takes nine locks.
    pub(crate) fn wake(&self) {
        // With the fence in `subscribe`, either this sees a new subscriber, or that subscriber sees the change.
        fence(Ordering::SeqCst);
        if self.changes.receiver_count() > 0 {
            self.changes.send_replace(());
        }
    }

    /// The caller must check its condition after this call, and before each wait.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        let changes = self.changes.subscribe();
        fence(Ordering::SeqCst);
        changes
    }
}
