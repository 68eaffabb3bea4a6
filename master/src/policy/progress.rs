//! Tablet progress: turns server reports into changes that record opened tablets and applied runs.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::{DerivedState, Tablet};
use crate::timing::ABORTED_RUN_RETENTION;
use common::ids::{RunId, Seq, TableId, TabletId};
use protocol::rpc::master::TabletState;

/// Tablets whose owner has opened them.
pub(super) fn opened(soft_state: &SoftState) -> Option<Change> {
    let is_open = |id: TabletId, t: &Tablet| soft_state.report_on(id, t).is_some_and(|r| r.state == TabletState::Open);
    let opened: Vec<_> = soft_state.index.opening().filter(|(id, t)| is_open(*id, t)).map(|(id, t)| (id, t.epoch)).collect();
    (!opened.is_empty()).then_some(Change::TabletsOpened(opened))
}

/// Runs that every tablet of their table has applied, or has long known to be aborted. One report tells of the runs of many tables.
pub(super) fn settled(soft_state: &SoftState, now: Now) -> Option<Change> {
    let mut settled: Vec<_> = soft_state.index.awaited().filter_map(|(id, d)| settled_in(id, d, soft_state, now)).collect();
    if settled.len() > 1 { Some(Change::All(settled)) } else { settled.pop() }
}

fn settled_in(table: TableId, derived: &DerivedState, soft_state: &SoftState, now: Now) -> Option<Change> {
    if derived.unverified || (derived.runs.is_empty() && derived.aborted.is_empty()) {
        return None;
    }
    let applied = applied_everywhere(table, soft_state)?;
    let long_ago = now.wall.before(ABORTED_RUN_RETENTION);
    let dropped: Vec<RunId> = derived.aborted.iter().filter(|a| a.at < long_ago).map(|a| a.run).collect();
    let moves = derived.runs.first().is_some_and(|(_, version)| *version <= applied);
    (moves || !dropped.is_empty()).then_some(Change::Settled { table, applied, dropped })
}

/// The lowest version that all tablets of a table show; `None` unless all of them are open.
fn applied_everywhere(table: TableId, soft_state: &SoftState) -> Option<Seq> {
    let mut lowest = Seq::MAX;
    for (id, tablet) in soft_state.index.of_table(table) {
        let report = soft_state.report_on(id, tablet).filter(|r| r.state == TabletState::Open)?;
        lowest = lowest.min(report.visible_seq);
    }
    Some(lowest)
}
