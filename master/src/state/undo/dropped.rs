//! Undrop: keeps a dropped raw table for [`UNDO_TTL`], brings it back, or replaces a table by its restored copy.
//!
//! A dropped table keeps its id and its open tablets, so a drop needs no flush, and erasures reach its rows. It has a hidden name,
//! and lookups skip it. Its roll-up is retired under the same hidden environment.

use super::replaced_rollups;
use crate::state::derived::{claims, definitions};
use crate::state::tables::{ddl, lineage, readers, renames, rollups, table_procedures};
use crate::state::{ClusterState, Definition, TableOperation};
use common::ids::TableId;
use common::schema::{Dropped, Table, TableKind, TableSpec};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::catalog::Record;
use protocol::catalog::table_state::freshness_key;
use protocol::environment::undo::dropped_environment;
use protocol::environment::{self, name_in};
use protocol::rpc::master::{Command, TableSource, UNDO_TTL, UndoCommand};
use std::sync::Arc;

/// The most dropped tables that are kept. Beyond it, the oldest is deleted early.
const MAX_DROPPED: usize = 1_000;

/// Applies [`Command::DropTable`]. A table of an environment is dropped for good.
///
/// # Errors
/// As [`ddl::drop_raw`].
pub(crate) fn drop_table(state: &mut ClusterState, name: &str, at: Micros) -> Result<()> {
    if !state.keeps_undo() || !environment::of(name).is_empty() {
        return ddl::drop_raw(state, name, at);
    }
    let table = ddl::droppable(state, name)?;
    for rollup in rollups::rollups_of(state, &table) {
        readers::check_unread(state, &rollup)?;
        retire_rollup(state, &table, &rollup, at)?;
    }
    readers::check_unread(state, &table)?;
    hide(state, &table, table.id, at);
    Ok(())
}

/// Applies a command.
///
/// # Errors
/// `NotFound`, `AlreadyExists`, `FailedPrecondition`, `InvalidArgument`.
pub(crate) fn run(state: &mut ClusterState, command: &UndoCommand, at: Micros) -> Result<()> {
    match command {
        UndoCommand::DropForGood(name) => ddl::drop_raw(state, name, at),
        UndoCommand::Purge(tables) => tables.iter().try_for_each(|id| find(state, *id).map(|_| purge(state, *id, at))),
        UndoCommand::Undrop { table, name } => undrop(state, *table, name, at),
        UndoCommand::Replace { table, with, keep_rollups } => {
            replace(state, table, with, *keep_rollups, at).map_err(|e| e.context(format!("cannot replace table '{table}' by '{with}'")))
        }
    }
}

/// Deletes the dropped tables whose time is over.
pub(crate) fn expire(state: &mut ClusterState, at: Micros) {
    state.overdue_drops(at).into_iter().for_each(|id| purge(state, id, at));
}

impl ClusterState {
    /// The dropped tables that are too old or too many.
    #[must_use]
    pub fn overdue_drops(&self, now: Micros) -> Vec<TableId> {
        let raw = self.tables.irregular().filter(|table| table.kind == TableKind::Raw);
        let mut all: Vec<_> = raw.filter_map(|table| Some((table.dropped.as_ref()?.until, table.id))).collect();
        all.sort_unstable();
        let overdue = all.partition_point(|(until, _)| *until <= now).max(all.len().saturating_sub(MAX_DROPPED));
        all.into_iter().take(overdue).map(|(_, id)| id).collect()
    }
}

/// A dropped raw table, and the name that it had.
fn find(state: &ClusterState, id: TableId) -> Result<(Arc<Table>, String)> {
    let found = state.tables.get(&id).filter(|table| table.kind == TableKind::Raw);
    let found = found.and_then(|table| Some((table.clone(), table.dropped.as_ref()?.name.clone())));
    found.ok_or_else(|| Error::not_found(format!("there is no dropped table with id {id}: see `stele admin dropped list`")))
}

/// Moves a table to the hidden environment of the raw table `owner`.
pub(crate) fn hide(state: &mut ClusterState, table: &Table, owner: TableId, at: Micros) {
    ddl::withdraw(state, table.id, at);
    ddl::rename(state, table.id, &name_in(&dropped_environment(owner), &table.name));
    if let Some(hidden) = state.tables.get_mut(&table.id).map(Arc::make_mut) {
        hidden.dropped = Some(Box::new(Dropped { name: table.name.clone(), at, until: at.after(UNDO_TTL) }));
    }
}

