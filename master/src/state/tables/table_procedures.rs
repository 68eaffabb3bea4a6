//! Table procedures: the multi-step state machines of snapshots, clones, backups and restores.
//!
//! | step | waits for | if a server or the leader fails |
//! |---|---|---|
//! | flushing | the owners to flush their tablets, and the leader to record each manifest | the next owner or leader continues |
//! | copying | the leader to checkpoint the state, write manifests and copy objects | the next leader continues |
//!
//! A clone or backup of a live table starts with an unnamed snapshot, which is dropped when the procedure ends. A new raw table
//! is not in the catalog while it is being created, but its name is reserved. It appears atomically, with all its tablets, in
//! the entry that ends the procedure.

use super::snapshots::{self, WHY_SCHEDULE};
use super::{dropped_origins, environment_clones, renames, rollups, sequences, subjects};
use crate::state::model::names::check_dataset;
use crate::state::tablets::tablet_gc;
use crate::state::{ClusterState, PlannedTablet, TableOperation, TableProcedure, TableStep, Tablet};
use common::ids::{ProcedureId, TableId};
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::{Error, Result};
use protocol::environment;
use protocol::rpc::master::{BackupContents, SnapshotPartView, SnapshotStage, TableSource};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Finished procedures that are remembered.
const MAX_FINISHED_PROCEDURES: usize = 100;
pub(super) const OPERATOR: &str = "operator";

/// The procedure under way that reads this snapshot, other than the one that takes it.
pub(crate) fn user_of(state: &ClusterState, snapshot: ProcedureId) -> Option<ProcedureId> {
    let mut users = state.copies.iter().filter(|(id, p)| **id != snapshot && p.is_under_way() && p.snapshot(**id) == Some(snapshot));
    users.next().map(|(id, _)| *id)
}

/// Whether a table of this name is being made.
///
/// # Errors
/// `AlreadyExists`, naming the procedure.
pub(crate) fn check_free(state: &ClusterState, name: &str) -> Result<()> {
    let makes = |p: &TableProcedure| p.is_under_way() && p.begins().is_none() && p.new_table().is_some_and(|t| t.name == name);
    let mut makers = state.copies.iter().filter(|(_, p)| makes(p));
    match makers.next() {
        None => Ok(()),
        Some((id, _)) => {
            Err(Error::already_exists(format!("procedure {id} is making table '{name}': wait for it to finish, or cancel it")))
        }
    }
}

/// Begins a snapshot; the same one again is the one that is under way.
///
/// # Errors
/// As [`snapshots::snapshotted`]; `InvalidArgument` for a bad name, `AlreadyExists`.
pub(crate) fn take_snapshot(
    state: &mut ClusterState,
    table: &str,
    name: &str,
    expires_after: Option<u64>,
    why: &str,
    at: Micros,
) -> Result<ProcedureId> {
    snapshots::check_name(name)?;
    let table = snapshots::snapshotted(state, table)?;
    if let Some((id, there)) = snapshots::find(state, &table.name, name) {
        let same = there.stage == SnapshotStage::Taking && there.table.id == table.id;
        let known = Error::already_exists(format!("snapshot '{}@{name}' exists already: drop it, or choose another name", table.name));
        return if same { Ok(id) } else { Err(known) };
    }
    let expires_at = expires_after.map(|seconds| at.after(Duration::from_secs(seconds)));
    let id = state.ids.procedure();
    snapshots::add(state, id, &table, Some(name), why, expires_at, at);
    insert(state, id, TableOperation::Snapshot { table: table.name.clone(), name: name.to_owned() }, why, TableStep::Flushing, at);
    Ok(id)
}

