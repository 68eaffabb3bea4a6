//! The edges "has read": a derived table that loses an input remembers it, so that erasures still reach its old rows.
//!
//! The step compares the states around an entry, so it covers applies, promotions, rollbacks, restores and drops alike.

use crate::state::{ClusterState, differences};
use common::ids::TableId;
use common::schema::{FormerInputs, Table, TableKind};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Updates [`Table::former_inputs`] after any entry.
pub(crate) fn follow(before: &ClusterState, state: &mut ClusterState) {
    let begins = !before.keeps_lineage();
    let is_same = before.definitions_version == state.definitions_version && before.tables.ptr_eq(&state.tables);
    if !state.keeps_lineage() || (is_same && !begins) {
        return;
    }
    let mut changed = Vec::new();
    let mut suspects: BTreeSet<TableId> = differences(&before.tables, &state.tables).map(|(id, _)| *id).collect();
    if begins {
        suspects.extend(state.tables.keys());
    } else if suspects.iter().any(|id| !state.tables.contains_key(id)) {
        suspects.extend(state.derived.keys());
    }
    suspects.extend(differences(&before.derived, &state.derived).map(|(id, _)| *id));
    for table in
        suspects.iter().filter_map(|id| state.tables.get(id)).filter(|table| table.kind != TableKind::System && table.index.is_none())
    {
        let mut former = edges(before, state, table);
        former.is_incomplete |= begins;
        if former != *table.former_inputs {
            changed.push((table.id, Arc::new(Table { former_inputs: Box::new(former), ..Table::clone(table) })));
        }
    }
    state.tables.extend(changed);
}

fn inputs(state: &ClusterState, table: TableId) -> impl Iterator<Item = TableId> {
    state.derived.get(&table).into_iter().flat_map(|derived| &derived.inputs).map(|followed| followed.input)
}

fn edges(before: &ClusterState, state: &ClusterState, table: &Table) -> FormerInputs {
    let mut former = FormerInputs::clone(&table.former_inputs);
    let Some(derived) = state.derived.get(&table.id) else { return former };
    // A new clone has the rows of its original.
    let writer = derived.clone_of.filter(|_| !before.tables.contains_key(&table.id)).map_or(table.id, |(original, _)| original);
    let mut pending: Vec<_> = std::mem::take(&mut former.tables).into_iter().chain(inputs(before, writer)).collect();
    let mut seen: BTreeSet<_> = inputs(state, table.id).filter(|input| state.tables.contains_key(input)).chain([table.id]).collect();
    while let Some(input) = pending.pop() {
        if !seen.insert(input) {
            continue;
        }
        if state.tables.contains_key(&input) {
            former.tables.insert(input);
        } else if let Some(deleted) = before.tables.get(&input) {
            pending.extend(inputs(before, input).chain(deleted.former_inputs.tables.iter().copied()));
            former.kinds.extend(deleted.spec.subject.iter().map(|subject| &subject.kind).chain(&deleted.former_inputs.kinds).cloned());
            former.is_incomplete |= deleted.kind == TableKind::Derived && deleted.former_inputs.is_incomplete;
        } else {
            // A restored table has the edges of its backup.
            former.is_incomplete = true;
        }
    }
    former
}