fn show(state: &mut ClusterState, id: TableId, name: &str) {
    ddl::rename(state, id, name);
    if let Some(table) = state.tables.get_mut(&id).map(Arc::make_mut) {
        table.dropped = None;
    }
}

fn retire_rollup(state: &mut ClusterState, source: &Table, rollup: &Table, at: Micros) -> Result<()> {
    ddl::check_unprotected(state, rollup.id)?;
    claims::abort_all(state, rollup.id, at);
    hide(state, rollup, source.id, at);
    if let Some(derived) = state.derived.get_mut(&rollup.id) {
        derived.inputs.clear();
    }
    if let Some(definition) = state.definitions.remove(&rollup.name) {
        state.retired.insert(name_in(&dropped_environment(source.id), &rollup.name), Definition { applied_at: at, ..definition });
    }
    state.definitions_version += 1;
    Ok(())
}

/// The retired roll-ups of a dropped table, by their hidden names.
fn retired_rollups(state: &ClusterState, source: TableId) -> Vec<(String, Definition)> {
    let hidden = dropped_environment(source);
    let retired = state.retired.iter().filter(|(name, _)| environment::of(name) == hidden);
    retired.map(|(name, definition)| (name.clone(), definition.clone())).collect()
}

fn purge(state: &mut ClusterState, id: TableId, at: Micros) {
    for (_, rollup) in retired_rollups(state, id) {
        ddl::remove(state, rollup.table, at);
    }
    ddl::remove(state, id, at);
}

fn undrop(state: &mut ClusterState, id: TableId, name: &str, at: Micros) -> Result<()> {
    let (table, former) = find(state, id)?;
    let spec = TableSpec { name: name.to_owned(), ..table.spec.clone() };
    spec.check_consistency()?;
    if !environment::of(name).is_empty() {
        return Err(Error::invalid(format!("table '{name}': '__' in a dataset name is reserved for environments; use a single '_'")));
    }
    table_procedures::check_new(state, name)?;
    // The access policy of the former name applies under any name, even if the access files have removed it since.
    let origins = std::iter::once(former.clone()).chain(table.origins.iter().filter(|origin| **origin != former).cloned()).collect();
    let table = Table { name: name.to_owned(), spec, origins, dropped: None, ..Table::clone(&table) };
    rollups::check_rollup_name(state, &table)?;
    state.tables.insert(id, Arc::new(table.clone()));
    // The copies of a table that was replaced stay with its successor.
    if state.table_named(&former).is_none() {
        renames::remember(state, (id, &former), (id, name), at);
        renames::pass_on(state, &former, name);
    }
    let retired = retired_rollups(state, id);
    if retired.is_empty() {
        return Ok(());
    }
    if name != former {
        return Err(Error::refused(format!(
            "the roll-up of metrics table '{former}' reads it by name: bring it back as '{former}', after dropping a table of that name"
        )));
    }
    for (hidden, definition) in retired {
        let rollup = environment::split(&hidden).1;
        table_procedures::check_new(state, &rollup)?;
        state.retired.remove(&hidden);
        show(state, definition.table, &rollup);
        state.definitions.insert(rollup, Definition { applied_at: at, ..definition });
    }
    refresh_readers(state, &table, at);
    Ok(())
}

fn replace(state: &mut ClusterState, name: &str, with: &str, keep_rollups: bool, at: Micros) -> Result<()> {
    let (old, copy) = (ddl::droppable(state, name)?, ddl::droppable(state, with)?);
    let mut table = successor(&old, &copy)?;
    lineage::take_over(state, &mut table, &old);
    // Until samples expire, the present roll-ups can be recomputed like any other reader.
    if !keep_rollups && !old.spec.rollups().is_empty() && old.sample_expiry.or(copy.sample_expiry).is_some() {
        replace_rollups(state, &old, &copy, at)?;
        (table.sample_expiry, table.rollups_from) = (copy.sample_expiry, replaced_rollups::starts(&old, &copy, at));
    } else if copy.expired_before() > old.expired_before() {
        return Err(Error::refused(format!("the copy lacks the samples before {}: try again later", copy.expired_before())));
    }
    for rollup in rollups::rollups_of(state, &copy) {
        ddl::drop_rollup(state, &rollup, at)?;
    }
    readers::check_unread(state, &copy)?;
    for former in [&old, &copy] {
        renames::remember(state, (former.id, &former.name), (table.id, name), at);
    }
    hide(state, &old, old.id, at);
    state.tables.insert(table.id, Arc::new(table.clone()));
    if let Some(schedule) = state.schedules.get(&old.id).copied() {
        state.schedules.insert(table.id, schedule);
    }
    if let Some(watermark) = state.watermarks.get(&old.id).max(state.watermarks.get(&table.id)).copied() {
        state.watermarks.insert(table.id, watermark);
    }
    if let Some(record) = state.records.get(&freshness_key(old.id)).cloned() {
        let key = freshness_key(table.id);
        state.records.insert(key.clone(), Record { key, version: state.version + 1, ..record });
    }
    refresh_readers(state, &table, at);
    Ok(())
}