/// Begins a clone. The same one again is the one that is under way.
///
/// # Errors
/// `NotFound` without such a source, `FailedPrecondition` for other than raw tables or lost protection, `AlreadyExists` for the new name.
pub(crate) fn clone_table(
    state: &mut ClusterState,
    source: &TableSource,
    name: &str,
    unprotected: bool,
    at: Micros,
) -> Result<ProcedureId> {
    let same = |p: &TableProcedure| matches!(&p.what, TableOperation::Clone { source: s, table, .. } if s == source && table.name == name);
    if let Some(id) = under_way(state, same) {
        return Ok(id);
    }
    check_copy_name(state, name)?;
    let (id, snapshot, shape) = match in_history(state, source, at)? {
        Some(shape) => own_snapshot(state, shape, at),
        None => find_source(state, source, at)?,
    };
    let table = copy_of(&shape, state.ids.table(), name)?;
    let table = Arc::new(dropped_origins::take_over(state, &shape, table));
    check_copy(state, &table)?;
    let step = if snapshot == id { TableStep::Flushing } else { TableStep::Copying };
    let what = TableOperation::Clone { source: source.clone(), snapshot, table, makes: Vec::new(), begins: None };
    insert(state, id, what, OPERATOR, step, at);
    if step == TableStep::Copying {
        choose_tablets(state, id);
        warn_of_snapshot(state, id, snapshot, source);
        let lost = subjects::lost_column(state, &shape).filter(|_| state.keeps_lineage());
        if let Some(lost) = lost.as_ref().filter(|_| !unprotected && shape.kind == TableKind::Raw && state.has_erasures_for(&shape)) {
            let remedy = format!("to restore {source} anyway, run `stele admin restore` with --allow-unprotected");
            return Err(Error::refused(format!("cannot protect '{name}': {lost}; {remedy}")));
        }
        warn(state, id, lost);
    } else if let (TableSource::At { at: time, .. }, Some(procedure)) = (source, state.copies.get_mut(&id).filter(|_| shape.is_rollup())) {
        Arc::make_mut(procedure).warning = Some(rollups::history_warning(*time));
    }
    Ok(id)
}

/// Begins a backup. The same one again is the one that is under way.
///
/// # Errors
/// `NotFound` without such a source, `FailedPrecondition` for a view, or if another one goes to that place.
pub(crate) fn backup_table(state: &mut ClusterState, source: &TableSource, location: &str, at: Micros) -> Result<ProcedureId> {
    if let Some(id) = state.backup_under_way(location) {
        let same = state.copies.get(&id).is_some_and(|p| matches!(&p.what, TableOperation::Backup { source: s, .. } if s == source));
        let other = Error::refused(format!("procedure {id} is writing a backup to '{location}': choose another location"));
        return if same { Ok(id) } else { Err(other) };
    }
    let ((id, snapshot, shape), definition) = match source {
        TableSource::Table { table } if state.keeps_undo() => {
            let (shape, definition) = state.backed_up_table(table)?;
            (own_snapshot(state, shape, at), definition)
        }
        _ => (find_source(state, source, at)?, None),
    };
    renames::note_backup(state, &shape, at);
    let step = if snapshot == id { TableStep::Flushing } else { TableStep::Copying };
    insert(
        state,
        id,
        TableOperation::Backup { source: source.clone(), snapshot, location: location.to_owned(), definition },
        OPERATOR,
        step,
        at,
    );
    Ok(id)
}

/// Begins a restore of what the leader has found. The same one again is the one that is under way.
///
/// # Errors
/// `AlreadyExists` for the new name; `Internal` if nobody has read the backup.
pub(crate) fn restore_table(
    state: &mut ClusterState,
    location: &str,
    name: &str,
    contents: Option<&BackupContents>,
    at: Micros,
) -> Result<ProcedureId> {
    let contents = contents.ok_or_else(|| Error::internal("the restore command lacks the backup contents that the leader reads"))?;
    let staged = sequences::take_staged(state);
    let same = |p: &TableProcedure| matches!(&p.what, TableOperation::Restore { backup, table, .. } if *backup == contents.backup && table.name == name);
    if let Some(id) = under_way(state, same) {
        return Ok(id);
    }
    check_copy_name(state, name)?;
    let id = state.ids.procedure();
    let table = copy_of(&contents.table, state.ids.table(), name)?;
    let table = Arc::new(dropped_origins::take_over(state, &contents.table, table));
    match &contents.definition {
        Some(definition) => check_derived_copy(state, &table, &contents.table, &definition.inputs)?,
        None => check_copy(state, &table)?,
    }
    if (contents.selection.is_some() || state.keeps_lineage()) && !table.imported_erasures.is_empty() {
        subjects::check_subject_column(state, &table)?;
    }
    sequences::install(state, staged, table.id);
    let version = rollups::copy_version(contents.parts.iter().map(|part| part.seq)).filter(|_| table.kind == TableKind::Derived);
    let parts = contents.parts.iter();
    let makes = parts.map(|p| PlannedTablet { tablet: state.ids.tablet(), range: p.range.clone(), from: p.tablet }).collect();
    let (location, backup, watermark) = (location.to_owned(), contents.backup.clone(), contents.watermark);
    let (definition, selection) = (contents.definition.clone(), contents.selection.clone());
    let what = TableOperation::Restore { location, backup, watermark, version, table, makes, definition, selection };
    insert(state, id, what, OPERATOR, TableStep::Copying, at);
    warn(state, id, contents.warning.clone());
    Ok(id)
}

