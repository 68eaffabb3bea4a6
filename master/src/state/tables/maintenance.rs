//! Maintenance procedures: the flushes, major compactions and scrubs that operators request.
//!
//! A procedure tracks key ranges and locks no tablet. Every tablet that overlaps a remaining range is asked to do the work, and its
//! success removes its range. Splits, merges, moves and failovers therefore need no special handling.

use crate::state::ClusterState;
use common::ids::{ProcedureId, TableId, TabletId};
use common::key::KeyRange;
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::{Maintenance, ProcedureView};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maintenance procedures that may run at once.
const MAX_RUNNING: usize = 64;
/// Finished procedures that are remembered.
const MAX_FINISHED: usize = 100;

/// A running or finished flush or compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceProcedure {
    /// The work for each tablet.
    pub work: Maintenance,
    /// The table.
    pub table: TableId,
    /// The table's name when the procedure began.
    pub name: String,
    /// The tablet that the request named. It may no longer exist.
    pub tablet: Option<TabletId>,
    /// The keys that the request covers.
    pub range: KeyRange,
    /// The parts of `range` that no tablet has finished: disjoint, non-empty and in key order. Empty once the procedure has ended.
    pub remaining: Vec<KeyRange>,
    /// The start time.
    pub begun_at: Micros,
    /// The end time.
    pub ended_at: Option<Micros>,
    /// The reason, if it failed.
    pub error: Option<String>,
}

impl MaintenanceProcedure {
    /// The operation in words, such as `compact tablet 7 of raw.events`.
    #[must_use]
    pub fn describe(&self) -> String {
        describe(self.work, &self.name, self.tablet)
    }

    /// Whether a tablet of the table with these keys still has to do the work.
    #[must_use]
    pub fn wants(&self, range: &KeyRange) -> bool {
        !self.overlapping(range).is_empty()
    }

    /// The positions of the remaining ranges that overlap `range`.
    fn overlapping(&self, range: &KeyRange) -> std::ops::Range<usize> {
        let from = self.remaining.partition_point(|r| r.end.as_ref().is_some_and(|end| *end <= range.start));
        let to = self.remaining.partition_point(|r| range.end.as_ref().is_none_or(|end| r.start < *end));
        from..to.max(from)
    }

    /// Removes `range` from the remaining ranges.
    fn subtract(&mut self, range: &KeyRange) {
        let positions = self.overlapping(range);
        let overlapping = &self.remaining[positions.clone()];
        let (Some(first), Some(last)) = (overlapping.first(), overlapping.last()) else { return };
        let below = Some(KeyRange { start: first.start.clone(), end: Some(range.start.clone()) });
        let above = range.end.clone().map(|start| KeyRange { start, end: last.end.clone() });
        self.remaining.splice(positions, [below, above].into_iter().flatten().filter(|rest| !rest.is_empty()));
    }
}

/// The name of the work, as in the CLI and in `system.changes`.
pub(crate) fn verb(work: Maintenance) -> &'static str {
    match work {
        Maintenance::Flush => "flush",
        Maintenance::Compact => "compact",
        Maintenance::Scrub => "scrub",
    }
}

/// A request in words.
pub(crate) fn describe(work: Maintenance, table: &str, tablet: Option<TabletId>) -> String {
    match tablet {
        None => format!("{} table {table}", verb(work)),
        Some(tablet) => format!("{} tablet {tablet} of {table}", verb(work)),
    }
}

/// Begins a procedure, or returns the running one that an identical request has begun.
///
/// # Errors
/// `NotFound` for the table or tablet, `InvalidArgument` for a tablet of another table, `FailedPrecondition` if too many are running.
pub(crate) fn begin(state: &mut ClusterState, name: &str, tablet: Option<TabletId>, work: Maintenance, at: Micros) -> Result<ProcedureId> {
    let table = state.existing(name)?.id;
    if let Some((id, _)) = state.maintenance.iter().find(|(_, p)| (p.table, p.tablet, p.work) == (table, tablet, work)) {
        return Ok(*id);
    }
    let range = match tablet {
        None => KeyRange::ALL,
        Some(id) => {
            let found = state.tablets.get(&id).ok_or_else(|| Error::not_found(format!("tablet {id} does not exist")))?;
            if found.table != table {
                return Err(Error::invalid(format!("tablet {id} does not belong to table '{name}': name one of that table's tablets")));
            }
            found.range.clone()
        }
    };
    if state.maintenance.len() >= MAX_RUNNING {
        return Err(Error::refused(format!(
            "{MAX_RUNNING} flushes and compactions are running, which is the limit: wait for one to finish, or cancel one"
        )));
    }
    let (id, name, remaining) = (state.ids.procedure(), name.to_owned(), vec![range.clone()]);
    let procedure = MaintenanceProcedure { work, table, name, tablet, range, remaining, begun_at: at, ended_at: None, error: None };
    state.maintenance.insert(id, Arc::new(procedure));
    Ok(id)
}

