//! Failure detection: turns heartbeats, and their absence, into changes that start and end tablet server incarnations.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::{ClusterState, Server};
use crate::timing::{LEASE, LEASE_MARGIN, RECONNECT_GRACE};
use common::ids::ServerId;
use common::time::Timing;
use protocol::config::LogKind;
use protocol::links::Contact;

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
    let silent = state.servers.iter().filter(|(id, s)| s.live && is_dead(soft_state, **id, s, now));
    silent.map(|(id, s)| Change::ServerDead { server: *id, incarnation: s.incarnation }).collect()
}

/// A silent server may be serving without the masters. Its death would only end that, unless another server takes its tablets.
fn is_dead(soft_state: &SoftState, id: ServerId, server: &Server, now: Now) -> bool {
    if soft_state.revoked_at(id, server.incarnation).is_some_and(|at| now.monotonic.saturating_sub(at) > LEASE + LEASE_MARGIN) {
        return true;
    }
    let silence = soft_state.silence(id, server.incarnation, now);
    if silence <= LEASE + LEASE_MARGIN {
        return false;
    }
    let is_owner = soft_state.index.owned(id, server.incarnation) > 0;
    let has_stopped =
        soft_state.report_of(id, server.incarnation).is_some_and(|seen| seen.report.leaving || (is_owner && seen.has_closed_all()));
    let has_successor = now.monotonic.saturating_sub(soft_state.isolated_at) > RECONNECT_GRACE;
    let serves_its_volume = server.log == LogKind::Disk && soft_state.links.all_find(id, Contact::Answered);
    let has_timed_out = silence > Timing::current().server_timeout;
    has_stopped || soft_state.links.all_find(id, Contact::Refused) || (has_timed_out && has_successor && !serves_its_volume)
}

/// Above [`MAX_UNNEEDED_SERVERS`], forgets the oldest unneeded servers down to half of that limit.
pub(super) fn forgotten(state: &ClusterState, soft_state: &SoftState) -> Option<Change> {
    if !soft_state.rebalance_due || state.servers.values().filter(|s| !s.live).count() <= MAX_UNNEEDED_SERVERS {
        return None;
    }
    let unneeded = state.unneeded_servers();
    (unneeded.len() > MAX_UNNEEDED_SERVERS).then(|| Change::ForgetServers(unneeded[..unneeded.len() - MAX_UNNEEDED_SERVERS / 2].to_vec()))
}
