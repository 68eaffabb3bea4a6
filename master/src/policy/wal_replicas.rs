//! WAL replication policy: offers each writer its peers, collects the reports on seals, and describes missing redundancy.
//!
//! None of this is in Raft. A writer commits its replica set in its own WAL, where a takeover finds it.

use super::SoftState;
use super::faults::server_name;
use crate::state::{ClusterState, WalRef};
use common::ids::ServerId;
use protocol::links::{Fault, FaultKind};
use protocol::rpc::master::Report;
use protocol::rpc::master::wal::{SealOrder, SealReport, WalOrders, WalPeer};
use std::collections::{BTreeMap, BTreeSet};
use storage::replicated::REPLICAS;

/// The peers that a writer is offered. It replaces a failed replica with a spare, also without the masters.
const MAX_OFFERED_PEERS: usize = 6;

/// The seals in progress.
pub type Seals = BTreeMap<WalRef, Seal>;

/// The seal of one fenced WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The order to each replica.
    pub order: SealOrder,
    /// The final replica set. Empty if the object that names it is damaged.
    pub replicas: Vec<ServerId>,
    /// How many of them must be sealed.
    pub quorum: usize,
}

/// A replica's last report on a seal. A seal is permanent, so the report also counts after its server has died.
#[must_use]
pub fn seal_report<'a>(soft_state: &'a SoftState, replica: ServerId, wal: &WalRef) -> Option<&'a SealReport> {
    let seals = &soft_state.latest_report(replica)?.report.wal.seals;
    seals.iter().find(|(id, _)| *id == (wal.server, wal.incarnation)).map(|(_, report)| report)
}

/// The orders for one server.
#[must_use]
pub fn orders(state: &ClusterState, soft_state: &SoftState, seals: &Seals, server: ServerId) -> WalOrders {
    let seals = seals.values().filter(|seal| seal.replicas.contains(&server)).map(|seal| seal.order).collect();
    let is_replicated = soft_state.latest_report(server).is_some_and(|seen| seen.report.wal.replicas.is_some());
    let of_any_wal = WalOrders { seals, may_grow: true, ..WalOrders::default() };
    if !is_replicated {
        return of_any_wal;
    }
    // A new leader must not dissolve the sets of servers that it has yet to hear.
    let knows_all = state.servers.iter().all(|(id, known)| !known.live || soft_state.report_of(*id, known.incarnation).is_some());
    let holders = holders(state, soft_state);
    let is_regrouping = holders.len() > 1 && holders.iter().any(|holder| replicas_of(holder).len() < REPLICAS.min(holders.len()));
    let peers = holders.iter().map(|r| WalPeer { server: r.server, address: r.address.clone(), zone: r.wal.zone.clone() });
    WalOrders { peers: knows_all.then(|| rank(server, peers.collect())), is_regrouping, ..of_any_wal }
}

/// The reports of the servers with `log: replicated` that stay in the cluster, by id.
fn holders<'a>(state: &ClusterState, soft_state: &'a SoftState) -> Vec<&'a Report> {
    let staying = state.servers.iter().filter(|(_, server)| server.live && !server.draining);
    let reports = staying.filter_map(|(id, server)| soft_state.report_of(*id, server.incarnation)).map(|seen| &seen.report);
    reports.filter(|report| !report.leaving && report.wal.replicas.is_some()).collect()
}

fn replicas_of(report: &Report) -> &[ServerId] {
    report.wal.replicas.as_deref().unwrap_or_default()
}

/// Takes turns among the zones, beginning after the writer's. The n-th server of a zone prefers the n-th of the others, which spreads
/// the replicas evenly.
fn rank(writer: ServerId, all: Vec<WalPeer>) -> Vec<WalPeer> {
    let mut by_zone: BTreeMap<Option<String>, Vec<WalPeer>> = BTreeMap::new();
    all.into_iter().for_each(|peer| by_zone.entry(peer.zone.clone()).or_default().push(peer));
    let mut zones = Vec::from_iter(by_zone.into_values());
    let own = zones.iter().enumerate().find_map(|(at, zone)| Some((at + 1, zone.iter().position(|peer| peer.server == writer)?)));
    let (next_zone, position) = own.unwrap_or_default();
    zones.rotate_left(next_zone);
    let turn = |n: usize| zones.iter().filter(move |zone| n < zone.len()).map(move |zone| &zone[(position + n) % zone.len()]);
    (0..=MAX_OFFERED_PEERS).flat_map(turn).filter(|peer| peer.server != writer).take(MAX_OFFERED_PEERS).cloned().collect()
}