/// Retires the roll-ups of `old`, and gives their definitions and snapshot schedules to those of `copy`.
fn replace_rollups(state: &mut ClusterState, old: &Table, copy: &Table, at: Micros) -> Result<()> {
    replaced_rollups::check_complete(state, old, copy, at)?;
    for name in old.spec.rollup_names() {
        let present = rollups::deployed(state, old, &name).cloned().zip(state.definitions.get(&name).cloned());
        let (former, definition) = present.ok_or_else(|| Error::refused(format!("the roll-up '{name}' is not deployed yet: try again")))?;
        retire_rollup(state, old, &former, at)?;
        let table = replaced_rollups::successor(state, &former, copy, at)?;
        state.definitions.insert(name, Definition { table, applied_at: at, ..definition });
        if let Some(schedule) = state.schedules.get(&former.id).copied() {
            state.schedules.insert(table, schedule);
        }
    }
    Ok(())
}

/// Checks that the table that a restore or a clone would create can replace the table `name`, or one of its roll-ups.
///
/// # Errors
/// Those of `copy`, and those of the replacement.
pub fn check_replace(state: &ClusterState, name: &str, copy: &Command, at: Micros) -> Result<()> {
    let context = |e: Error| e.context(format!("cannot replace table '{name}'"));
    let (old, mut trial) = (ddl::droppable(state, name).map_err(context)?, state.clone());
    let procedure = match copy.plain() {
        Command::CloneTable { source, name, .. } => table_procedures::clone_table(&mut trial, source, name, true, at)?,
        Command::RestoreTable { location, name, contents, .. } => {
            table_procedures::restore_table(&mut trial, location, name, contents.as_deref(), at)?
        }
        _ => return Err(Error::internal("only a restore or a clone can replace a table")),
    };
    let planned = trial.copies.get(&procedure).and_then(|planned| Some((&planned.what, planned.new_table()?)));
    let (operation, table) = planned.ok_or_else(|| Error::internal("the procedure creates no table"))?;
    match operation {
        _ if !table.is_rollup() => successor(&old, table).map(drop).map_err(context),
        // The history does not record how far samples had expired.
        TableOperation::Clone { source: TableSource::At { .. }, snapshot, .. } if *snapshot == procedure => Ok(()),
        _ => rollups::copy_warning(state, table).map_or(Ok(()), |gap| Err(context(Error::refused(gap)))),
    }
}

/// The copy with the name and the spec of the table that it replaces.
fn successor(old: &Table, copy: &Table) -> Result<Table> {
    if old.id == copy.id || !copy.origins.contains(&old.name) {
        let origin = copy.origins.first().unwrap_or(&copy.name);
        return Err(Error::refused(format!("'{origin}' is no copy of it: use a backup, snapshot or clone of '{}'", old.name)));
    }
    if !environment::of(&old.name).is_empty() || !environment::of(&copy.name).is_empty() {
        return Err(Error::refused("a table of an environment cannot be replaced: use tables of production"));
    }
    let copy = &copy.with_column_changes_of(old)?;
    let spec = TableSpec { name: old.name.clone(), split_at: old.spec.split_at.clone(), ..copy.spec.clone() };
    let origins = copy.origins.iter().chain(old.origins.iter().filter(|origin| !copy.origins.contains(origin))).cloned().collect();
    let Table { name, sample_expiry, rollups_from, default_promql_version, .. } = old.clone();
    Table { name, spec, origins, sample_expiry, rollups_from, default_promql_version, ..copy.clone() }.redeclared(&old.spec)
}

/// Has the readers of a name compare all their windows with `table`, which has just got that name.
fn refresh_readers(state: &mut ClusterState, table: &Table, at: Micros) {
    definitions::follow_inputs(state, at);
    for rollup in rollups::rollups_of(state, table) {
        let Some(derived) = state.derived.get_mut(&rollup.id) else { continue };
        // The roll-up is the only copy of the expired hours.
        derived.forced = derived.windows.intersect(&RangeSet::of(table.expired_before(), Micros::MAX));
    }
    state.definitions_version += 1;
}
