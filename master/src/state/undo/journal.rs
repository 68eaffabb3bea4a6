//! The undo journal: makes one undo environment hold all that an apply or a promotion altered, or name what it cannot hold.
//!
//! Retired definitions and seeds hold the derived tables. An [`UndoRecord`] holds the rest.

use crate::state::derived::seeds;
use crate::state::tables::ddl;
use crate::state::tables::rollups;
use crate::state::{ClusterState, Definition, differences, records};
use common::Result;
use common::schema::{TableKind, TableSpec};
use common::time::Micros;
use protocol::catalog::RecordWrite;
use protocol::catalog::table_state::freshness_key;
use protocol::connectors::DEFINITIONS;
use protocol::environment::undo::{self, Effect, SourceChange, UndoRecord};
use protocol::environment::{self, NEXT, UNDO, name_in, split};
use protocol::rpc::master::{Command, UNDO_TTL};

/// The size of all undo records. Gateways receive them with the catalog, so the oldest are dropped beyond it.
const MAX_BYTES: usize = 4 << 20;
/// The record of the access policy.
const POLICY: &str = "access/policy";

/// Restores the raw tables of an undo record, and removes the record. True if that completes the rollback, as there are no other tables.
///
/// # Errors
/// As [`ddl::change_raw`].
pub(crate) fn restore_sources(state: &mut ClusterState, environment: &str) -> Result<bool> {
    let Some(record) = state.records.get(&undo::key(environment)) else { return Ok(false) };
    for SourceChange { table, before, after } in record.parse::<UndoRecord>()?.sources {
        if let Some(spec) = state.live_table(table).map(|table| table.spec.reverted(&before, &after).spec) {
            ddl::change_raw(state, &spec)?;
        }
    }
    Ok(forget(state, environment))
}

/// Removes the undo record of an environment. True if the environment had nothing else.
pub(crate) fn forget(state: &mut ClusterState, environment: &str) -> bool {
    state.records.remove(&undo::key(environment)).is_some() && !has_tables(state, environment)
}

fn has_tables(state: &ClusterState, environment: &str) -> bool {
    state.retired.keys().any(|name| environment::of(name) == environment) || !seeds::of(state, environment).is_empty()
}

/// Records what a command has done to production.
pub(super) fn note(before: &ClusterState, state: &mut ClusterState, command: &Command, at: Micros) -> Result<()> {
    let is_rollback = match command.plain() {
        Command::Promote { completes: true, .. } => return note_cutover(before, state, at),
        Command::Promote { environment, .. } => environment.starts_with(UNDO),
        Command::ApplyDefinitions { .. } => false,
        _ => return Ok(()),
    };
    let version = state.definitions_version.max(before.definitions_version + 1);
    let kept = format!("{UNDO}{version}");
    let mut record = UndoRecord::default();
    gather_seeds(before, state, &kept);
    note_definitions(before, state, (&kept, is_rollback), &mut record, at);
    note_sources(before, state, matches!(command, Command::By { .. }), &mut record);
    note_records(before, state, &mut record)?;
    // A change that only adds has nothing to roll back, unless a rebuilt table follows.
    let is_built = state.definitions.iter().any(|(name, d)| environment::of(name) == NEXT && d.change == version);
    let has_additions = !record.kept.is_empty() && (is_built || has_tables(state, &kept));
    if has_additions || !record.sources.is_empty() || !record.irreversible.is_empty() {
        state.definitions_version = version;
        write(state, &kept, &record, at)?;
    }
    Ok(())
}

/// Seeds are placed before definitions are applied, and so are retired under an earlier version.
fn gather_seeds(before: &ClusterState, state: &mut ClusterState, kept: &str) {
    let new = differences(&before.seeds, &state.seeds).filter_map(|(id, since)| since.and(state.tables.get(id)));
    let retired: Vec<_> = new.filter(|seed| environment::of(&seed.name).starts_with(UNDO)).cloned().collect();
    for seed in retired {
        ddl::rename(state, seed.id, &name_in(kept, &split(&seed.name).1));
    }
}

fn note_definitions(
    before: &ClusterState,
    state: &mut ClusterState,
    (kept, is_rollback): (&str, bool),
    record: &mut UndoRecord,
    at: Micros,
) {
    let changed = differences(&before.definitions, &state.definitions).filter(|(name, _)| environment::of(name).is_empty());
    let changed: Vec<_> = changed.filter_map(|(name, new)| Some((name.clone(), new?.clone()))).collect();
    for (name, new) in changed {
        let retired = name_in(kept, &name);
        if rollups::source_named(state, &name).is_some() {
            // A roll-up follows the spec of its metrics table, which would at once undo its rollback.
            if state.retired.get(&retired).is_some_and(|old| old.in_place.is_some()) {
                state.retired.remove(&retired);
            }
            continue;
        }
        let table = before.tables.get(&new.table);
        match (before.definitions.get(&name), table) {
            (_, Some(was)) if was.name != name && environment::of(&was.name).is_empty() => {
                record.irreversible.push(Effect::on(&name, format!("the rename of {} to {name}", was.name)));
            }
            (Some(old), Some(was)) if old.table == new.table && old.document != new.document && !state.retired.contains_key(&retired) => {
                state.retired.insert(retired, Definition { applied_at: at, in_place: Some(Box::new(was.spec.clone())), ..old.clone() });
            }
            (Some(_), _) => {}
            (None, _) if is_rollback => record.irreversible.push(Effect::on(&name, format!("the return of the removed table {name}"))),
            (None, _) => record.kept.push(Effect::on(&name, format!("the new table {name}"))),
        }
    }
}

