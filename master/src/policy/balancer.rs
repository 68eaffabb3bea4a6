//! Load balancer: proposes tablet moves off draining servers, and from the most loaded server to the least loaded one.

use super::placement::{Candidate, candidates};
use super::{Now, Proposal, SoftState};
use crate::state::{ClusterState, Server, Tablet};
use common::ids::ServerId;
use protocol::config::{LogKind, MasterConfig};
use protocol::rpc::master::Procedure;
use std::collections::BTreeMap;
use std::time::Duration;

/// Moves for the tablets of servers that are draining, shutting down or out of the gateways' reach.
pub(super) fn drain_moves(state: &ClusterState, soft_state: &SoftState) -> Vec<Proposal> {
    let reason = |id: ServerId, s: &Server| {
        let is_unreachable = soft_state.links.is_evacuated(id) && !soft_state.links.lack(id).store;
        (s.draining || soft_state.is_leaving(id, s.incarnation)).then_some("drain").or(is_unreachable.then_some("unreachable"))
    };
    if !state.servers.iter().any(|(id, s)| s.live && reason(*id, s).is_some()) {
        return Vec::new();
    }
    let mut candidates = candidates(state, soft_state);
    let mut moves = Vec::new();
    for (id, tablet) in state.tablets.iter().filter(|(_, t)| may_move(t)) {
        let Some((server, _)) = tablet.owner else { continue };
        let Some(why) = state.servers.get(&server).and_then(|s| reason(server, s)) else { continue };
        let drained = movable(state, server) && !candidates.contains_key(&server);
        if let Some((to, candidate)) = candidates.iter_mut().min_by_key(|(id, c)| (c.placement_cost(), **id)).filter(|_| drained) {
            candidate.take(soft_state.load_of(*id, tablet).bytes);
            moves.push((Procedure::Move { tablet: *id, to: Some(*to) }, why));
        }
    }
    moves
}

fn may_move(tablet: &Tablet) -> bool {
    tablet.open && tablet.procedure.is_none()
}

/// A server with a WAL on disk keeps its tablets, unless it is drained.
fn movable(state: &ClusterState, server: ServerId) -> bool {
    state.servers.get(&server).is_some_and(|s| s.log == LogKind::Object || s.draining)
}

/// One move from the most loaded server to the least loaded one, if it reduces the imbalance.
///
/// A server's load is a mean of its shares of all bytes, all rows read and written, and all tablets. Only a difference that has lasted
/// for the whole load history counts, so bursts move nothing. The best tablet has half of that difference. A tablet is not moved again
/// within [`MOVE_COOLDOWN`], which respects an operator's moves. [`MasterConfig::moves_per_minute`] bounds the rate.
pub(super) fn balance_move(state: &ClusterState, soft_state: &SoftState, policy: &MasterConfig, now: Now) -> Option<Proposal> {
    if recent_moves(state, now) >= policy.moves_per_minute {
        return None;
    }
    let candidates = projected_candidates(state, soft_state);
    let total = Total::of(&candidates);
    let by_weight = |a: &(&ServerId, f64), b: &(&ServerId, f64)| a.1.total_cmp(&b.1);
    let over_history = |pick: fn(f64, f64) -> f64| {
        candidates.iter().map(move |(id, c)| (id, soft_state.load_history.of(*id).fold(total.weigh(c.bytes, c.rows, c.tablets), pick)))
    };
    let (from, most) = over_history(f64::min).max_by(by_weight)?;
    let (to, least) = over_history(f64::max).min_by(by_weight)?;
    let gap = most - least;
    if from == to || gap * candidates.len() as f64 <= MIN_IMBALANCE || !movable(state, *from) {
        return None;
    }
    let rested = |t: &Tablet| now.has_waited(t.assigned_at, MOVE_COOLDOWN);
    let of_from = state.tablets.iter().filter(|(_, t)| may_move(t) && rested(t) && t.owner.is_some_and(|(server, _)| server == *from));
    let weights = of_from.map(|(id, t)| (*id, soft_state.load_of(*id, t))).map(|(id, load)| (id, total.weigh(load.bytes, load.rows, 1)));
    // The best move leaves both as even as can be.
    let fits = weights.filter(|(_, weight)| *weight < gap * MAX_MOVED_SHARE);
    let (tablet, _) = fits.min_by(|a, b| (a.1 - gap / 2.0).abs().total_cmp(&(b.1 - gap / 2.0).abs()))?;
    Some((Procedure::Move { tablet, to: Some(*to) }, "balance"))
}

