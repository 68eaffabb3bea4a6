//! Read replica placement: chooses the servers of each tablet's replicas, and tells each server which ones it holds.
//!
//! A replica avoids the owner's server, and then the zones of the other copies. It stays where it is unless that improves.

use super::SoftState;
use crate::state::{ClusterState, Tablet};
use common::Result;
use common::ids::{ServerId, TableId, TabletId};
use common::schema::Table;
use protocol::catalog::read_replicas::{RECORDS, key};
use protocol::catalog::{RecordWrite, history};
use protocol::rpc::master::read_replicas::{DesiredReplica, ReplicaOrders};
use std::collections::{BTreeMap, BTreeSet};

/// Each replica polls its owner four times a second, even if nothing is written.
const MAX_REPLICAS_PER_SERVER: usize = 1024;
/// Bounds one Raft entry. The next round writes the rest.
const MAX_WRITES: usize = 512;

/// The zone of each server that may hold replicas.
pub type Candidates = BTreeMap<ServerId, Option<String>>;

/// `None` until this leader has heard all live servers.
#[must_use]
pub fn candidates(state: &ClusterState, soft_state: &SoftState) -> Option<Candidates> {
    let staying = state.servers.iter().filter(|(_, server)| server.live && !server.draining);
    let reports: Vec<_> = staying.map(|(id, server)| soft_state.report_of(*id, server.incarnation)).collect::<Option<_>>()?;
    let able = reports.into_iter().map(|seen| &seen.report).filter(|report| report.keeps_history && !report.leaving);
    Some(able.map(|report| (report.server, report.wal.zone.clone())).collect())
}

/// The writes that bring the placement records up to date.
///
/// # Errors
/// `Internal` if a record does not encode.
pub fn place(state: &ClusterState, candidates: &Candidates) -> Result<Vec<RecordWrite>> {
    let counts = state.tables.irregular().map(|table| (table.id, wanted(state, table)));
    let counts: BTreeMap<TableId, usize> = counts.filter(|(_, count)| *count > 0).collect();
    let mut placed: BTreeMap<_, _> = placements(state).collect();
    let (mut loads, mut writes) = (BTreeMap::<ServerId, usize>::new(), Vec::new());
    placed.values().flatten().for_each(|server| *loads.entry(*server).or_default() += 1);
    for (id, tablet) in state.tablets.iter().take_while(|_| !counts.is_empty()) {
        let Some(count) = counts.get(&tablet.table) else { continue };
        let current = placed.remove(id).unwrap_or_default();
        // Without an owner, a new replica could not catch up, and the present ones are all that serves.
        let Some((owner, _)) = tablet.owner.filter(|_| tablet.open) else { continue };
        let chosen = choose(owner, *count, &current, candidates, &mut loads);
        if chosen != current {
            writes.push(RecordWrite::put(key(*id), &chosen)?);
        }
    }
    writes.extend(placed.into_keys().map(|id| RecordWrite::delete(key(id))));
    writes.truncate(MAX_WRITES);
    Ok(writes)
}

/// An index has as many replicas as its base table.
fn wanted(state: &ClusterState, table: &Table) -> usize {
    let base = table.index.as_ref().and_then(|of| state.tables.get(&of.base)).map_or(table, |base| &**base);
    base.spec.read_replicas.filter(|_| base.dropped.is_none() && !base.spec.is_view()).map_or(0, usize::from)
}

fn placements(state: &ClusterState) -> impl Iterator<Item = (TabletId, Vec<ServerId>)> {
    let records = state.records.range(RECORDS.to_owned()..).map_while(|(key, record)| Some((key.strip_prefix(RECORDS)?, record)));
    records.filter_map(|(id, record)| Some((TabletId(id.parse().ok()?), record.parse().ok()?)))
}

/// At most `count` servers, in ascending order. `loads` counts the replicas of each server.
fn choose(owner: ServerId, count: usize, current: &[ServerId], zones: &Candidates, loads: &mut BTreeMap<ServerId, usize>) -> Vec<ServerId> {
    let mut copies = vec![owner];
    for _ in 0..count {
        let load = |server: &ServerId| loads.get(server).copied().unwrap_or(0);
        let in_zone = |server: &ServerId| copies.iter().filter(|copy| zones.get(*copy) == zones.get(server)).count();
        let free = zones.keys().copied().filter(|id| !copies.contains(id) && (current.contains(id) || load(id) < MAX_REPLICAS_PER_SERVER));
        let Some(best) = free.min_by_key(|id| (in_zone(id), !current.contains(id), load(id))) else { break };
        *loads.entry(best).or_default() += usize::from(!current.contains(&best));
        copies.push(best);
    }
    copies.remove(0);
    copies.sort_unstable();
    copies
}

/// The orders of one heartbeat stream.
#[derive(Debug, Default)]
pub struct SentReplicas {
    /// The version of the state that `orders` follow from.
    version: u64,
    orders: ReplicaOrders,
    is_sent: bool,
}

impl SentReplicas {
    /// Whether the server lacks the orders of this state.
    pub fn has_updates(&mut self, state: &ClusterState, server: ServerId) -> bool {
        if state.version > self.version {
            let orders = orders(state, server);
            self.is_sent &= orders == self.orders;
            (self.version, self.orders) = (state.version, orders);
        }
        !self.is_sent
    }

    /// The orders for the next message, unless the server has them.
    pub fn take(&mut self, state: &ClusterState, server: ServerId) -> Option<ReplicaOrders> {
        let orders = self.has_updates(state, server).then(|| self.orders.clone());
        self.is_sent = true;
        orders
    }
}

fn orders(state: &ClusterState, server: ServerId) -> ReplicaOrders {
    let own = placements(state).filter(|(_, servers)| servers.contains(&server));
    let replicas: Vec<_> = own.filter_map(|(id, _)| Some(desired(state, id, state.tablets.get(&id)?, server))).collect();
    let tables: BTreeSet<_> = replicas.iter().map(|replica| replica.table).collect();
    ReplicaOrders { replicas, tables: tables.iter().filter_map(|id| state.tables.get(id)).cloned().collect() }
}

fn desired(state: &ClusterState, id: TabletId, tablet: &Tablet, server: ServerId) -> DesiredReplica {
    let owner = tablet.owner.filter(|(owner, _)| tablet.open && *owner != server).and_then(|(owner, _)| state.servers.get(&owner));
    DesiredReplica {
        tablet: id,
        table: tablet.table,
        range: tablet.range.clone(),
        history: state.history_of(tablet.table).max(state.records.get(history::CLUSTER).map_or(0, |record| record.version)),
        owner: owner.map(|owner| (owner.address.clone(), tablet.epoch)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(zones: &str, count: usize, current: &[u64]) -> Vec<u64> {
        let zones: Candidates = (1..).map(ServerId).zip(zones.chars().map(|zone| Some(zone.to_string()))).collect();
        let current: Vec<_> = current.iter().copied().map(ServerId).collect();
        choose(ServerId(1), count, &current, &zones, &mut BTreeMap::new()).into_iter().map(|server| server.0).collect()
    }

    #[test]
    fn replicas_avoid_the_owner_spread_over_zones_and_stay() {
        assert_eq!(chosen("aabbc", 2, &[]), [3, 5]);
        assert_eq!(chosen("aabbc", 2, &[4, 5]), [4, 5]);
        assert_eq!(chosen("aabbc", 1, &[2]), [3]);
        assert_eq!(chosen("aa", 4, &[1, 9]), [2]);
        assert!(chosen("a", 1, &[]).is_empty());
    }
}
