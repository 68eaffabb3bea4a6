//! Failure detection: turns heartbeats, and their absence, into changes that start and end tablet server incarnations.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::ClusterState;

/// The most dead servers that the state keeps although no tablet needs them. Each start on an empty data folder leaves one behind.
pub(super) const MAX_UNNEEDED_SERVERS: usize = 128;

/// Incarnations that report for the first time.
pub(super) fn started(state: &ClusterState, soft_state: &SoftState) -> Vec<Change> {
    let newer = soft_state
        .reports()
        .map(|seen| &seen.report)
        .filter(|r| state.servers.get(&r.server).is_some_and(|s| s.incarnation < r.incarnation));
    newer.map(|r| Change::ServerStarted { server: r.server, incarnation: r.incarnation, address: r.address.clone(), log: r.log }).collect()
}

/// Incarnations whose lease and the margin are over.
pub(super) fn dead(state: &ClusterState, soft_state: &SoftState, now: Now) -> Vec<Change> {
    let silent = state.servers.iter().filter(|(id, s)| s.live && soft_state.is_lease_expired(**id, s.incarnation, now));
    silent.map(|(id, s)| Change::ServerDead { server: *id, incarnation: s.incarnation }).collect()
}

/// Above [`MAX_UNNEEDED_SERVERS`], forgets the oldest unneeded servers down to half of that limit.
pub(super) fn forgotten(state: &ClusterState, soft_state: &SoftState) -> Option<Change> {
    let due = soft_state.masters_upgraded && soft_state.rebalance_due;
    if !due || state.servers.values().filter(|s| !s.live).count() <= MAX_UNNEEDED_SERVERS {
        return None;
    }
    let unneeded = state.unneeded_servers();
    (unneeded.len() > MAX_UNNEEDED_SERVERS).then(|| Change::ForgetServers(unneeded[..unneeded.len() - MAX_UNNEEDED_SERVERS / 2].to_vec()))
}