/// Each server's share of the load, from 0 to 1.
pub(super) fn server_loads(state: &ClusterState, soft_state: &SoftState) -> BTreeMap<ServerId, f64> {
    let candidates = projected_candidates(state, soft_state);
    let total = Total::of(&candidates);
    candidates.iter().map(|(id, c)| (*id, total.weigh(c.bytes, c.rows, c.tablets))).collect()
}

/// The servers as they will be once running moves have ended and the load reports have caught up.
fn projected_candidates(state: &ClusterState, soft_state: &SoftState) -> BTreeMap<ServerId, Candidate> {
    let mut candidates = candidates(state, soft_state);
    for (id, carried) in soft_state.carried_load.iter() {
        let tablet = state.tablets.get(&id);
        let owner = tablet.and_then(|t| t.owner).map(|(server, _)| server);
        let destination = tablet.and_then(|t| move_target(state, t)).or(owner);
        for (server, candidate) in &mut candidates {
            let report = soft_state.report_of(*server, candidate.incarnation).and_then(|seen| seen.tablet(id));
            let (bytes, rows) = report.map_or((0, 0), |t| (t.bytes, t.load.rows()));
            candidate.bytes = candidate.bytes.saturating_sub(bytes);
            candidate.rows = candidate.rows.saturating_sub(rows);
            candidate.tablets = candidate.tablets.saturating_sub(usize::from(owner == Some(*server)));
            if destination == Some(*server) {
                candidate.take(carried.bytes.max(bytes));
                candidate.rows += carried.rows.max(rows);
            }
        }
    }
    candidates
}

/// The server that a running procedure moves the tablet to.
fn move_target(state: &ClusterState, tablet: &Tablet) -> Option<ServerId> {
    match state.procedures.get(&tablet.procedure?)?.procedure {
        Procedure::Move { to, .. } => to,
        Procedure::Split { .. } | Procedure::Merge { .. } => None,
    }
}

/// The balancer does not move a tablet for this long after its assignment.
const MOVE_COOLDOWN: Duration = Duration::from_secs(60);
/// The balancer tolerates a load difference up to this fraction of the mean load.
const MIN_IMBALANCE: f64 = 0.2;
/// A tablet with more than this fraction of the difference stays. Its move would only swap the roles of the two servers.
const MAX_MOVED_SHARE: f64 = 0.75;

/// All that the candidates have.
#[derive(Clone, Copy, Debug)]
struct Total {
    bytes: u64,
    rows: u64,
    tablets: usize,
}

impl Total {
    fn of(candidates: &BTreeMap<ServerId, Candidate>) -> Self {
        let all = candidates.values();
        all.fold(Self { bytes: 0, rows: 0, tablets: 0 }, |t, c| Self {
            bytes: t.bytes + c.bytes,
            rows: t.rows + c.rows,
            tablets: t.tablets + c.tablets,
        })
    }

    /// A share of everything, from 0 to 1. Little data and little load count little: then tablets alone are evened out.
    fn weigh(&self, bytes: u64, rows: u64, tablets: usize) -> f64 {
        let share = |part: u64, of: u64| if of == 0 { 0.0 } else { part as f64 / of as f64 };
        let (bytes_count, rows_count) = (share(self.bytes, FULL_WEIGHT_BYTES).min(1.0), share(self.rows, FULL_WEIGHT_ROWS).min(1.0));
        let sum = share(tablets as u64, self.tablets as u64) + bytes_count * share(bytes, self.bytes) + rows_count * share(rows, self.rows);
        sum / (1.0 + bytes_count + rows_count)
    }
}

/// In a cluster with fewer bytes, sizes count proportionally less.
const FULL_WEIGHT_BYTES: u64 = 256 << 20;
/// The same for rows read and written per second.
const FULL_WEIGHT_ROWS: u64 = 5_000;

/// Moves for balance that began within the last minute.
fn recent_moves(state: &ClusterState, now: Now) -> usize {
    let all = state.procedures.values().chain(state.past.iter().map(|p| &p.was));
    all.filter(|p| p.why == "balance" && !now.has_waited(p.begun_at, Duration::from_secs(60))).count()
}