/// A derived table comes back with its definition, so it keeps its name and needs its inputs.
fn check_derived_copy(state: &ClusterState, copy: &Table, original: &Table, inputs: &[String]) -> Result<()> {
    let ((own, plain), (_, wanted)) = (environment::split(&copy.name), environment::split(&original.name));
    if plain != wanted || !(own.is_empty() || environment::check(own).is_ok()) {
        let beside = environment::name_in("restored", &wanted);
        return Err(Error::refused(format!(
            "a derived table keeps its name: restore it as '{wanted}', or in an environment as '{beside}'"
        )));
    }
    check_new(state, &copy.name)?;
    let exists = |input: &str| state.table_named(input).or_else(|| state.table_named(&environment::name_in(own, input))).is_some();
    match inputs.iter().find(|input| **input != wanted && !exists(input)) {
        Some(input) => {
            Err(Error::refused(format!("table '{}' reads '{input}', which does not exist: restore that table first", copy.name)))
        }
        None => Ok(()),
    }
}

fn under_way(state: &ClusterState, is: impl Fn(&TableProcedure) -> bool) -> Option<ProcedureId> {
    state.copies.iter().find(|(_, p)| p.is_under_way() && is(p)).map(|(id, _)| *id)
}

/// A name that a new table can have.
pub(crate) fn check_new(state: &ClusterState, name: &str) -> Result<()> {
    check_dataset(name)?;
    check_free(state, name)?;
    if state.table_named(name).is_some() {
        return Err(Error::already_exists(format!("table '{name}' exists already: choose another name")));
    }
    Ok(())
}

/// A name that some copy can have: a new one, or that of a roll-up.
fn check_copy_name(state: &ClusterState, name: &str) -> Result<()> {
    let is_rollup = state.table_named(name).is_some_and(|table| rollups::source_of(state, table).is_some());
    if is_rollup { check_free(state, name) } else { check_new(state, name) }
}

/// Whether this copy can have its name.
fn check_copy(state: &ClusterState, copy: &Table) -> Result<()> {
    if copy.kind == TableKind::Derived {
        return rollups::copy_target(state, copy).map(drop);
    }
    check_new(state, &copy.name).and_then(|()| rollups::check_rollup_name(state, copy))
}

/// The number of the procedure that begins, the snapshot that it reads (its own number: one that is taken first), and the table in it.
fn find_source(state: &mut ClusterState, source: &TableSource, at: Micros) -> Result<(ProcedureId, ProcedureId, Arc<Table>)> {
    match source {
        TableSource::Table { table } => {
            let shape = snapshots::snapshotted(state, table)?;
            Ok(own_snapshot(state, shape, at))
        }
        TableSource::Snapshot { table, snapshot } => {
            let none = || Error::not_found(format!("there is no snapshot '{table}@{snapshot}'"));
            let (found, there) = snapshots::find(state, table, snapshot).ok_or_else(none)?;
            if there.stage != SnapshotStage::Ready {
                return Err(Error::refused(format!("snapshot '{table}@{snapshot}' is still being taken: wait for it to finish")));
            }
            let shape = there.table.clone();
            Ok((state.ids.procedure(), found, shape))
        }
        TableSource::At { table, at } => {
            let none = || Error::not_found(format!("no snapshot of table '{table}' was taken at {at} or before"));
            let (found, there) = snapshots::newest_at(state, table, *at).ok_or_else(none)?;
            let shape = there.table.clone();
            Ok((state.ids.procedure(), found, shape))
        }
    }
}

