//! Retention of metrics tables: records how far samples have expired, and guards the roll-ups, which are the only copy of those hours.
//!
//! Runners deploy a roll-up's definition, because the master compiles no SQL.

use super::ddl;
use super::rollups::{check_free, check_unmanaged, deployed, rollups_of, source_of};
use crate::state::ClusterState;
use common::ids::TableId;
use common::schema::{Resolution, SampleExpiry, Table, TableKind};
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::{ExpiryStep, Publish};
use std::sync::Arc;
use std::time::Duration;

/// How long a load of history keeps expired samples from compaction.
const LOAD_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The least time between two such periods. A sender that is always late would otherwise keep all samples forever.
const LOAD_GAP: Duration = Duration::from_secs(3600);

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
    let first_window = |rollup: Arc<Table>| Some(state.derived.get(&rollup.id)?.windows.ranges().first()?.0);
    let known = rollups_of(state, table).into_iter().filter_map(first_window).chain(table.sample_expiry.map(|expiry| expiry.first_hour));
    let loading_until = table.sample_expiry.and_then(|expiry| expiry.loading_until);
    let expiry =
        SampleExpiry { first_hour: known.fold(sealed_before, Micros::min), sealed_before, expired_before, restoring: false, loading_until };
    let sample_expiry = (sealed_before != Micros::MIN).then_some(expiry);
    let table = Table { sample_expiry, schema_version: table.schema_version.next(), ..Table::clone(table) };
    state.tables.insert(table.id, Arc::new(table));
    Ok(())
}

/// Refuses a run of a roll-up for hours that expired while it ran. It may have seen only some of their samples.
///
/// A run that merges history is the opposite: its hours must stay expired, because a recomputation would undo it.
pub(crate) fn follow_run(state: &mut ClusterState, table: TableId, publish: &Publish, at: Micros) -> Result<()> {
    let Some(source) = state.tables.get(&table).and_then(|rollup| source_of(state, rollup)).cloned() else { return Ok(()) };
    let (expired, record) = (source.expired_before(), &publish.record);
    let is_outdated = match record.runner.as_str() {
        ExpiryStep::HISTORY_RUNNER => record.windows.ranges().last().is_some_and(|(start, _)| *start >= expired),
        ExpiryStep::HISTOGRAMS_RUNNER => record.windows.meets(Micros::MIN, expired),
        _ => publish.windows.meets(Micros::MIN, expired),
    };
    if is_outdated {
        return Err(Error::refused(format!("samples of '{}' expired or returned during the run: run again", source.name)));
    }
    if let Some(old) = source.sample_expiry.filter(|_| record.runner == ExpiryStep::HISTORY_RUNNER) {
        let loading_until = old.loading_until.filter(|until| at < until.after(LOAD_GAP)).or(Some(at.after(LOAD_PERIOD)));
        let first_hour = record.windows.ranges().first().map_or(old.first_hour, |(start, _)| old.first_hour.min(*start));
        let sample_expiry = Some(SampleExpiry { first_hour, loading_until, ..old });
        if sample_expiry != source.sample_expiry {
            state.tables.insert(
                source.id,
                Arc::new(Table { sample_expiry, schema_version: source.schema_version.next(), ..Table::clone(&source) }),
            );
        }
    }
    Ok(())
}

/// Checks what any command did to metrics tables and roll-ups, and drops the roll-ups that are no longer wanted.
///
/// # Errors
/// `AlreadyExists` if the name of a roll-up is taken; `FailedPrecondition` if the command would lose roll-ups.
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    if state.tables.ptr_eq(&before.tables) {
        return Ok(());
    }
    for table in state.tables.clone().irregular().filter(|table| table.is_metrics()) {
        // A drop, an undrop and a replacement look after the roll-up themselves.
        let was = before.tables.get(&table.id);
        let is_back = was.is_some_and(|was| was.dropped.is_some() || (was.name != table.name && before.table_named(&table.name).is_some()));
        if table.dropped.is_some() || is_back {
            continue;
        }
        follow_rollups(before, state, table, at)?;
        if was != Some(table) && state.keeps_metrics_settings() {
            state.tables.insert(table.id, Arc::new(with_history_of_settings(before, table, at)));
        }
    }
    Ok(())
}

