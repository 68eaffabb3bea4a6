//! Retention of metrics tables: records how far samples have expired, and guards the roll-ups, which are the only copy of those hours.
//!
//! Runners deploy a roll-up's definition, because the master compiles no SQL.

use super::ddl;
use super::rollups::{check_rollup_name, check_unmanaged, rollup_of, source_of};
use crate::state::ClusterState;
use common::ids::TableId;
use common::schema::{SampleExpiry, Table, TableKind};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::rpc::master::ExpiryStep;
use std::sync::Arc;

/// Applies [`protocol::rpc::master::Command::ExpireSamples`].
///
/// # Errors
/// `FailedPrecondition` if the table has changed; `InvalidArgument` if expired samples would come back.
pub(crate) fn expire(state: &mut ClusterState, step: ExpiryStep) -> Result<()> {
    let ExpiryStep { base, sealed_before, expired_before } = step;
    let table = state.tables.get(&base.0).filter(|table| table.is_metrics() && table.schema_version == base.1);
    let table = table.ok_or_else(|| Error::refused(format!("metrics table {} was changed by another request: try again", base.0)))?;
    if !(table.expired_before()..=sealed_before).contains(&expired_before) {
        return Err(Error::invalid(format!("table '{}': expiry only advances, and only over sealed hours", table.name)));
    }
    let first_window = rollup_of(state, table).and_then(|rollup| state.derived.get(&rollup.id)?.windows.ranges().first());
    let known = first_window.map(|range| range.0).into_iter().chain(table.sample_expiry.map(|expiry| expiry.first_hour));
    let expiry = SampleExpiry { first_hour: known.fold(sealed_before, Micros::min), sealed_before, expired_before, restoring: false };
    let sample_expiry = (sealed_before != Micros::MIN).then_some(expiry);
    let table = Table { sample_expiry, schema_version: table.schema_version.next(), ..Table::clone(table) };
    state.tables.insert(table.id, Arc::new(table));
    Ok(())
}

/// Refuses a run of a roll-up for hours that expired while it ran. It may have seen only some of their samples.
pub(crate) fn check_unexpired(state: &ClusterState, table: TableId, windows: &RangeSet) -> Result<()> {
    match state.tables.get(&table).and_then(|rollup| source_of(state, rollup)) {
        Some(source) if windows.meets(Micros::MIN, source.expired_before()) => {
            Err(Error::refused(format!("samples of '{}' expired during the run: run again", source.name)))
        }
        _ => Ok(()),
    }
}

/// Checks what any command did to metrics tables and roll-ups, and drops the roll-ups that are no longer wanted.
///
/// # Errors
/// `AlreadyExists` if the name of a roll-up is taken; `FailedPrecondition` if the command would lose roll-ups.
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    if state.tables.ptr_eq(&before.tables) {
        return Ok(());
    }
    for table in state.tables.clone().values().filter(|table| table.is_metrics()) {
        // A drop, an undrop and a replacement look after the roll-up themselves.
        let was = before.tables.get(&table.id);
        let is_back = was.is_some_and(|was| was.dropped.is_some() || (was.name != table.name && before.table_named(&table.name).is_some()));
        if table.dropped.is_some() || is_back {
            continue;
        }
        let old = before.tables.get(&table.id).filter(|old| old.spec.rollup_name().is_some());
        let Some(old) = old else {
            check_rollup_name(before, table)?;
            continue;
        };
        match (rollup_of(before, old), table.spec.rollup_name()) {
            (Some(rollup), None) => end_rollup(state, table, rollup, at)?,
            (Some(rollup), Some(_)) if !survives(before, state, rollup) => check_unmanaged(before, rollup)?,
            (None, Some(name)) if before.table_named(&name).is_none() && is_raw(state, &name) => check_rollup_name(state, table)?,
            _ => {}
        }
    }
    Ok(())
}

/// Whether a roll-up keeps its table, or gets a new one for the same SQL, as in the repair of an unreadable table.
fn survives(before: &ClusterState, after: &ClusterState, rollup: &Table) -> bool {
    let definitions = before.definitions.get(&rollup.name).zip(after.definitions.get(&rollup.name));
    definitions.is_some_and(|(old, new)| old.table == new.table || old.fingerprint == new.fingerprint)
}

fn is_raw(state: &ClusterState, name: &str) -> bool {
    state.table_named(name).is_some_and(|table| table.kind == TableKind::Raw)
}

fn end_rollup(state: &mut ClusterState, table: &Table, rollup: &Table, at: Micros) -> Result<()> {
    if table.sample_expiry.is_some_and(|expiry| !expiry.restoring || expiry.expired_before != Micros::MIN) {
        return Err(Error::refused(format!(
            "table '{}': retention.hourly cannot be removed, as '{}' is the only copy of the hours before {}: keep it, or shorten it",
            table.name,
            rollup.name,
            table.sealed_before()
        )));
    }
    ddl::drop_rollup(state, rollup, at)
}