/// Begins the unnamed snapshot of a procedure. Returns what [`find_source`] does.
fn own_snapshot(state: &mut ClusterState, table: Arc<Table>, at: Micros) -> (ProcedureId, ProcedureId, Arc<Table>) {
    let id = state.ids.procedure();
    snapshots::add(state, id, &table, None, OPERATOR, None, at);
    (id, id, table)
}

/// The raw table or roll-up whose history has the time of a source. It may be dropped, and then has its former name.
///
/// # Errors
/// `FailedPrecondition` if the table has a history without that time, and no snapshot stands in.
fn in_history(state: &ClusterState, source: &TableSource, now: Micros) -> Result<Option<Arc<Table>>> {
    let TableSource::At { table: name, at: time } = source else { return Ok(None) };
    let had_name = |table: &Table| table.dropped.as_ref().map_or(table.name == *name, |drop| drop.name == *name && *time <= drop.at);
    let all: Vec<_> =
        state.tables.values().filter(|t| had_name(t) && t.history().is_some() && (t.kind == TableKind::Raw || t.is_rollup())).collect();
    let named = |table: &Table| Arc::new(Table { name: name.clone(), dropped: None, ..table.clone() });
    if let Some(table) = all.iter().rfind(|table| table.check_in_history(*time, now).is_ok()) {
        return Ok(Some(named(table)));
    }
    match all.last() {
        Some(table) if now < *time || snapshots::newest_at(state, name, *time).is_none() => {
            named(table).check_in_history(*time, now).map(|()| None)
        }
        _ => Ok(None),
    }
}

/// Says that a table with a history is not cloned as of the requested time, but from an earlier snapshot.
fn warn_of_snapshot(state: &mut ClusterState, id: ProcedureId, snapshot: ProcedureId, source: &TableSource) {
    let TableSource::At { table, .. } = source else { return };
    let has_history = state.table_named(table).is_some_and(|table| table.history().is_some());
    let taken = state.snapshots.get(&snapshot).and_then(|snapshot| snapshot.taken_at).filter(|_| has_history);
    warn(state, id, taken.map(|taken| format!("that time is before the table's history, so this is its snapshot of {taken}")));
}

fn warn(state: &mut ClusterState, id: ProcedureId, warning: Option<String>) {
    if let Some((procedure, warning)) = state.copies.get_mut(&id).map(Arc::make_mut).zip(warning) {
        procedure.warning = Some(procedure.warning.take().into_iter().chain([warning]).collect::<Vec<_>>().join("; "));
    }
}

/// The same table with another id and name. Files hold the ids of families and columns, so these stay.
fn copy_of(table: &Table, id: TableId, name: &str) -> Result<Table> {
    let spec = TableSpec { name: name.to_owned(), split_at: Vec::new(), change_stream: None, ..table.spec.clone() };
    spec.check_consistency()?;
    let earlier = table.origins.iter().filter(|origin| **origin != table.name);
    let origins = std::iter::once(&table.name).chain(earlier).cloned().collect();
    let kind = if table.kind == TableKind::System { TableKind::Raw } else { table.kind };
    Ok(Table { id, name: name.to_owned(), kind, spec, origins, restored_from: None, ..table.clone() })
}

/// Notes a procedure that begins.
pub(crate) fn insert(state: &mut ClusterState, id: ProcedureId, what: TableOperation, why: &str, step: TableStep, at: Micros) {
    let why = why.to_owned();
    let procedure = TableProcedure { what, why, step, begun_at: at, ended_at: None, error: None, warning: None };
    let warning = procedure.new_table().and_then(|copy| rollups::copy_warning(state, copy));
    state.copies.insert(id, Arc::new(TableProcedure { warning, ..procedure }));
}

/// A part of a procedure's own snapshot is there; once all are, the leader works.
pub(crate) fn part(state: &mut ClusterState, id: ProcedureId, part: &SnapshotPartView, at: Micros) {
    if !snapshots::part(state, id, part, at) {
        return;
    }
    // A cluster backup has a snapshot of each table, and caps derived tables itself.
    if !state.copies.contains_key(&id) {
        return snapshots::set_stage(state, id, SnapshotStage::Ready);
    }
    let of_rollup = state.snapshots.get(&id).filter(|snapshot| rollups::source_of(state, &snapshot.table).is_some());
    if of_rollup.is_some_and(|snapshot| rollups::copy_version(snapshot.parts.iter().map(|part| part.seq)).is_none()) {
        return fail(state, id, "a run of the roll-up was published while its snapshot was taken: try again", at);
    }
    if let Some(p) = state.copies.get_mut(&id).filter(|p| p.is_under_way()) {
        Arc::make_mut(p).step = TableStep::Copying;
        choose_tablets(state, id);
    }
}

