//! The start of each table's history: no read goes back before the table had its name, its `history` setting or its subject.

use crate::state::{ClusterState, differences};
use common::schema::{Table, TableKind};
use common::time::Micros;
use protocol::environment;
use std::sync::Arc;

/// Sets [`Table::history_from`] after any entry. It changes only tables with a history, which need log format 6.
pub(crate) fn follow_tables(before: &ClusterState, state: &mut ClusterState, at: Micros) {
    let changed: Vec<_> = differences(&before.tables, &state.tables).filter_map(|(_, table)| table.cloned()).collect();
    for table in changed {
        let old = before.tables.get(&table.id);
        let mut from = old.filter(|old| continues(before, old, &table)).and_then(|old| {
            let kept = at.before(old.stored_history(at)?);
            if old.history() == table.history() { old.history_from } else { old.history_from.max(Some(kept)) }
        });
        // Erasures have passed over the earlier states of a table that had another subject, and of the tables derived from it.
        if old.is_some_and(|old| subject(old) != subject(&table)) && state.has_erasures_for(&table) {
            from = None;
            let derived: Vec<_> = state.tables.values().filter(|table| table.kind == TableKind::Derived).cloned().collect();
            derived.iter().for_each(|table| begin(state, table, at, at));
        }
        begin(state, &table, from.unwrap_or(at), at);
    }
}

fn begin(state: &mut ClusterState, table: &Table, from: Micros, now: Micros) {
    let from = table.stored_history(now).map(|_| from);
    if let Some(stored) = state.tables.get_mut(&table.id).filter(|stored| stored.history_from != from) {
        Arc::make_mut(stored).history_from = from;
    }
}

/// False if the table has come from another environment, or has taken the name of another table.
fn continues(before: &ClusterState, old: &Table, new: &Table) -> bool {
    let is_moved = || environment::of(&old.name) != environment::of(&new.name) || before.table_named(&new.name).is_some();
    old.name == new.name || old.dropped.is_some() || new.dropped.is_some() || !is_moved()
}

fn subject(table: &Table) -> Option<(&str, &str)> {
    table.spec.subject.as_ref().map(|subject| (subject.column.as_str(), subject.kind.as_str()))
}
