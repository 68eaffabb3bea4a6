//! Privacy tags of clones and restored tables. A copy is masked by the current tags of its origin, so it takes them over when the
//! origin is dropped.

use crate::state::ClusterState;
use common::schema::Table;
use std::sync::Arc;

/// Adds the tags of a dropped table to the same columns of its copies.
pub(super) fn pass_on(state: &mut ClusterState, origin: &Table) {
    let tags: Vec<_> = origin.spec.notes.iter().flat_map(|(column, note)| note.tags.iter().map(move |tag| (column, tag))).collect();
    if tags.is_empty() {
        return;
    }
    let copies: Vec<_> = state.tables.values().filter(|table| table.origins.contains(&origin.name)).cloned().collect();
    for copy in copies {
        let mut tagged = Table::clone(&copy);
        for &(column, tag) in tags.iter().filter(|(column, _)| copy.spec.type_of(column).is_some()) {
            let own = &mut tagged.spec.notes.entry(column.clone()).or_default().tags;
            if !own.contains(tag) {
                own.push(tag.clone());
            }
        }
        state.tables.insert(copy.id, Arc::new(tagged));
    }
}