/// A clone's tablets: one a part of its snapshot.
fn choose_tablets(state: &mut ClusterState, id: ProcedureId) {
    let ClusterState { copies, snapshots, ids, .. } = state;
    let Some(TableOperation::Clone { snapshot, makes, .. }) = copies.get_mut(&id).map(|p| &mut Arc::make_mut(p).what) else { return };
    let Some(found) = snapshots.get(snapshot) else { return };
    let part = |p: &SnapshotPartView| PlannedTablet { tablet: ids.tablet(), range: p.range.clone(), from: p.tablet };
    *makes = found.parts.iter().map(part).collect();
}

/// The leader has done all that was left.
pub(crate) fn done(state: &mut ClusterState, id: ProcedureId, at: Micros) {
    let Some(p) = state.copies.get(&id).filter(|p| p.is_under_way() && p.step == TableStep::Copying).cloned() else { return };
    match &p.what {
        TableOperation::Snapshot { .. } => {
            snapshots::set_stage(state, id, SnapshotStage::Ready);
        }
        TableOperation::Clone { snapshot, table, makes, begins: Some(begins), .. } => {
            let Some(version) = state.snapshots.get(snapshot).and_then(|s| environment_clones::version(&s.parts, begins)) else {
                return fail(state, id, "a run was published while the tablets were cloned: the table is computed instead", at);
            };
            environment_clones::done(state, table.id, makes, version, begins, at);
        }
        // It is installed already.
        TableOperation::Clone { table, .. } | TableOperation::Restore { table, .. } if table.kind == TableKind::Derived => {}
        TableOperation::Clone { snapshot, table, makes, begins: None, .. } => {
            let watermark = state.snapshots.get(snapshot).and_then(|s| s.watermark);
            add_table(state, table, makes, watermark);
        }
        TableOperation::Restore { watermark, table, makes, .. } => add_table(state, table, makes, *watermark),
        TableOperation::Backup { .. } | TableOperation::Cluster(_) => {}
    }
    // Another cluster may have given the same id to the table that a backup was taken from.
    if let TableOperation::Restore { table, .. } = &p.what
        && state.keeps_undo()
    {
        crate::state::model::history::fork_table(state, table.id, at);
    }
    if p.snapshot(id) == Some(id) && !matches!(p.what, TableOperation::Snapshot { .. }) {
        snapshots::discard(state, id);
    }
    end(state, id, None, at);
}

/// Adds the new table and all its tablets to the state.
fn add_table(state: &mut ClusterState, table: &Arc<Table>, makes: &[PlannedTablet], watermark: Option<Micros>) {
    state.tables.insert(table.id, table.clone());
    for part in makes {
        state.tablets.insert(part.tablet, Tablet::with_manifest(table.id, part.range.clone()));
    }
    if let Some(at) = watermark {
        state.watermarks.insert(table.id, at);
    }
}

/// Ends a procedure that cannot be carried out, or is not wanted any more. What was made is taken away.
pub(crate) fn fail(state: &mut ClusterState, id: ProcedureId, error: &str, at: Micros) {
    let Some(p) = state.copies.get(&id).filter(|p| p.is_under_way()).cloned() else { return };
    if p.snapshot(id) == Some(id) {
        snapshots::discard(state, id);
    }
    p.makes().iter().for_each(|part| tablet_gc::add_uncommitted(state, part.tablet));
    if let Some(table) = p.new_table().filter(|_| p.begins().is_some()) {
        environment_clones::given_up(state, table.id);
    }
    if let TableOperation::Restore { table, .. } = &p.what {
        sequences::remove(state, table.id);
    }
    end(state, id, Some(error.to_owned()), at);
}

/// Ends a procedure at an operator's wish; `false`: it is none of these.
///
/// # Errors
/// `NotFound` if it has ended.
pub(crate) fn cancel(state: &mut ClusterState, id: ProcedureId, at: Micros) -> Result<bool> {
    match state.copies.get(&id) {
        None => Ok(false),
        Some(p) if p.is_under_way() => {
            fail(state, id, "cancelled", at);
            Ok(true)
        }
        Some(_) => Err(Error::not_found(format!("procedure {id} is not under way"))),
    }
}