fn follow_rollups(before: &ClusterState, state: &mut ClusterState, table: &Table, at: Micros) -> Result<()> {
    let old = before.tables.get(&table.id);
    let (had, has) = (old.map(|old| old.spec.rollups()).unwrap_or_default(), table.spec.rollups());
    for added in has.keys().filter(|resolution| !had.contains_key(*resolution)) {
        check_free(before, table, &added.table_name(&table.name))?;
    }
    let Some(old) = old else { return Ok(()) };
    for resolution in had.into_keys() {
        let name = resolution.table_name(&table.name);
        match (deployed(before, old, &resolution.table_name(&old.name)), has.contains_key(&resolution)) {
            (Some(rollup), false) => check_removal(old, table, resolution, at).and_then(|()| ddl::drop_rollup(state, rollup, at))?,
            (Some(rollup), true) if !survives(before, state, rollup) => check_unmanaged(before, rollup)?,
            (None, true) if before.table_named(&name).is_none() && is_raw(state, &name) => check_free(state, table, &name)?,
            _ => {}
        }
    }
    Ok(())
}

/// Notes what the spec alone does not say: from when each roll-up is complete.
fn with_history_of_settings(before: &ClusterState, table: &Table, at: Micros) -> Table {
    let (old, mut table) = (before.tables.get(&table.id), table.clone());
    table.default_promql_version = Some(common::schema::PROMQL_VERSION);
    let Some(old) = old else { return table };
    let (had, expired) = (old.spec.rollups(), table.expired_before());
    let start = |(resolution, age): (Resolution, Duration)| {
        let known = old.rollups_from.get(&resolution.to_string()).copied().unwrap_or(Micros::MIN);
        let is_undone = deployed(before, old, &resolution.table_name(&old.name)).is_some_and(|rollup| rollup.grace_at(at).is_some());
        let from = match had.get(&resolution) {
            None => Micros::MAX,
            Some(was) if *was < age && !is_undone => known.max(at.before(*was)),
            Some(_) => known,
        };
        (resolution.to_string(), from.min(resolution.window().ceil(expired)))
    };
    table.rollups_from = table.spec.rollups().into_iter().map(start).filter(|(_, from)| *from != Micros::MIN).collect();
    table
}

/// Whether a roll-up keeps its table, or gets a new one for the same SQL, as in the repair of an unreadable table.
fn survives(before: &ClusterState, after: &ClusterState, rollup: &Table) -> bool {
    let definitions = before.definitions.get(&rollup.name).zip(after.definitions.get(&rollup.name));
    definitions.is_some_and(|(old, new)| old.table == new.table || old.fingerprint == new.fingerprint)
}

fn is_raw(state: &ClusterState, name: &str) -> bool {
    state.table_named(name).is_some_and(|table| table.kind == TableKind::Raw)
}

/// Refuses to remove a roll-up that has expired hours which no remaining one has.
fn check_removal(old: &Table, table: &Table, removed: Resolution, at: Micros) -> Result<()> {
    let (starts, kept) = (old.rollup_starts(at), table.spec.rollups());
    let is_covered = starts.iter().any(|(other, from)| kept.contains_key(other) && Some(from) <= starts.get(&removed));
    if is_covered || table.sample_expiry.is_none_or(|expiry| expiry.restoring && expiry.expired_before == Micros::MIN) {
        return Ok(());
    }
    Err(Error::refused(format!(
        "table '{}': retention.{removed} cannot be removed, as '{}' is the only copy of hours before {}: keep it, or shorten it",
        table.name,
        removed.table_name(&table.name),
        table.sealed_before()
    )))
}
