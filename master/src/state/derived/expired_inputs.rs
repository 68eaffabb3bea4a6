//! Keeps frozen windows frozen when the retention of an input gets longer, because its expired rows do not return.

use crate::state::tables::reader_ages::max_age_for;
use crate::state::{ClusterState, Definition, DerivedState, differences};
use common::ids::TableId;
use common::schema::{PastExpiry, Table};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::ExpiredInput;
use protocol::environment::{self, split};
use protocol::rpc::master::{BackedUpDefinition, InputProgress};
use std::sync::Arc;
use std::time::Duration;

/// The entries of one reader for one input. Further ones are merged, which can only freeze more windows.
const MAX_ENTRIES: usize = 8;

/// Updates [`DerivedState::expired`] after a command.
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) {
    if !before.keeps_undo() {
        return;
    }
    let changed = differences(&before.tables, &state.tables).filter_map(|(_, table)| table.cloned());
    let changed: Vec<_> = changed.filter(|table| table.is_listed()).collect();
    for new in &changed {
        match before.tables.get(&new.id) {
            Some(old) => rename(state, &split(&old.name).1, &split(&new.name).1),
            None => inherit(state, new),
        }
    }
    for new in &changed {
        // A metrics table records its own expiry.
        let old = predecessor(before, new).filter(|old| !old.is_metrics());
        let mut past = old.and_then(|old| old.past_expiry).or(new.past_expiry);
        if let Some(old) = old.map(|old| old.clone().as_stored(at))
            && let Some(oldest) = oldest_cell(before, &old, new, at)
        {
            mark_readers(before, state, &old, new, at);
            past = Some(PastExpiry { before: past.map_or(oldest, |past| past.before.max(oldest)), ended_at: at });
        }
        if past != new.past_expiry {
            state.tables.insert(new.id, Arc::new(Table { past_expiry: past, ..Table::clone(new) }));
        }
    }
}

/// Follows the inputs whose retention is longer than at the backup of a table, or has become longer since its last run.
pub(crate) fn follow_restore(state: &ClusterState, restored: &mut DerivedState, origin: &BackedUpDefinition, at: Micros) {
    for (input, table) in origin.inputs.iter().filter_map(|input| Some((input, state.table_named(input)?))) {
        // The input may be a new table, or one of another cluster, so it may have had the earlier retention until now.
        let present = max_age_for(state, &origin.document, table);
        let at_backup = origin.retentions.get(input).and_then(|retention| oldest_row(*retention, present, at));
        let since = table.past_expiry.filter(|past| origin.published_at <= past.ended_at).map(|past| past.before);
        if let Some(before) = at_backup.max(since) {
            let windows = published(restored, before);
            add(&mut restored.expired, ExpiredInput { input: split(input).1, before, windows, is_missed: false });
        }
    }
}

