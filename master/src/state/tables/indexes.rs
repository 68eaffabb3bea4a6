//! Secondary indexes: after each entry, creates and drops index tables until they match the table specs and the recorded uses.
//!
//! No other transition knows of indexes, so none can be blocked by one. An index follows its base table by id, and so survives a rename.
//! A table that is dropped, retired or quarantined has no indexes. It gets new ones when it comes back.

use super::ddl;
use crate::state::tablets::assignment;
use crate::state::{ClusterState, DerivedState, differences, retain};
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::schema::{IndexOf, MAX_INDEXES, Table};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use protocol::catalog::indexes::{ERRORS, IndexUse, RECORDS, USES, table_of};
use protocol::catalog::{FollowedInput, history};
use protocol::environment;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The declared and automatic indexes of one table. Further lookups scan it.
const MAX_ALL_INDEXES: usize = 2 * MAX_INDEXES;
/// The key prefix of the records that change when a table or the cluster is rewound.
const HISTORIES: &str = "history/";

/// Calls [`reconcile`] if an entry may have changed its outcome.
pub(crate) fn follow(before: &ClusterState, state: &mut ClusterState, at: Micros) {
    let is_relevant = |key: &str| key.starts_with(RECORDS) || key.starts_with(HISTORIES);
    let progress = |state: &ClusterState, id: &TableId| state.derived.get(id).map(|d| (d.version > Seq::ZERO, d.unverified));
    let is_indexed = |table: &Arc<Table>| table.index.is_some() || !table.spec.indexes.is_empty();
    let has_records = state.records_under(RECORDS).next().is_some();
    if differences(&before.tables, &state.tables)
        .any(|(id, new)| has_records || new.into_iter().chain(before.tables.get(id)).any(is_indexed))
        || (has_records && before.definitions_version != state.definitions_version)
        || differences(&before.records, &state.records).any(|(key, _)| is_relevant(key))
        || differences(&before.derived, &state.derived).any(|(id, _)| progress(before, id) != progress(state, id))
    {
        reconcile(state, at);
    }
}

/// Drops the indexes that are unwanted, outdated or superseded, and creates the missing ones.
pub(crate) fn reconcile(state: &mut ClusterState, at: Micros) {
    let mut wanted = wanted(state);
    // Newest first. An older index with the same content serves until a newer one is built.
    let mut kept: Vec<(IndexOf, bool)> = Vec::new();
    for (id, of) in all(state).into_iter().rev() {
        let progress = state.derived.get(&id).filter(|derived| !derived.unverified).map(|derived| derived.version > Seq::ZERO);
        let is_needed = wanted.contains(&of) && !kept.iter().any(|(newer, is_built)| *is_built && *newer == of);
        match progress.filter(|_| is_needed) {
            Some(is_built) => kept.push((of, is_built)),
            None => ddl::remove(state, id, at),
        }
    }
    wanted.retain(|of| kept.iter().all(|(existing, _)| existing != of));
    wanted.into_iter().for_each(|of| create(state, of));
    forget_records(state);
}

/// Applies [`protocol::rpc::master::TableAdminCommand::RebuildIndexes`].
pub(crate) fn rebuild(state: &mut ClusterState, indexes: &[TableId], keep_serving: bool, at: Micros) {
    for (id, of) in all(state).into_iter().filter(|(id, _)| indexes.contains(id)) {
        let is_built = state.derived.get(&id).is_some_and(|derived| derived.version > Seq::ZERO);
        if !keep_serving || !is_built {
            ddl::remove(state, id, at);
        } else if !all(state).iter().any(|(other, same)| *other > id && *same == of) {
            create(state, of);
        }
    }
}

/// Drops all indexes.
pub(crate) fn remove_all(state: &mut ClusterState, at: Micros) {
    all(state).into_iter().for_each(|(id, _)| ddl::remove(state, id, at));
}

/// All indexes, oldest first.
fn all(state: &ClusterState) -> Vec<(TableId, IndexOf)> {
    state.tables.irregular().filter_map(|table| Some((table.id, table.index.as_deref()?.clone()))).collect()
}

fn wanted(state: &ClusterState) -> Vec<IndexOf> {
    let mut uses: BTreeMap<TableId, Vec<Vec<String>>> = BTreeMap::new();
    for record in state.records_under(USES) {
        let Some(reader) = table_of(&record.key, USES).and_then(|reader| state.derived.get(&reader)) else { continue };
        let is_input = |lookup: &IndexUse| reader.inputs.iter().any(|followed| followed.input == lookup.table);
        for lookup in record.parse::<Vec<IndexUse>>().unwrap_or_default().into_iter().filter(is_input) {
            uses.entry(lookup.table).or_default().push(lookup.columns);
        }
    }
    let mut wanted = Vec::new();
    for table in state.tables.irregular().filter(|table| !table.spec.indexes.is_empty()) {
        uses.entry(table.id).or_default();
    }
    for table in uses.keys().filter_map(|id| state.tables.get(id)) {
        if table.dropped.is_none() && !environment::expires(environment::of(&table.name)) {
            let history = state.history_of(table.id).max(state.records.get(history::CLUSTER).map_or(0, |record| record.version));
            let lookups = uses.get(&table.id).cloned().unwrap_or_default();
            wanted.extend(column_lists(table, lookups).iter().map(|columns| IndexOf::new(table, columns, history)));
        }
    }
    wanted
}

/// The columns of the declared indexes, and of the fewest automatic ones that serve the other lookups.
fn column_lists(table: &Table, mut lookups: Vec<Vec<String>>) -> Vec<Vec<String>> {
    let mut lists: Vec<_> = table.spec.indexes.iter().map(|declared| declared.columns.clone()).collect();
    lookups.sort_by_cached_key(|columns| (Reverse(columns.len()), columns.clone()));
    for columns in lookups {
        let is_served = lists.iter().any(|list| IndexOf::serves(list, &columns));
        if !is_served && lists.len() < MAX_ALL_INDEXES && table.spec.check_index_columns(&columns).is_ok() {
            lists.push(columns);
        }
    }
    lists
}

fn create(state: &mut ClusterState, of: IndexOf) {
    let Some(base) = state.tables.get(&of.base).cloned() else { return };
    // It cannot fail, because the columns of every wanted index were checked.
    let Ok(table) = of.create(state.ids.table(), &base) else { return };
    let inputs = vec![FollowedInput { input: base.id, cursor: VersionMap::default(), dirty: RangeSet::empty() }];
    state.derived.insert(table.id, DerivedState { inputs, ..DerivedState::default() });
    assignment::create(state, table.id, vec![KeyRange::ALL]);
    state.tables.insert(table.id, Arc::new(table));
}

/// Removes the records of tables that are gone.
fn forget_records(state: &mut ClusterState) {
    let is_gone = |key: &str| table_of(key, USES).or_else(|| table_of(key, ERRORS)).is_some_and(|id| !state.tables.contains_key(&id));
    let gone: Vec<String> = state.records_under(RECORDS).map(|record| record.key.clone()).filter(|key| is_gone(key)).collect();
    if !gone.is_empty() {
        retain(&mut state.records, |key, _| !gone.contains(key));
    }
}
