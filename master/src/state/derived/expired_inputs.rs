//! Keeps frozen windows frozen when the retention of an input gets longer, because its expired rows do not return.

use crate::state::{ClusterState, DerivedState, differences};
use common::ids::TableId;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::ExpiredInput;
use protocol::environment::{split, undo::ENABLED};
use std::sync::Arc;

/// The entries of one reader for one input. Further ones are merged, which can only freeze more windows.
const MAX_ENTRIES: usize = 8;

/// Updates [`DerivedState::expired`] after a command. Earlier releases do not, so it waits for the record [`ENABLED`].
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) {
    if !before.records.contains_key(ENABLED) {
        return;
    }
    let changed: Vec<_> = differences(&before.tables, &state.tables).filter_map(|(_, table)| table.cloned()).collect();
    for new in changed.iter().filter(|table| table.is_listed()) {
        let Some(old) = before.tables.get(&new.id) else { continue };
        if old.name != new.name {
            rename(state, &split(&old.name).1, &split(&new.name).1);
        }
        if let Some(oldest) = oldest_row(old, new, at) {
            mark_readers(before, state, new, oldest);
        }
    }
    // A replacement, or a table of an environment, cannot compute those windows either.
    for new in changed.iter().filter(|table| !before.tables.contains_key(&table.id)) {
        let expired = serving(state, new.id).map(|serving| serving.expired.clone()).filter(|expired| !expired.is_empty());
        if let Some((expired, derived)) = expired.zip(state.derived.get_mut(&new.id)) {
            derived.expired = expired;
        }
    }
}

/// Lets runs compute these windows again, as far as the present retentions allow.
pub(super) fn unfreeze(derived: &mut DerivedState, windows: &RangeSet) {
    derived.expired.retain_mut(|expired| {
        expired.windows = expired.windows.subtract(windows);
        !expired.windows.is_empty()
    });
}

/// The time from which `old` has all its rows, if the retention of `new` reaches further back. A metrics table records its own expiry.
fn oldest_row(old: &Arc<Table>, new: &Table, at: Micros) -> Option<Micros> {
    let stored = old.clone().as_stored(at).max_age().filter(|_| !old.is_metrics())?;
    new.max_age().is_none_or(|age| stored < age).then(|| at.before(stored))
}

fn mark_readers(before: &ClusterState, state: &mut ClusterState, input: &Table, oldest: Micros) {
    // A newer window that is still incomplete has to finish.
    let published = |reader: &DerivedState| reader.complete.union(&reader.windows.intersect(&RangeSet::of(Micros::MIN, oldest)));
    for (id, reader) in before.derived.iter().filter(|(_, reader)| reader.inputs.iter().any(|followed| followed.input == input.id)) {
        let with_windows = [reader].into_iter().chain(serving(before, *id)).filter(|derived| derived.windows != RangeSet::all());
        let windows = with_windows.fold(RangeSet::empty(), |all, derived| all.union(&published(derived)));
        if windows.is_empty() || before.tables.get(id).is_none_or(|table| table.is_rollup() || !table.is_listed()) {
            continue;
        }
        if let Some(reader) = state.derived.get_mut(id) {
            add(&mut reader.expired, ExpiredInput { input: split(&input.name).1, before: oldest, windows });
        }
    }
}

fn add(entries: &mut Vec<ExpiredInput>, mut new: ExpiredInput) {
    let is_full = entries.iter().filter(|entry| entry.input == new.input).count() >= MAX_ENTRIES;
    entries.retain(|entry| {
        let merges = entry.input == new.input && (is_full || entry.before <= new.before);
        if merges {
            (new.before, new.windows) = (new.before.max(entry.before), new.windows.union(&entry.windows));
        }
        !merges
    });
    entries.push(new);
}

fn rename(state: &mut ClusterState, old: &str, new: &str) {
    if old == new {
        return;
    }
    let readers = state.derived.iter().filter(|(_, reader)| reader.expired.iter().any(|entry| entry.input == old));
    for id in readers.map(|(id, _)| *id).collect::<Vec<_>>() {
        let entries = state.derived.get_mut(&id).into_iter().flat_map(|reader| &mut reader.expired);
        entries.filter(|entry| entry.input == old).for_each(|entry| new.clone_into(&mut entry.input));
    }
}

/// The state of production's table of the same name.
fn serving(state: &ClusterState, table: TableId) -> Option<&DerivedState> {
    state.derived.get(&state.definitions.get(&split(&state.tables.get(&table)?.name).1)?.table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_lose_no_window() {
        let mut entries = Vec::new();
        for n in 0..100 {
            add(&mut entries, ExpiredInput { input: "a.b".into(), before: Micros(-n), windows: RangeSet::of(Micros(n), Micros(n + 1)) });
            let is_kept = |n: i64| entries.iter().any(|entry| Micros(-n) <= entry.before && entry.windows.covers(Micros(n), Micros(n + 1)));
            assert!(entries.len() <= MAX_ENTRIES && (0..=n).all(is_kept), "{entries:?}");
        }
    }
}