/// Records the windows whose rows lifetime totals have missed. Replacements and backups keep them, like all frozen windows.
pub(super) fn note_missed(state: &mut ClusterState, table: TableId, inputs: &[InputProgress]) {
    for progress in inputs {
        let Some(&(_, before)) = progress.missed.ranges().last() else { continue };
        let Some(input) = state.tables.get(&progress.input).map(|input| split(&input.name).1) else { continue };
        if let Some(derived) = state.derived.get_mut(&table) {
            add(&mut derived.expired, ExpiredInput { input, before, windows: progress.missed.clone(), is_missed: true });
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

/// A replacement, or a table of an environment, cannot compute the frozen windows of production's table either.
fn inherit(state: &mut ClusterState, table: &Table) {
    let expired = serving(state, &table.name).map(|serving| serving.expired.clone()).filter(|expired| !expired.is_empty());
    if let Some((expired, derived)) = expired.zip(state.derived.get_mut(&table.id)) {
        derived.expired = expired;
    }
}

/// What the readers of a table have read so far: its earlier state, or the table of production whose place it takes.
fn predecessor<'a>(before: &'a ClusterState, table: &Table) -> Option<&'a Arc<Table>> {
    let (old, (place, name)) = (before.tables.get(&table.id), split(&table.name));
    let replaces = match old.map(|old| environment::of(&old.name)) {
        // A table that a rollback brings back still has the rows of its own retention.
        Some(from) => place.is_empty() && !from.is_empty() && !environment::expires(from),
        None => environment::is_user_defined(place),
    };
    if replaces { before.table_named(&name) } else { old }
}

/// The time from which the `earlier` retention has left all rows, if the `present` one reaches further back.
fn oldest_row(earlier: Duration, present: Option<Duration>, at: Micros) -> Option<Micros> {
    present.is_none_or(|age| earlier < age).then(|| at.before(earlier))
}

/// As [`oldest_row`], for any family.
fn oldest_cell(state: &ClusterState, old: &Table, new: &Table, at: Micros) -> Option<Micros> {
    if state.keeps_lineage() { Some(at.before(old.max_age_below(new)?)) } else { oldest_row(old.max_age()?, new.max_age(), at) }
}

/// The windows that may stay frozen. A newer one that is still incomplete has to finish.
fn published(reader: &DerivedState, oldest: Micros) -> RangeSet {
    if reader.windows == RangeSet::all() {
        return RangeSet::empty();
    }
    reader.complete.union(&reader.windows.intersect(&RangeSet::of(Micros::MIN, oldest)))
}

/// Retired readers count, because a rollback can bring them back.
fn mark_readers(before: &ClusterState, state: &mut ClusterState, old: &Table, new: &Table, at: Micros) {
    let (place, input) = split(&new.name);
    let reads = |(name, reader): &(&String, &Definition)| {
        (place.is_empty() || environment::of(name) == place)
            && reader.inputs.iter().any(|name| split(name).1 == input)
            && state.tables.get(&reader.table).is_some_and(|table| !table.is_rollup())
    };
    let readers = state.definitions.iter().chain(&state.retired).filter(reads);
    let lengthened = |(name, reader): (&String, &Definition)| {
        let [earlier, present] = [old, new].map(|table| max_age_for(before, &reader.document, table));
        Some((reader.table, name.clone(), oldest_row(earlier?, present, at)?))
    };
    let readers: Vec<(TableId, String, Micros)> = readers.filter_map(lengthened).collect();
    for (id, name, oldest) in readers {
        let states = before.derived.get(&id).into_iter().chain(serving(before, &name));
        let windows = states.fold(RangeSet::empty(), |all, derived| all.union(&published(derived, oldest)));
        if let Some(reader) = state.derived.get_mut(&id) {
            add(&mut reader.expired, ExpiredInput { input: input.clone(), before: oldest, windows, is_missed: false });
        }
    }
}

fn add(entries: &mut Vec<ExpiredInput>, mut new: ExpiredInput) {
    if new.windows.is_empty() {
        return;
    }
    let is_full = entries.iter().filter(|entry| entry.input == new.input && entry.is_missed == new.is_missed).count() >= MAX_ENTRIES;
    entries.retain(|entry| {
        let merges = entry.input == new.input && entry.is_missed == new.is_missed && (is_full || entry.before <= new.before);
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
fn serving<'a>(state: &'a ClusterState, name: &str) -> Option<&'a DerivedState> {
    state.derived.get(&state.definitions.get(&split(name).1)?.table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_lose_no_window() {
        let mut entries = Vec::new();
        for n in 0..100 {
            let windows = RangeSet::of(Micros(n), Micros(n + 1));
            add(&mut entries, ExpiredInput { input: "a.b".into(), before: Micros(-n), windows, is_missed: false });
            let is_kept = |n: i64| entries.iter().any(|entry| Micros(-n) <= entry.before && entry.windows.covers(Micros(n), Micros(n + 1)));
            assert!(entries.len() <= MAX_ENTRIES && (0..=n).all(is_kept), "{entries:?}");
        }
    }
}
