//! The open connections. At the limit, the one that has waited longest for its client is evicted.

use super::activity::Activity;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A connection must have waited this long to be evicted, so that a new client has time to send its request.
const MIN_WAIT: Duration = Duration::from_millis(100);

/// A bounded set of connections.
pub struct Registry {
    limit: usize,
    /// Held only to change or scan the map, never across an await. Taken before the lock of an [`Activity`].
    open: Mutex<HashMap<u64, (Arc<Activity>, CancellationToken)>>,
}

/// A connection's place in the registry, released on drop.
pub struct Registration {
    registry: Arc<Registry>,
    id: u64,
    /// What the connection is doing.
    pub activity: Arc<Activity>,
    /// Cancelled when the connection must close at once.
    pub evicted: CancellationToken,
}

impl Registry {
    /// A registry for at most `limit` connections.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, open: Mutex::default() })
    }

    fn open(&self) -> MutexGuard<'_, HashMap<u64, (Arc<Activity>, CancellationToken)>> {
        self.open.lock()
    }

    /// Registers the connection with this unique `id`. Waits while the gateway is working for all of the open connections.
    pub async fn admit(self: &Arc<Self>, id: u64) -> Registration {
        while !self.make_room() {
            tokio::time::sleep(MIN_WAIT / 4).await;
        }
        let (activity, evicted) = (Activity::new(), CancellationToken::new());
        self.open().insert(id, (activity.clone(), evicted.clone()));
        Registration { registry: self.clone(), id, activity, evicted }
    }

    fn make_room(&self) -> bool {
        let mut open = self.open();
        if open.len() < self.limit {
            return true;
        }
        let oldest = open.iter().filter_map(|(id, (activity, _))| Some((activity.waiting_since()?, *id))).min();
        let victim = oldest.filter(|(since, _)| since.elapsed() >= MIN_WAIT).and_then(|(_, id)| open.remove(&id));
        victim.inspect(|(_, evicted)| evicted.cancel()).is_some()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.open().remove(&self.id);
    }
}
