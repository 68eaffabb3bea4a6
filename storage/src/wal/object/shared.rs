//! State of the object WAL that its writer task shares with other tasks.

use crate::wal::index::Index;
use crate::wal::live::LiveSegments;
use common::{Error, Result};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The progress of the writer task, as other tasks see it.
#[derive(Debug, Default)]
pub(in crate::wal) struct Shared {
    pub(in crate::wal) objects: LiveSegments,
    /// All numbers up to here have landed.
    durable: AtomicU64,
    pending: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Since when the oldest put has been on its way.
    oldest_put: Option<Instant>,
    ended: Option<Error>,
}

impl Shared {
    /// Object `number` and all below have landed.
    pub(in crate::wal) fn durable(&self, number: u64, bytes: u64, touched: Duration, index: Arc<Index>) {
        self.objects.change(number, |s| (s.bytes, s.touched, s.index) = (bytes, touched, index));
        self.durable.store(number, Ordering::Release);
    }

    pub(in crate::wal) fn newest_durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    pub(in crate::wal) fn appended(&self, bytes: usize) {
        self.pending.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(in crate::wal) fn answered(&self, bytes: usize) {
        self.pending.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Bytes appended that are not answered.
    pub(in crate::wal) fn pending(&self) -> usize {
        self.pending.load(Ordering::Relaxed)
    }

    pub(in crate::wal) fn now(&self, oldest_put: Option<Instant>, ended: Option<&Error>) {
        let mut state = self.state.lock();
        state.oldest_put = oldest_put;
        if state.ended.is_none() {
            state.ended = ended.cloned();
        }
    }

    /// Whether puts are answered within `max_wait`.
    pub(in crate::wal) fn check(&self, max_wait: Duration) -> Result<()> {
        let state = self.state.lock();
        if let Some(e) = &state.ended {
            return Err(e.clone());
        }
        match state.oldest_put.map(|since| since.elapsed()) {
            Some(waited) if waited > max_wait => {
                let text = format!("the WAL has waited {} ms for the object store or its replicas: retry later", waited.as_millis());
                Err(Error::exhausted(text, max_wait))
            }
            _ => Ok(()),
        }
    }
}
