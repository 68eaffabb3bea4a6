//! WAL prefetch: loads the segment indexes of a silent server's WAL while its lease runs out.
//!
//! This is only a cache of immutable objects. Recovery lists the WAL again after the fence.

use crate::format::LogName;
use crate::wal::LogReader;
use common::store::SharedStore;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The indexes of a WAL are kept this long, and not loaded again meanwhile.
const RETENTION: Duration = Duration::from_secs(20);
const MAX_WALS: usize = 8;

#[derive(Debug)]
enum Stage {
    Requested,
    Begun(Option<Arc<LogReader>>),
}

#[derive(Debug, Default)]
pub(super) struct WalPrefetch {
    /// Held for map operations only.
    wals: Mutex<BTreeMap<LogName, Stage>>,
    requested: Notify,
}

impl WalPrefetch {
    pub(super) fn request(&self, log: LogName) {
        let mut wals = self.wals.lock();
        if wals.len() < MAX_WALS {
            wals.entry(log).or_insert(Stage::Requested);
            self.requested.notify_one();
        }
    }

    /// Hands over what is loaded or being loaded. A replay that starts again gets nothing.
    pub(super) fn take(&self, log: LogName) -> Option<Arc<LogReader>> {
        match self.wals.lock().get_mut(&log)? {
            Stage::Begun(reader) => reader.take(),
            Stage::Requested => None,
        }
    }

    /// Serves requests until it is dropped.
    pub(super) async fn run(self: Arc<Self>, store: SharedStore) {
        let mut running = FuturesUnordered::new();
        loop {
            for (log, stage) in self.wals.lock().iter_mut().filter(|(_, stage)| matches!(stage, Stage::Requested)) {
                *stage = Stage::Begun(None);
                running.push(self.hold(&store, *log));
            }
            tokio::select! {
                () = self.requested.notified() => {}
                Some(()) = running.next() => {}
            }
        }
    }

    /// Errors are left to the replay, which repeats the failed reads.
    async fn hold(&self, store: &SharedStore, log: LogName) {
        if let Ok(reader) = LogReader::objects_as_listed(store.clone(), log).await.map(Arc::new) {
            self.wals.lock().insert(log, Stage::Begun(Some(reader.clone())));
            reader.load_indexes().await;
        }
        tokio::time::sleep(RETENTION).await;
        self.wals.lock().remove(&log);
    }
}
