//! Tablet placement: assigns each unassigned tablet to the least loaded server that can read its WALs.
//!
//! A tablet that its owner failed to open is assigned to the same server again, at a higher epoch. A draining server
//! receives only the tablets whose WAL is on its volume. It replays that WAL, and the drain then moves them away.

use super::{LatestReport, Now, SoftState};
use crate::entry::{Assignment, Change};
use crate::state::{ClusterState, Server, Tablet};
use crate::timing::{MAX_CLOCK_SKEW, REOPEN_DELAY};
use common::ids::{Incarnation, ServerId, TableId, TabletId};
use protocol::config::LogKind;
use protocol::rpc::master::TabletState;
use std::collections::BTreeMap;

/// A server that may be given tablets, and what it has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) incarnation: Incarnation,
    pub(super) bytes: u64,
    pub(super) rows: u64,
    pub(super) tablets: usize,
}

impl Candidate {
    /// The cost by which the next owner is chosen: bytes plus a fixed overhead per tablet. Small tablets are therefore spread by
    /// count, and large ones by size.
    pub(super) fn placement_cost(&self) -> u64 {
        self.bytes.saturating_add(self.tablets as u64 * TABLET_OVERHEAD_BYTES)
    }

    /// It is given a tablet.
    pub(super) fn take(&mut self, bytes: u64) {
        self.tablets += 1;
        self.bytes += bytes;
    }
}

/// The cost of a tablet apart from its data: its memtable, its manifest and opening it.
const TABLET_OVERHEAD_BYTES: u64 = 4 << 20;
/// The placement penalty for each tablet of the same table that a server owns already. Tablets of one table are usually busy
/// at the same time, so a pre-split table is spread over the servers even if one of them holds several idle tablets.
const SIBLING_PENALTY_BYTES: u64 = 64 << 20;

/// Gives tablets that wait to the least-loaded server that can read their logs. A tablet whose log
/// lies on a volume waits for that server; one whose log lies in the object store until that log is ended.
pub(super) fn assign(state: &ClusterState, soft_state: &SoftState, now: Now) -> Option<Change> {
    let mut waiting: Vec<_> = soft_state.index.waiting().filter(|(_, t)| t.procedure.is_none()).collect();
    let again = soft_state.reports().flat_map(|seen| &seen.sums().not_open).filter_map(|id| Some((*id, state.tablets.get(id)?)));
    let again = again.filter(|(id, t)| needs_reopen(*id, t, soft_state, now));
    waiting.extend(again);
    if waiting.is_empty() {
        return None;
    }
    waiting.sort_unstable_by_key(|(id, _)| *id);
    waiting.dedup_by_key(|(id, _)| *id);
    let mut candidates = candidates(state, soft_state);
    let mut avoided = healthy_servers(state, soft_state, |_| true);
    avoided.retain(|id, _| !candidates.contains_key(id));
    let mut siblings = BTreeMap::new();
    let mut assignments = Vec::new();
    for (id, tablet) in waiting {
        let on_volume_of = tablet.logs.iter().find(|wal| wal.log == LogKind::Disk).map(|wal| wal.server);
        let bound_to = on_volume_of.or(tablet.owner.map(|(server, _)| server));
        if let Some((&server, &Candidate { incarnation, .. })) = bound_to.and_then(|s| avoided.get_key_value(&s)) {
            if state.may_take(tablet, server, incarnation) {
                assignments.push(Assignment { tablet: id, epoch: tablet.epoch.next(), server, incarnation });
            }
            continue;
        }
        let siblings = siblings.entry(tablet.table).or_insert_with(|| tablets_by_server(soft_state, tablet.table));
        let Some(server) = next_owner(tablet, &candidates, siblings, state) else { continue };
        let Some(candidate) = candidates.get_mut(&server) else { continue };
        candidate.take(soft_state.bytes_of(id));
        *siblings.entry(server).or_default() += u64::from(tablet.owner.is_none());
        assignments.push(Assignment { tablet: id, epoch: tablet.epoch.next(), server, incarnation: candidate.incarnation });
    }
    (!assignments.is_empty()).then_some(Change::Assign(assignments))
}

/// How many tablets of a table each server owns.
fn tablets_by_server(soft_state: &SoftState, table: TableId) -> BTreeMap<ServerId, u64> {
    let mut counts = BTreeMap::new();
    for (server, _) in soft_state.index.of_table(table).filter_map(|(_, t)| t.owner) {
        *counts.entry(server).or_default() += 1;
    }
    counts
}

fn next_owner(
    tablet: &Tablet,
    candidates: &BTreeMap<ServerId, Candidate>,
    siblings: &BTreeMap<ServerId, u64>,
    state: &ClusterState,
) -> Option<ServerId> {
    if let Some((server, _)) = tablet.owner {
        return Some(server);
    }
    let able = candidates.iter().filter(|(server, c)| state.may_take(tablet, **server, c.incarnation));
    let penalty = |id: &ServerId| siblings.get(id).map_or(0, |count| count * SIBLING_PENALTY_BYTES);
    able.min_by_key(|(id, c)| (c.placement_cost().saturating_add(penalty(id)), **id)).map(|(id, _)| *id)
}

/// Whether the owner reported the tablet as failed or closed at this epoch, and the retry delay has passed. A departing owner
/// reopens nothing: the tablets that it has closed are moved instead.
fn needs_reopen(id: TabletId, tablet: &Tablet, soft_state: &SoftState, now: Now) -> bool {
    if tablet.owner.is_some_and(|(server, incarnation)| soft_state.is_leaving(server, incarnation)) {
        return false;
    }
    let report = soft_state.report_on(id, tablet).filter(|_| tablet.procedure.is_none());
    let given_up = report.is_some_and(|t| matches!(t.state, TabletState::Failed { .. } | TabletState::Closed));
    given_up && now.has_waited(tablet.assigned_at, REOPEN_DELAY)
}

/// The servers that receive tablets: of those that nobody wants empty, the ones with the best links and clocks.
pub(super) fn candidates(state: &ClusterState, soft_state: &SoftState) -> BTreeMap<ServerId, Candidate> {
    let mut found = healthy_servers(state, soft_state, |server| !server.draining);
    let handicap = |id: ServerId| {
        let is_skewed = soft_state.latest_report(id).is_some_and(|seen| seen.skew() > MAX_CLOCK_SKEW);
        (soft_state.links.lack(id), is_skewed, soft_state.links.is_held(id))
    };
    let least = found.keys().map(|id| handicap(*id)).min();
    found.retain(|id, _| Some(handicap(*id)) == least);
    found
}

/// The `wanted` servers that are live, have reported, keep their lease and are not shutting down.
fn healthy_servers(state: &ClusterState, soft_state: &SoftState, wanted: impl Fn(&Server) -> bool) -> BTreeMap<ServerId, Candidate> {
    let mut found = BTreeMap::new();
    for (id, server) in state.servers.iter().filter(|&(_, s)| s.live && wanted(s)) {
        let fits = |seen: &&LatestReport| soft_state.revoked_at(*id, server.incarnation).is_none() && !seen.report.leaving;
        let Some(seen) = soft_state.report_of(*id, server.incarnation).filter(fits) else { continue };
        let (bytes, rows) = (seen.sums().bytes, seen.sums().rows);
        let tablets = soft_state.index.owned(*id, server.incarnation);
        found.insert(*id, Candidate { incarnation: server.incarnation, bytes, rows, tablets });
    }
    found
}
