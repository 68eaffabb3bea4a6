//! Repair of table specs that exceed the nesting limits.
//!
//! Admission refuses such specs, but logs, snapshots and backups of release 0.1.0 can contain them. They make the catalog
//! undecodable. A deep GC rule is replaced by an equivalent flat one. Deep `split_at` values are removed from the stored spec,
//! which needs them only while the table's first tablets are created.

use crate::entry::{Entry, Operation};
use crate::state::{ClusterState, TableOperation, apply};
use common::Result;
use common::schema::{GcRule, MAX_GC_RULE_DEPTH, MAX_SPLIT_VALUE_DEPTH, Table, TableSpec};
use imbl::OrdMap;
use protocol::rpc::master::{Command, Reply};
use std::sync::Arc;

/// As [`apply`], for an entry that any release may have written.
///
/// # Errors
/// Those of the command.
pub fn apply_repaired(state: &mut ClusterState, mut entry: Entry) -> Result<Reply> {
    let Operation::Command(command) = &mut entry.what else { return apply(state, &entry) };
    repair_backup(&mut command.0);
    let mut deep_splits = false;
    for spec in command.0.declared_specs() {
        flatten_rules(spec);
        deep_splits |= is_too_deep(spec);
    }
    let reply = apply(state, &entry);
    if deep_splits {
        repair_state(state);
    }
    reply
}

/// Repairs the table that a restore has read from a backup.
pub fn repair_backup(command: &mut Command) {
    match command {
        Command::RestoreTable { contents: Some(contents), .. } => repair_table(&mut contents.table),
        Command::By { what, .. } => repair_backup(what),
        _ => {}
    }
}

/// Repairs every spec in the state.
pub fn repair_state(state: &mut ClusterState) {
    let mut tables = OrdMap::clone(&state.tables);
    update(&mut tables, |table| is_too_deep(&table.spec), |table| repair_table(Arc::make_mut(table)));
    if !tables.ptr_eq(&state.tables) {
        state.tables = tables.into();
    }
    update(&mut state.snapshots, |s| is_too_deep(&s.table.spec), |s| repair_table(Arc::make_mut(&mut Arc::make_mut(s).table)));
    update(
        &mut state.copies,
        |procedure| procedure.new_table().is_some_and(|table| is_too_deep(&table.spec)),
        |procedure| match &mut Arc::make_mut(procedure).what {
            TableOperation::Clone { table, .. } | TableOperation::Restore { table, .. } => repair_table(Arc::make_mut(table)),
            TableOperation::Snapshot { .. } | TableOperation::Backup { .. } | TableOperation::Cluster(_) => {}
        },
    );
}

fn update<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, applies: impl Fn(&V) -> bool, change: impl Fn(&mut V)) {
    let keys: Vec<K> = map.iter().filter(|(_, value)| applies(value)).map(|(key, _)| key.clone()).collect();
    for key in keys {
        if let Some(value) = map.get_mut(&key) {
            change(value);
        }
    }
}

fn is_too_deep(spec: &TableSpec) -> bool {
    let mut rules = spec.families.values().filter_map(|family| family.gc.as_ref());
    rules.any(|rule| rule.depth() > MAX_GC_RULE_DEPTH) || spec.split_value_depth() > MAX_SPLIT_VALUE_DEPTH
}

fn repair_table(table: &mut Table) {
    table.families.iter_mut().for_each(|family| flatten(&mut family.gc));
    flatten_rules(&mut table.spec);
    if table.spec.split_value_depth() > MAX_SPLIT_VALUE_DEPTH {
        table.spec.split_at.clear();
    }
}

fn flatten_rules(spec: &mut TableSpec) {
    spec.families.values_mut().filter_map(|family| family.gc.as_mut()).for_each(flatten);
}

fn flatten(rule: &mut GcRule) {
    if rule.depth() > MAX_GC_RULE_DEPTH {
        *rule = rule.flattened();
    }
}
