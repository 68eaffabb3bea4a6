//! Copy lineage: stores the sources of a table, and updates them when a source is renamed, replaced or deleted.
//!
//! No table has lineage before all masters know it, so replicas of different releases do not diverge.

use crate::state::ClusterState;
use common::ids::TableId;
use common::schema::{CopySource, Lineage, Table};
use common::{Error, Reason, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Applies [`protocol::rpc::master::TableAdminCommand::SetLineage`].
pub(crate) fn set(state: &mut ClusterState, id: TableId, expected: &Lineage, lineage: &Lineage) -> Result<()> {
    let table = state.tables.get_mut(&id).ok_or_else(|| Error::not_found(format!("table {id} was dropped by another request")))?;
    if *table.lineage != *expected && *table.lineage != *lineage {
        let message = format!("another request has changed the lineage of '{}': try again", table.name);
        return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
    }
    lineage.clone_into(&mut Arc::make_mut(table).lineage);
    Ok(())
}

/// Lets the copies of a table follow it to another id or name.
pub(super) fn follow(state: &mut ClusterState, old: TableId, new: TableId, name: &str) {
    change_copies(state, old, |source| {
        if source.table == Some(old) {
            (source.table, source.name) = (Some(new), name.to_owned());
        }
        if source.through.remove(&old) {
            source.through.insert(new);
        }
    });
}

/// Gives a restored table the sources of the table that it replaces, because that table's readers may still hold their values.
pub(crate) fn take_over(state: &ClusterState, table: &mut Table, replaced: &Table) {
    for mut source in std::mem::take(&mut table.lineage.sources).into_iter().chain(replaced.lineage.sources.iter().cloned()) {
        source.table.and_then(|id| state.tables.get(&id)).into_iter().for_each(|present| source.follow(present));
        source.table = source.table.map(|id| if id == replaced.id { table.id } else { id });
        table.lineage.add(source);
    }
    table.lineage.untagged.extend(replaced.lineage.untagged.iter().cloned());
}

/// Leaves the last tags and the subject kind of a deleted table with its copies.
pub(super) fn pass_on(state: &mut ClusterState, deleted: &Table) {
    let tags = declared_tags(deleted);
    change_copies(state, deleted.id, |source| {
        if source.table == Some(deleted.id) {
            source.follow(deleted);
            for column in source.columns.values_mut() {
                column.tags.extend(column.tags_in(&tags));
            }
        }
    });
}

/// Leaves the subject of a table with its copies, when the table gives it up. `old` still has it.
pub(super) fn keep_subject(state: &mut ClusterState, old: &Table) {
    change_copies(state, old.id, |source| {
        if source.table == Some(old.id) {
            source.follow(old);
        }
    });
}

/// The tags of a table's present and former columns, and of the attributes that preceded them.
pub(crate) fn declared_tags(table: &Table) -> BTreeMap<String, BTreeSet<String>> {
    let mut tags = table.former_tags();
    table.spec.notes.iter().for_each(|(column, note)| tags.entry(column.clone()).or_default().extend(note.tags.iter().cloned()));
    table.add_attribute_tags(&mut tags);
    tags
}

/// Changes all edges of the tables that have this source.
fn change_copies(state: &mut ClusterState, source: TableId, change: impl Fn(&mut CopySource)) {
    let copies = state.tables.values().filter(|table| table.lineage.sources.iter().any(|edge| edge.table == Some(source)));
    for mut copy in copies.cloned().collect::<Vec<_>>() {
        Arc::make_mut(&mut copy).lineage.sources.iter_mut().for_each(&change);
        state.tables.insert(copy.id, copy);
    }
}
