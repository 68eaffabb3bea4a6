//! Maintenance progress: turns the tablets' answers to flush and compaction requests into the next step of their procedures.

use super::SoftState;
use crate::entry::Change;
use crate::state::{ClusterState, MaintenanceProcedure};
use common::ids::ProcedureId;
use protocol::rpc::master::{Maintenance, TabletState};

/// Characters of a tablet's error that are kept in the Raft state.
const MAX_ERROR_CHARS: usize = 1000;

/// The successes and failures that the reports show and the state does not have yet.
pub(super) fn answered(state: &ClusterState, soft_state: &SoftState) -> Vec<Change> {
    state.maintenance.iter().filter_map(|(id, procedure)| answered_in(*id, procedure, soft_state)).collect()
}

fn answered_in(id: ProcedureId, procedure: &MaintenanceProcedure, soft_state: &SoftState) -> Option<Change> {
    let (mut tablets, mut failure, mut is_pending) = (Vec::new(), None, false);
    for (tablet_id, tablet) in soft_state.index.of_table(procedure.table).filter(|(_, t)| procedure.wants(&t.range)) {
        let Some(report) = soft_state.report_on(tablet_id, tablet).filter(|r| r.state == TabletState::Open) else { continue };
        let error = match report.maintained.as_ref().filter(|answer| answer.procedure == id).map(|answer| &answer.error) {
            Some(None) => {
                tablets.push(tablet_id);
                continue;
            }
            // A move, split or merge may have interrupted the work. The next owner is asked again.
            Some(Some(_)) if tablet.procedure.is_some() => continue,
            Some(Some(error)) => format!("tablet {tablet_id}: {}", error.chars().take(MAX_ERROR_CHARS).collect::<String>()),
            None => {
                is_pending = true;
                continue;
            }
        };
        failure.get_or_insert(error);
    }
    // A scrub goes on after damage, so that one run finds all of it.
    if let Some(error) = failure.filter(|_| procedure.work != Maintenance::Scrub || !is_pending) {
        return Some(Change::MaintenanceFailed { procedure: id, error });
    }
    (!tablets.is_empty()).then_some(Change::TabletsMaintained { procedure: id, tablets })
}
