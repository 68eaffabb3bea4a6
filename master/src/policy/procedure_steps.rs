//! Procedure progress: turns server reports (split keys, closed tablets) and timeouts into the next step of a move, split or
//! merge.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::{ClusterState, ObsoleteTablet, Step};
use crate::timing::PROCEDURE_TIMEOUT;
use common::ids::{Epoch, Incarnation, ServerId, TabletId};
use protocol::rpc::master::TabletState;

/// Tablets that their owners have closed because a procedure, or their end, wants it.
pub(super) fn closed(state: &ClusterState, soft_state: &SoftState) -> Option<Change> {
    let held = state.procedures.values().filter(|p| p.step == Step::Closing).flat_map(|p| p.tablets());
    let held = held.filter_map(|id| state.tablets.get(&id).map(|t| (id, t.epoch, t.owner)));
    let held = held.filter(|(id, epoch, owner)| owner.is_some_and(|owner| has_closed(soft_state, *id, *epoch, owner)));
    let ended = state.ended.iter().filter(|(id, e)| e.owner.is_some_and(|owner| has_released(soft_state, **id, e, owner)));
    let closed: Vec<_> = held.map(|(id, epoch, _)| (id, epoch)).chain(ended.map(|(id, e)| (*id, e.epoch))).collect();
    (!closed.is_empty()).then_some(Change::TabletsClosed(closed))
}

fn has_closed(soft_state: &SoftState, id: TabletId, epoch: Epoch, (server, incarnation): (ServerId, Incarnation)) -> bool {
    let report = soft_state.report_of(server, incarnation).and_then(|seen| seen.tablet(id));
    report.is_some_and(|t| t.epoch == epoch && t.state == TabletState::Closed)
}

/// Whether an incarnation has released an obsolete tablet. Either it reports the tablet closed, or it has seen assignments
/// without the tablet and does not report it.
fn has_released(soft_state: &SoftState, id: TabletId, ending: &ObsoleteTablet, (server, incarnation): (ServerId, Incarnation)) -> bool {
    let Some(seen) = soft_state.report_of(server, incarnation) else { return false };
    match seen.tablet(id) {
        Some(report) => report.state == TabletState::Closed,
        None => seen.report.order_version >= ending.since,
    }
}

/// Keys that owners have chosen.
pub(super) fn chosen(state: &ClusterState, soft_state: &SoftState) -> Vec<Change> {
    let choosing = state.procedures.iter().filter(|(_, p)| p.step == Step::Choosing);
    let answered = choosing.filter_map(|(id, p)| {
        let tablet = p.tablets()[0];
        let (server, incarnation) = state.tablets.get(&tablet)?.owner?;
        let point = soft_state.report_of(server, incarnation)?.tablet(tablet)?.split.clone()?;
        Some(Change::SplitChosen { procedure: *id, at: point.at })
    });
    answered.collect()
}

/// Procedures whose tablets are not closed in time: a server that cannot flush keeps serving them.
pub(super) fn overdue(state: &ClusterState, now: Now) -> Vec<Change> {
    let waiting = state.procedures.iter().filter(|(_, p)| p.step != Step::Deriving);
    let overdue = waiting.filter(|(_, p)| now.has_waited(p.begun_at, PROCEDURE_TIMEOUT));
    overdue
        .map(|(id, p)| Change::GiveUp {
            procedure: *id,
            error: format!("still {:?} after {} s: the tablets stay as they are", p.step, PROCEDURE_TIMEOUT.as_secs()).to_lowercase(),
        })
        .collect()
}