/// Drops a snapshot.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` while something is made of it.
pub(crate) fn drop_snapshot(state: &mut ClusterState, table: &str, name: &str, at: Micros) -> Result<()> {
    let found = snapshots::find(state, table, name).map(|(id, snapshot)| (id, snapshot.stage));
    let (id, stage) = found.ok_or_else(|| Error::not_found(format!("there is no snapshot '{table}@{name}'")))?;
    if let Some(user) = user_of(state, id) {
        return Err(Error::refused(format!("procedure {user} needs snapshot '{table}@{name}': wait for it to finish, or cancel it")));
    }
    if stage == SnapshotStage::Taking {
        fail(state, id, "the snapshot was dropped", at);
    }
    snapshots::discard(state, id);
    Ok(())
}

/// Snapshots that have expired or were replaced; one that something has begun to be made of meanwhile stays.
pub(crate) fn drop_outlived(state: &mut ClusterState, ids: &[ProcedureId]) {
    for id in ids {
        if state.snapshots.get(id).is_some_and(|s| s.stage == SnapshotStage::Ready) && user_of(state, *id).is_none() {
            snapshots::discard(state, *id);
        }
    }
}

/// A table is dropped: what has not yet got all of it fails, and so does what was to become of it.
pub(crate) fn table_dropped(state: &mut ClusterState, table: TableId, at: Micros) {
    let taking = |id: &ProcedureId| state.snapshots.get(id).is_some_and(|s| s.stage == SnapshotStage::Taking && s.table.id == table);
    let makes = |p: &TableProcedure| p.new_table().is_some_and(|t| t.id == table);
    let ends = |id: &ProcedureId, p: &TableProcedure| p.is_under_way() && (p.step == TableStep::Flushing && taking(id) || makes(p));
    let ending: Vec<_> = state.copies.iter().filter(|(id, p)| ends(id, p)).map(|(id, _)| *id).collect();
    ending.into_iter().for_each(|id| fail(state, id, "the table was dropped", at));
}

fn end(state: &mut ClusterState, id: ProcedureId, error: Option<String>, at: Micros) {
    if let Some(p) = state.copies.get_mut(&id).map(Arc::make_mut) {
        (p.ended_at, p.error) = (Some(at), error);
    }
    let ended: Vec<_> = state.copies.iter().filter(|(_, p)| !p.is_under_way()).map(|(id, _)| *id).collect();
    // A long backup may be the oldest of all, and somebody waits for its outcome.
    let is_awaited = state.copies.get(&id).is_some_and(|p| matches!(p.what, TableOperation::Cluster(_)));
    for old in ended.iter().filter(|old| !is_awaited || **old != id).take(ended.len().saturating_sub(MAX_FINISHED_PROCEDURES)) {
        state.copies.remove(old);
    }
}

impl ClusterState {
    /// The running backup to `location`.
    #[must_use]
    pub fn backup_under_way(&self, location: &str) -> Option<ProcedureId> {
        under_way(self, |p| matches!(&p.what, TableOperation::Backup { location: l, .. } if l == location))
    }

    /// Snapshots that are over, or that a schedule has replaced by newer ones.
    #[must_use]
    pub fn outlived_snapshots(&self, now: Micros) -> Vec<ProcedureId> {
        let ready = || self.snapshots.iter().filter(|(_, s)| s.stage == SnapshotStage::Ready && s.name.is_some());
        let mut outlived: BTreeSet<_> = ready().filter(|(_, s)| s.expires_at.is_some_and(|at| at <= now)).map(|(id, _)| *id).collect();
        for (table, schedule) in &self.schedules {
            let of_schedule: Vec<_> = ready().filter(|(_, s)| s.table.id == *table && s.why == WHY_SCHEDULE).map(|(id, _)| *id).collect();
            let surplus = of_schedule.len().saturating_sub(usize::try_from(schedule.keep).unwrap_or(usize::MAX));
            outlived.extend(&of_schedule[..surplus]);
        }
        outlived.into_iter().filter(|id| user_of(self, *id).is_none()).collect()
    }
}