/// Overdue seals, incomplete replica sets, and sets that depend on one zone.
#[must_use]
pub fn faults(state: &ClusterState, soft_state: &SoftState, seals: &Seals) -> Vec<Fault> {
    let holders = holders(state, soft_state);
    let overdue = seals.iter().filter(|(wal, _)| state.is_seal_overdue(wal)).map(|(wal, seal)| unsealed(state, soft_state, wal, seal));
    let incomplete = holders.iter().filter(|report| replicas_of(report).len() < REPLICAS).map(|report| degraded(report));
    overdue.chain(incomplete).chain(shared_zones(soft_state, &holders)).collect()
}

fn unsealed(state: &ClusterState, soft_state: &SoftState, wal: &WalRef, seal: &Seal) -> Fault {
    let describe = |id: &ServerId| match seal_report(soft_state, *id, wal) {
        _ if !state.servers.get(id).is_some_and(|server| server.live) => format!("server {id} is down"),
        Some(SealReport { error: Some(error), .. }) => format!("server {id} has failed ({error})"),
        Some(_) => format!("server {id} is sealed"),
        None => format!("server {id} has not answered"),
    };
    let (quorum, all, replicas) = (seal.quorum, seal.replicas.len(), Vec::from_iter(seal.replicas.iter().map(describe)).join(", "));
    let problem = match all {
        0 => format!("has left a WAL whose end is unknown, because a last object of its incarnation {} is damaged", wal.incarnation),
        _ => format!("has left a WAL whose tablets wait for {quorum} of its {all} replicas: {replicas}"),
    };
    Fault { server: Some(wal.server), fails_requests: true, ..FaultKind::WalUnsealed.of(format!("tablet server {}", wal.server), problem) }
}

fn degraded(report: &Report) -> Fault {
    let mut problem = match replicas_of(report).len() {
        0 | 1 => "has no WAL replicas on other servers, and commits to the object store".to_owned(),
        count => format!("has {count} of {REPLICAS} WAL replicas"),
    };
    problem.extend(report.wal.failures.iter().map(|(server, reason)| format!("; server {server}: {reason}")));
    Fault { server: Some(report.server), ..FaultKind::WalDegraded.of(server_name(report.server, &report.address), problem) }
}

fn shared_zones(soft_state: &SoftState, holders: &[&Report]) -> Option<Fault> {
    let zones =
        |set: &[ServerId]| Vec::from_iter(set.iter().filter_map(|id| soft_state.latest_report(*id)).map(|seen| &seen.report.wal.zone));
    let count =
        holders.iter().map(|report| zones(replicas_of(report))).filter(|zones| BTreeSet::from_iter(zones).len() < zones.len()).count();
    let problem =
        format!("of {count} of the {} tablet servers share a zone or have none, so the loss of a zone may lose writes", holders.len());
    (count > 0).then(|| FaultKind::SharedZone.of("WAL replicas", problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_server_is_a_first_choice_of_two_writers_in_other_zones() {
        for (zones, per_zone) in [(1, 5), (3, 1), (3, 10), (5, 2)] {
            let peer = |n: u64| WalPeer { server: ServerId(n), address: String::new(), zone: Some((n / per_zone).to_string()) };
            let all = Vec::from_iter((0..zones * per_zone).map(peer));
            let mut chosen = vec![0; all.len()];
            for writer in &all {
                let ranked = rank(writer.server, all.clone());
                assert_eq!(BTreeSet::from([&writer.zone, &ranked[0].zone, &ranked[1].zone]).len() as u64, zones.min(3));
                ranked[..2].iter().for_each(|peer| chosen[peer.server.0 as usize] += 1);
            }
            assert_eq!(chosen, vec![2; all.len()]);
        }
    }
}