/// A connector changes its tables without an author. Such a change follows another database, and is not for a rollback.
fn note_sources(before: &ClusterState, state: &ClusterState, has_author: bool, record: &mut UndoRecord) {
    let changed = differences(&before.tables, &state.tables).filter_map(|(_, table)| table);
    for table in changed.filter(|table| table.kind == TableKind::Raw && environment::of(&table.name).is_empty()) {
        let name = &table.name;
        let Some(old) = before.table_named(name) else {
            record.kept.push(Effect::on(name, format!("the new table {name}")));
            continue;
        };
        if old.id != table.id || (!has_author && state.owner_of(table.id).is_some()) {
            continue;
        }
        let [before, after] = [old, table].map(|table| TableSpec { split_at: Vec::new(), ..table.spec.clone() });
        if old.former_columns != table.former_columns {
            record.irreversible.push(Effect::on(name, format!("the column drops and renames of {name}")));
        }
        let before = before.with_column_changes(&after);
        let reverted = after.reverted(&before, &after);
        if !reverted.kept.is_empty() {
            record.kept.push(Effect::on(name, format!("the new {} of {name}", reverted.kept.join(", "))));
        }
        if reverted.spec != after || !reverted.conflicts.is_empty() {
            record.sources.push(SourceChange { table: table.id, before, after });
        }
    }
}

fn note_records(before: &ClusterState, state: &mut ClusterState, record: &mut UndoRecord) -> Result<()> {
    for (key, _) in differences(&before.records, &state.records) {
        if key == POLICY {
            record.irreversible.push(Effect::general("the change of the access policy"));
        } else if key.starts_with(DEFINITIONS) {
            let (list, text) = match before.records.contains_key(key) {
                true => (&mut record.irreversible, "the change or removal of a source or export"),
                false => (&mut record.kept, "the new sources and exports"),
            };
            list.extend(Some(Effect::general(text)).filter(|effect| !list.contains(effect)));
        } else if let Some(name) = state.tables.values().find(|table| freshness_key(table.id) == *key).map(|table| &table.name) {
            record.irreversible.push(Effect::on(name, format!("the change of the freshness or owner of {name}")));
        }
    }
    if let Some(seeds) = state.records.remove(undo::LOADED_SEEDS).filter(|seeds| seeds.version > before.version) {
        record.irreversible.extend(seeds.parse::<Vec<String>>()?.iter().map(|name| Effect::on(name, format!("the rows of seed {name}"))));
    }
    Ok(())
}

/// Rebuilt tables that replace others after a later change get an undo environment of their own. It names the rest of their change.
fn note_cutover(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    let kept = format!("{UNDO}{}", state.definitions_version);
    let built = differences(&before.definitions, &state.definitions).filter_map(|(name, _)| before.definitions.get_key_value(name));
    let changes = built.filter(|(name, _)| environment::of(name) == NEXT).map(|(_, definition)| format!("{UNDO}{}", definition.change));
    let has_sources = |change: &str| {
        let record = before.records.get(&undo::key(change)).and_then(|record| record.parse::<UndoRecord>().ok());
        record.is_some_and(|record| !record.sources.is_empty() || !record.irreversible.is_empty())
    };
    let rest = changes.filter(|change| has_tables(before, change) || has_sources(change)).max();
    let Some(rest) = rest.filter(|_| has_tables(state, &kept)) else { return Ok(()) };
    let irreversible = vec![Effect::general(format!("the rest of the same apply, which `stele derived rollback {rest}` undoes"))];
    write(state, &kept, &UndoRecord { irreversible, ..UndoRecord::default() }, at)
}

/// Writes a record, and drops those that have expired or do not fit.
fn write(state: &mut ClusterState, environment: &str, record: &UndoRecord, at: Micros) -> Result<()> {
    let too_large = UndoRecord { irreversible: vec![Effect::general("changes that were too large to record")], ..UndoRecord::default() };
    let mut put = RecordWrite::put(undo::key(environment), record)?;
    if put.value.as_ref().is_some_and(|value| value.0.len() > MAX_BYTES) {
        put = RecordWrite::put(put.key, &too_large)?;
    }
    records::write(state, &[put], at)?;
    let all = state.records.range(undo::RECORDS.to_owned()..).map(|(_, record)| record);
    let mut all: Vec<_> = all.take_while(|record| record.key.starts_with(undo::RECORDS)).collect();
    all.sort_by_key(|record| std::cmp::Reverse(record.version));
    let (mut bytes, mut writes) = (0, Vec::new());
    for record in all {
        bytes += record.value.0.len();
        if record.written_at <= at.before(UNDO_TTL) || (bytes > MAX_BYTES && !has_tables(state, &record.key[undo::RECORDS.len()..])) {
            writes.push(RecordWrite::delete(&record.key));
        } else if bytes > MAX_BYTES {
            writes.push(RecordWrite::put(&record.key, &too_large)?);
        }
    }
    records::write(state, &writes, at)
}
