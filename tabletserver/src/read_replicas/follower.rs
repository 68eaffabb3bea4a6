//! The follower of a read replica: polls the tablet's owner, and applies its updates.
//!
//! Staleness needs no synchronized clocks. An update is at least as new as the time at which its request was sent, plus the time for
//! which the owner held that request.

use super::slot::Slot;
use common::ids::{Epoch, ServerId};
use common::time::SharedClock;
use common::{Error, Result, limits};
use parking_lot::Mutex;
use protocol::rpc::channel;
use protocol::rpc::master::read_replicas::{DesiredReplica, ReplicaOrders};
use protocol::rpc::net::SharedNet;
use protocol::rpc::tablet::{FollowRequest, Target};
use protocol::rpc::tablets_service::tablets_client::TabletsClient;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::{Engine, ReadReplica, ReplicaCursor, ReplicaUpdate, TabletOpen};
use tonic::transport::Channel;

/// The pause after an update, in which the next one gathers its writes.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// The pause after a failure, or while the replica waits for a flush.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// What the followers of one server share.
#[derive(Debug)]
pub struct Followers {
    server: ServerId,
    engine: Arc<Engine>,
    clock: SharedClock,
    net: SharedNet,
    /// By address. Held for one lookup.
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl Followers {
    /// For the replicas on `server`.
    pub fn new(server: ServerId, engine: Arc<Engine>, clock: SharedClock, net: SharedNet) -> Arc<Self> {
        Arc::new(Self { server, engine, clock, net, channels: Mutex::default() })
    }

    /// Closes the connections to servers that own none of the tablets.
    pub(super) fn keep_connections(&self, orders: &ReplicaOrders) {
        let owners: BTreeSet<_> = orders.replicas.iter().filter_map(|replica| Some(&replica.owner.as_ref()?.0)).collect();
        self.channels.lock().retain(|address, _| owners.contains(address));
    }

    /// Follows one owner after another, until it is aborted.
    pub(super) async fn run(self: Arc<Self>, slot: Arc<Slot>) {
        let mut changes = slot.desired.subscribe();
        loop {
            let desired = changes.borrow_and_update().clone();
            tokio::select! {
                _ = changes.changed() => {}
                error = self.follow(&slot, &desired) => {
                    tracing::warn!(tablet = desired.tablet.0, %error, "cannot update a read replica; copying it again");
                    tokio::time::sleep(POLL_TIMEOUT).await;
                }
            }
        }
    }

    /// Builds a new copy, and keeps it current. The previous copy serves until the new one has caught up.
    async fn follow(&self, slot: &Slot, desired: &DesiredReplica) -> Error {
        let Some((address, epoch)) = &desired.owner else { return std::future::pending().await };
        let (mut replica, mut previous_bytes) = self.begin(slot, desired, *epoch);
        loop {
            let mut cursor = replica.cursor();
            slot.apply_backpressure(&mut cursor);
            let (update, current_at) = match self.poll(address, desired, &cursor).await {
                Ok(answer) => answer,
                Err(error) => {
                    tracing::debug!(tablet = desired.tablet.0, %error, "cannot poll the owner of a read replica");
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let is_complete = update.is_complete;
            if let Err(error) = replica.apply(update).await {
                return error;
            }
            // A copy that has overtaken the previous one is at least as recent.
            let overtaken = slot.serving().filter(|(previous, _)| previous.visible() <= replica.tablet().visible()).map(|(_, time)| time);
            if let Some(time) = is_complete.then_some(current_at).or(overtaken) {
                slot.serve(replica.tablet(), time);
                previous_bytes = 0;
            }
            slot.set_bytes(previous_bytes + replica.memory_bytes());
            let is_stuck = !is_complete && replica.tablet().visible() == cursor.seq;
            tokio::time::sleep(if is_stuck { RETRY_DELAY } else { BATCH_DELAY }).await;
        }
    }

    /// An empty copy, and the memory of the previous one.
    fn begin(&self, slot: &Slot, desired: &DesiredReplica, epoch: Epoch) -> (ReadReplica, usize) {
        let open = TabletOpen {
            tablet: desired.tablet,
            range: desired.range.clone(),
            epoch,
            table: slot.table(),
            pin: None,
            age_hold: None,
            log_fence: None,
        };
        let mut replica = self.engine.read_replica(&open);
        let Some((previous, _)) = slot.serving() else { return (replica, 0) };
        replica.inherit(&previous);
        (replica, previous.stats().memtable_bytes as usize)
    }

    /// The next update, and a time on the monotonic clock at which it had not been cut yet.
    async fn poll(&self, address: &str, desired: &DesiredReplica, cursor: &ReplicaCursor) -> Result<(ReplicaUpdate, Duration)> {
        let mut client = TabletsClient::new(self.channel(address)?).max_decoding_message_size(limits::MAX_RPC_MESSAGE_BYTES);
        let (target, sent) = (Some(Target::new(desired.table, desired.tablet)), self.clock.monotonic());
        let call = client.follow(FollowRequest { target, server: self.server.0, cursor: cursor.encode()?, tail: None });
        let response = tokio::time::timeout(POLL_TIMEOUT, call).await.map_err(|_| Error::deadline("no answer"))??.into_inner();
        let current_at = self.clock.monotonic().min(sent + Duration::from_micros(response.waited_us));
        Ok((ReplicaUpdate::decode(&response.update)?, current_at))
    }

    fn channel(&self, address: &str) -> Result<Channel> {
        let mut channels = self.channels.lock();
        if let Some(known) = channels.get(address) {
            return Ok(known.clone());
        }
        Ok(channels.entry(address.to_owned()).or_insert(channel::lazy(&self.net, address)?).clone())
    }
}