/// Records that these tablets have done the work, and ends the procedure if no key remains. A tablet that no longer exists is
/// ignored, so its successors repeat the work.
pub(crate) fn succeeded(state: &mut ClusterState, id: ProcedureId, tablets: &[TabletId], at: Micros) {
    let Some(procedure) = state.maintenance.get_mut(&id).map(Arc::make_mut) else { return };
    let table = procedure.table;
    for tablet in tablets.iter().filter_map(|tablet| state.tablets.get(tablet)).filter(|tablet| tablet.table == table) {
        procedure.subtract(&tablet.range);
    }
    if procedure.remaining.is_empty() {
        end(state, id, None, at);
    }
}

/// Ends a procedure with an error. An id that is not running is ignored.
pub(crate) fn fail(state: &mut ClusterState, id: ProcedureId, error: &str, at: Micros) {
    end(state, id, Some(error.to_owned()), at);
}

/// Fails the procedures of a table that is dropped.
pub(crate) fn table_dropped(state: &mut ClusterState, table: TableId, at: Micros) {
    let ending: Vec<_> = state.maintenance.iter().filter(|(_, p)| p.table == table).map(|(id, _)| *id).collect();
    ending.into_iter().for_each(|id| fail(state, id, "the table was dropped", at));
}

fn end(state: &mut ClusterState, id: ProcedureId, error: Option<String>, at: Micros) {
    let Some(was) = state.maintenance.remove(&id) else { return };
    let finished = MaintenanceProcedure { remaining: Vec::new(), ended_at: Some(at), error, ..Arc::unwrap_or_clone(was) };
    state.past_maintenance.push_back((id, Arc::new(finished)));
    while state.past_maintenance.len() > MAX_FINISHED {
        state.past_maintenance.pop_front();
    }
}

impl ClusterState {
    /// The request for a tablet: the oldest procedure that wants its keys. A tablet therefore sees ascending procedure ids.
    #[must_use]
    pub fn maintenance_of(&self, table: TableId, range: &KeyRange) -> Option<(ProcedureId, Maintenance)> {
        self.maintenance.iter().find(|(_, p)| p.table == table && p.wants(range)).map(|(id, p)| (*id, p.work))
    }

    /// The finished and the running maintenance procedures, as operators see them.
    #[must_use]
    pub fn maintenance_views(&self) -> Vec<ProcedureView> {
        let finished = self.past_maintenance.iter().map(|(id, p)| view(self, *id, p));
        finished.chain(self.maintenance.iter().map(|(id, p)| view(self, *id, p))).collect()
    }
}

fn view(state: &ClusterState, id: ProcedureId, procedure: &MaintenanceProcedure) -> ProcedureView {
    let step = match (procedure.ended_at, &procedure.error, procedure.work) {
        (Some(_), Some(_), _) => "failed",
        (Some(_), None, _) => "done",
        (None, _, Maintenance::Flush) => "flushing",
        (None, _, Maintenance::Compact) => "compacting",
        (None, _, Maintenance::Scrub) => "scrubbing",
    };
    ProcedureView {
        id,
        what: procedure.describe(),
        why: "operator".into(),
        step: step.into(),
        progress: procedure.ended_at.is_none().then(|| progress(state, procedure)),
        error: procedure.error.clone(),
        begun_at: procedure.begun_at,
        ended_at: procedure.ended_at,
        made: Vec::new(),
    }
}

/// Counts the present tablets, and names one that cannot do the work now.
fn progress(state: &ClusterState, procedure: &MaintenanceProcedure) -> String {
    let all: Vec<_> = state.tablets_of(procedure.table).filter(|(_, t)| t.range.intersect(&procedure.range).is_some()).collect();
    let wanted: Vec<_> = all.iter().filter(|(_, t)| procedure.wants(&t.range)).collect();
    let count = format!("{} of {} {}", all.len() - wanted.len(), all.len(), if all.len() == 1 { "tablet" } else { "tablets" });
    match wanted.iter().find(|(_, t)| !t.open) {
        Some((id, _)) => format!("{count}; waiting for tablet {id} to open"),
        None => count,
    }
}
