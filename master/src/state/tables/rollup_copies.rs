//! Clones and restores of roll-ups.
//!
//! The copy of a metrics table gets a new roll-up, which lacks the expired hours. A copy of the original's roll-up replaces that one.
//! The hours that still have samples are then recomputed.

use super::{ddl, readers, rollups, table_procedures};
use crate::state::tablets::tablet_gc;
use crate::state::{ClusterState, Definition, DerivedState, PlannedTablet, TableOperation, TableProcedure, TableStep, Tablet};
use common::ids::{ProcedureId, Seq};
use common::schema::{Table, TableKind, TableSpec, hour_start};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use protocol::catalog::FollowedInput;
use std::sync::Arc;

/// Installs the roll-up that a procedure has copied, or fails the procedure. Other procedures are unchanged.
pub(super) fn finish(state: &mut ClusterState, id: ProcedureId, at: Micros) {
    let running = state.copies.get(&id).filter(|p| p.is_under_way() && p.step == TableStep::Copying && p.begins().is_none());
    let is_rollup = |p: &&Arc<TableProcedure>| !matches!(p.what, TableOperation::Restore { definition: Some(_), .. });
    let Some(procedure) = running.filter(is_rollup).cloned() else { return };
    let Some(copy) = procedure.new_table().filter(|table| table.kind == TableKind::Derived) else { return };
    let version = copied_version(state, &procedure.what);
    if let Err(e) = install(state, copy, procedure.makes(), version, at) {
        table_procedures::fail(state, id, &e.message, at);
    }
}

/// The published version in a copy of a roll-up.
fn copied_version(state: &ClusterState, operation: &TableOperation) -> Option<Seq> {
    match operation {
        TableOperation::Clone { snapshot, .. } => rollups::copy_version(state.snapshots.get(snapshot)?.parts.iter().map(|part| part.seq)),
        TableOperation::Restore { version, .. } => *version,
        TableOperation::Snapshot { .. } | TableOperation::Backup { .. } | TableOperation::Cluster(_) => None,
    }
}

/// Puts a finished copy in the place of its target. An error changes nothing.
fn install(state: &mut ClusterState, copy: &Table, parts: &[PlannedTablet], version: Option<Seq>, at: Micros) -> Result<()> {
    let (rollup, source) = rollups::copy_target(state, copy)?;
    ddl::check_unprotected(state, rollup.id)?;
    readers::check_unread(state, &rollup)?;
    let version = version.ok_or_else(|| Error::refused("a run was published while the roll-up's snapshot was taken: take another one"))?;
    let known = (source.sample_expiry, state.definitions.get(&rollup.name).cloned(), state.derived.get(&rollup.id));
    let (Some(expiry), Some(definition), Some(old)) = known else {
        // No sample has expired, so the target lacks nothing.
        parts.iter().for_each(|part| tablet_gc::add_uncommitted(state, part.tablet));
        return Ok(());
    };
    let windows = RangeSet::of(expiry.first_hour, hour_start(at));
    let forced = windows.intersect(&RangeSet::of(expiry.expired_before, Micros::MAX));
    let restart =
        |followed: &FollowedInput| FollowedInput { input: followed.input, cursor: VersionMap::default(), dirty: RangeSet::empty() };
    let (inputs, complete) = (old.inputs.iter().map(restart).collect(), windows.clone());
    ddl::remove(state, rollup.id, at);
    state.derived.insert(copy.id, DerivedState { version, published_at: at, windows, complete, forced, inputs, ..DerivedState::default() });
    state.tables.insert(copy.id, Arc::new(Table { sample_expiry: None, ..copy.respecified(TableSpec::clone(&rollup.spec)) }));
    for part in parts {
        state.tablets.insert(part.tablet, Tablet::with_manifest(copy.id, part.range.clone()));
    }
    state.definitions.insert(rollup.name.clone(), Definition { table: copy.id, ..definition });
    state.definitions_version += 1;
    Ok(())
}
