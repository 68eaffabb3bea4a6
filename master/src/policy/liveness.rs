//! Failure detection: turns heartbeats, and their absence, into changes that start and end tablet server incarnations.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::ClusterState;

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
