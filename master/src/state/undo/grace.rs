//! Grace periods: gives each table whose retention a command has changed its new [`Grace`](common::schema::Grace).

use crate::state::{ClusterState, DerivedState, differences};
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::RangeSet;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn follow_tables(before: &ClusterState, state: &mut ClusterState, at: Micros) {
    let pairs = differences(&before.tables, &state.tables).filter_map(|(id, new)| Some((before.tables.get(id)?.clone(), new?.clone())));
    let changed: Vec<_> = pairs.filter(|(old, new)| old.spec != new.spec && new.kind != TableKind::System).collect();
    for (old, new) in changed {
        state.tables.insert(new.id, Arc::new(new.succeeding(&old, at)));
        let age = |table: &Table| table.max_age().unwrap_or(Duration::MAX);
        if old.grace_at(at).is_some() && age(&old) < age(&new) {
            refresh_readers(state, new.id, new.max_age().is_some() && before.keeps_lineage());
        }
    }
}

/// Rows that return are no change, so a reader without windows would go on lacking them. Other readers had those windows frozen.
/// With `spares_kept`, a reader that does not follow expiry is left alone, because it would lose its results of still older rows.
fn refresh_readers(state: &mut ClusterState, input: TableId, spares_kept: bool) {
    let is_spared = |reader: &DerivedState| spares_kept && reader.delta.as_ref().is_none_or(|delta| delta.times.is_none());
    let all = RangeSet::all();
    let readers = state.derived.iter().filter(|(_, reader)| reader.windows == all && reader.inputs.iter().any(|f| f.input == input));
    for id in readers.filter(|(_, reader)| !is_spared(reader)).map(|(id, _)| *id).collect::<Vec<_>>() {
        if let Some(reader) = state.derived.get_mut(&id) {
            reader.forced = RangeSet::all();
        }
    }
}

/// Ends the grace period of a table, if it has one.
pub(crate) fn end(state: &mut ClusterState, id: TableId) {
    if let Some(table) = state.tables.get(&id).filter(|table| table.grace.is_some()) {
        let ended = Table { grace: None, ..Table::clone(table) };
        state.tables.insert(id, Arc::new(ended));
    }
}
