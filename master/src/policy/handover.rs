//! Graceful shutdown of a tablet server: tells a departing server whether to wait for its tablets to move.

use super::SoftState;
use crate::state::{ClusterState, TabletProcedure};
use common::ids::{Incarnation, ServerId};
use protocol::config::LogKind;
use protocol::rpc::master::Procedure;

/// Whether another server could take this server's tablets.
///
/// A server that has not yet reported to this leader counts, so that a change of leader does not end a handover.
#[must_use]
pub fn can_hand_over(state: &ClusterState, soft_state: &SoftState, server: ServerId) -> bool {
    let movable = state.servers.get(&server).is_some_and(|s| s.log == LogKind::Object || s.draining);
    movable && state.servers.iter().any(|(id, s)| *id != server && s.live && !s.draining && !soft_state.is_leaving(*id, s.incarnation))
}

/// Whether a departing server owns a tablet or may still receive one. With a WAL on disk, such a tablet would be unavailable
/// until the server returns.
#[must_use]
pub fn handover_pending(state: &ClusterState, soft_state: &SoftState, server: ServerId, incarnation: Incarnation) -> bool {
    let owner = Some((server, incarnation));
    let arrives = |p: &TabletProcedure| p.home == owner || matches!(p.procedure, Procedure::Move { to, .. } if to == Some(server));
    !soft_state.report_of(server, incarnation).is_some_and(|seen| seen.departure_noticed)
        || state.procedures.values().any(arrives)
        || state.tablets.values().any(|t| t.owner == owner)
}
