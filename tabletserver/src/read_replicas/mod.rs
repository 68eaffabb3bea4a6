//! Read replicas: the read-only copies that this server holds of other servers' tablets, and the feeds of copies of its own.
//!
//! - `slot`: one copy and its staleness.
//! - `follower`: the task that polls a tablet's owner.
//! - `feeds`: the owner's answer to a poll.

mod feeds;
mod follower;
mod slot;

pub use follower::Followers;

use common::ids::{Seq, TabletId};
use common::metrics::{Counter, Samples, counter};
use common::time::SharedClock;
use common::{Error, Result};
use feeds::Feeds;
use parking_lot::RwLock;
use protocol::config::TabletServerConfig;
use protocol::rpc::master::read_replicas::ReplicaOrders;
use protocol::rpc::tablet::{ReplicaRead, Target};
use slot::{Memory, Slot};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use storage::Tablet;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// How long a read waits for the seq of its version token. The client asks the owner much sooner.
const SEQ_TIMEOUT: Duration = Duration::from_millis(250);
/// The time that replicas have to catch up with an erasure. Those that do not are discarded.
const PURGE_DELAY: Duration = Duration::from_secs(1);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

static SERVED: LazyLock<Counter> = LazyLock::new(|| counter("stele_replica_reads", "Requests that read replicas have accepted"));
static DECLINED: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_replica_reads_declined", "Requests that read replicas were too far behind for"));

/// A replica with its follower.
type Followed = (Arc<Slot>, AbortOnDropHandle<()>);

/// The read replicas of one server.
#[derive(Debug, Default)]
pub struct ReadReplicas {
    /// The feeds of the replicas on other servers.
    pub feeds: Feeds,
    orders: watch::Sender<Arc<ReplicaOrders>>,
    /// Never held across an await.
    slots: RwLock<BTreeMap<TabletId, Followed>>,
    memory: Arc<Memory>,
}

impl ReadReplicas {
    /// None yet.
    pub fn new(config: &TabletServerConfig) -> Self {
        LazyLock::force(&SERVED);
        LazyLock::force(&DECLINED);
        Self { memory: Arc::new(Memory::new(config.replica_memtable_bytes.unwrap_or(config.memtable_bytes / 2))), ..Self::default() }
    }

    /// Takes the leader's orders, if a message has some.
    pub fn follow(&self, orders: Option<&ReplicaOrders>) {
        if let Some(orders) = orders {
            self.orders.send_replace(Arc::new(orders.clone()));
        }
    }

    /// Makes the replicas match the orders. It never returns.
    pub async fn run(&self, followers: Arc<Followers>) {
        let mut changes = self.orders.subscribe();
        loop {
            let orders = changes.borrow_and_update().clone();
            self.reconcile(&orders, &followers);
            self.feeds.expire();
            let _ = tokio::time::timeout(UPKEEP_INTERVAL, changes.changed()).await;
        }
    }

    fn reconcile(&self, orders: &ReplicaOrders, followers: &Arc<Followers>) {
        followers.keep_connections(orders);
        let tables: BTreeMap<_, _> = orders.tables.iter().map(|table| (table.id, table)).collect();
        let mut slots = self.slots.write();
        let mut earlier = std::mem::take(&mut *slots);
        for desired in &orders.replicas {
            let Some(table) = tables.get(&desired.table) else { continue };
            let followed = earlier.remove(&desired.tablet).filter(|(slot, _)| slot.desired.borrow().history == desired.history);
            let followed = followed.unwrap_or_else(|| {
                let slot = Arc::new(Slot::new(desired.clone(), Arc::clone(table), self.memory.clone()));
                (slot.clone(), AbortOnDropHandle::new(tokio::spawn(followers.clone().run(slot))))
            });
            followed.0.update(desired, table);
            slots.insert(desired.tablet, followed);
        }
    }

    /// Discards all replicas.
    pub fn clear(&self) {
        self.slots.write().clear();
    }

    fn serving(&self, target: &Target) -> Option<(Tablet, Duration)> {
        self.slots.read().get(&target.tablet_id())?.0.serving().filter(|(tablet, _)| tablet.table().id == target.table_id())
    }

    /// The staleness in milliseconds of the replica that `target` addresses, rounded up. `None` if it addresses the owner.
    pub fn staleness_ms(&self, target: Option<Target>, clock: &SharedClock) -> Option<u32> {
        let allowed = target?.replica?.max_staleness_ms;
        Some(self.serving(&target?).map_or(allowed, |(_, current_at)| milliseconds_since(current_at, clock).min(allowed)))
    }

    /// The replica of a tablet, if it meets the conditions of a read.
    ///
    /// # Errors
    /// `NotMine`.
    pub async fn readable(&self, target: Target, read: ReplicaRead, clock: &SharedClock) -> Result<Tablet> {
        if let Some((tablet, current_at)) = self.serving(&target)
            && milliseconds_since(current_at, clock) <= read.max_staleness_ms
            && tablet.table().schema_version.0 >= read.schema_version
            && tablet.reaches(Seq(read.min_seq), SEQ_TIMEOUT).await
        {
            SERVED.inc();
            return Ok(tablet);
        }
        DECLINED.inc();
        Err(Error::not_mine(format!("this server has no read replica of tablet {} that is recent enough", target.tablet)))
    }

    /// Afterwards, no replica holds a memtable or an SSTable that its owner had dropped before the call.
    pub async fn purge(&self, clock: &SharedClock) {
        let (began, has_replicas) = (clock.monotonic(), !self.slots.read().is_empty());
        if has_replicas {
            tokio::time::sleep(PURGE_DELAY).await;
            self.slots.write().retain(|_, (slot, _)| slot.serving().is_some_and(|(_, current_at)| current_at >= began));
        }
    }

    /// Adds the gauges to a scrape.
    pub fn export_metrics(&self, samples: &mut Samples, now: Duration) {
        let slots = self.slots.read();
        let times: Vec<_> = slots.values().filter_map(|(slot, _)| Some(slot.serving()?.1)).collect();
        for (state, count) in [("serving", times.len()), ("starting", slots.len() - times.len())] {
            samples.gauge("stele_read_replicas", "Read replicas on this server", &[("state", state)], count as f64);
        }
        let staleness = times.iter().min().map_or(0.0, |oldest| now.saturating_sub(*oldest).as_secs_f64());
        samples.gauge("stele_replica_staleness_seconds", "The staleness of the replica that is furthest behind", &[], staleness);
        samples.gauge("stele_replica_memtable_bytes", "Bytes in the memtables of read replicas", &[], self.memory.used() as f64);
        samples.gauge("stele_replica_memtable_limit_bytes", "The replica_memtable_bytes setting", &[], self.memory.limit as f64);
    }
}

fn milliseconds_since(time: Duration, clock: &SharedClock) -> u32 {
    u32::try_from(clock.monotonic().saturating_sub(time).as_millis() + 1).unwrap_or(u32::MAX)
}
