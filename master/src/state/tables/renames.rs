//! Renames and replacements of tables. A backup has the name and the id of its time, and must get its table's present protection.
//!
//! These records are the edges from rows outside the catalog to their table. Those of a snapshot live as long as it does, and those of
//! a table backup for good, because Stele never learns that one is deleted. Only the other records are evicted. Cluster backups and
//! table backups without such an edge use those, and a restore is refused if it may lack one.

use crate::state::{ClusterState, TableOperation};
use common::ids::TableId;
use common::schema::{CopySource, Table};
use common::time::Micros;
use protocol::catalog::{Record, RecordWrite};
use protocol::environment;
use protocol::environment::undo::DroppedOrigin;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key prefix of the records. A former name and id follow.
const RECORDS: &str = "renamed/";
/// The number of records that are not [`pinned`]. Those of dropped tables are forgotten first, and then the oldest.
const MAX_RECORDS: usize = 2_000;
/// The record whose time is that of the newest rename or drop that was forgotten.
const HORIZON: &str = "lineage/horizon";

/// The last id and name of the table that had the id `former`.
#[derive(Serialize, Deserialize)]
struct Successor {
    former: TableId,
    id: TableId,
    name: String,
    /// Whether a table backup refers to the former id and name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_backed_up: bool,
}

fn key(id: TableId, name: &str) -> String {
    format!("{RECORDS}{name}/{id}")
}

fn all(state: &ClusterState) -> impl Iterator<Item = (&Record, Successor)> {
    state.records_under(RECORDS).filter_map(|record| Some((record, record.parse().ok()?)))
}

fn successor(state: &ClusterState, id: TableId, name: &str) -> Option<Successor> {
    state.records.get(&key(id, name))?.parse().ok()
}

fn store(state: &mut ClusterState, key: String, successor: &Successor, written_at: Micros) {
    if let Ok(RecordWrite { key, value: Some(value), .. }) = RecordWrite::put(key, successor) {
        state.records.insert(key.clone(), Record { key, value, version: state.version + 1, written_at });
    }
}

/// Records the edges from a new table backup to its table, origins and sources. One that is known only by name has the id 0.
pub(super) fn note_backup(state: &mut ClusterState, table: &Table, at: Micros) {
    if !state.keeps_lineage() {
        return;
    }
    let named = |name: &String| {
        let dropped = || {
            state.tables.values().filter(|found| found.dropped.as_ref().is_some_and(|drop| drop.name == *name)).max_by_key(|found| found.id)
        };
        state.table_named(name).map(|found| found.id).or_else(|| dropped().map(|found| found.id)).unwrap_or(TableId(0))
    };
    let mut edges = vec![(table.id, &table.name)];
    edges.extend(table.origins.iter().map(|origin| (named(origin), origin)));
    let sources = table.lineage.sources.iter().filter(|source| !source.name.is_empty());
    edges.extend(sources.map(|source| (source.table.unwrap_or_else(|| named(&source.name)), &source.name)));
    for (id, name) in edges {
        let known = successor(state, id, name).unwrap_or_else(|| Successor { former: id, id, name: name.clone(), is_backed_up: false });
        if !known.is_backed_up {
            let written_at = state.records.get(&key(id, name)).map_or(at, |record| record.written_at);
            store(state, key(id, name), &Successor { is_backed_up: true, ..known }, written_at);
        }
    }
}

/// Records that a table of production continues under another id or name.
pub(crate) fn remember(state: &mut ClusterState, (old_id, old_name): (TableId, &str), (id, name): (TableId, &str), at: Micros) {
    if !environment::of(old_name).is_empty() || !state.keeps_undo() {
        return;
    }
    super::lineage::follow(state, old_id, id, name);
    let earlier = all(state).filter(|(_, successor)| successor.id == old_id);
    let mut moved: Vec<_> = earlier.map(|(record, old)| (record.key.clone(), old.former, old.is_backed_up, record.written_at)).collect();
    moved.push((key(old_id, old_name), old_id, successor(state, old_id, old_name).is_some_and(|old| old.is_backed_up), at));
    for (key, former, is_backed_up, written_at) in moved {
        store(state, key, &Successor { former, id, name: name.to_owned(), is_backed_up }, written_at);
    }
    if state.records_under(RECORDS).count() > MAX_RECORDS {
        let pinned = pinned(state);
        let others = all(state).filter(|(record, _)| !pinned.contains(&record.key));
        let ranks: Vec<_> = others.map(|(record, last)| (state.live_table(last.id).is_some(), record.written_at, &record.key)).collect();
        if let Some(key) = ranks.iter().min().filter(|_| ranks.len() > MAX_RECORDS).map(|&(_, _, key)| key.clone()) {
            evict(state, &key);
        }
    }
}

/// The last id and name of a table.
pub(super) fn resolve(state: &ClusterState, id: TableId, name: &str) -> (TableId, String) {
    successor(state, id, name).map_or_else(|| (id, name.to_owned()), |last| (last.id, last.name))
}

/// The keys of the renames and drops that protect the rows of a table, a snapshot or a table backup. No limit evicts them.
pub(super) fn pinned(state: &ClusterState) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    if !state.keeps_lineage() {
        return keys;
    }
    let snapshots = || state.snapshots.values().map(|snapshot| &snapshot.table);
    for table in state.tables.values().chain(snapshots()) {
        let sources = table.lineage.sources.iter().map(|source| &source.name);
        let names = table.origins.iter().chain(table.dropped.iter().map(|dropped| &dropped.name)).chain(sources);
        keys.extend(names.map(|name| DroppedOrigin::key(name)));
    }
    for table in snapshots() {
        let sources = table.lineage.sources.iter().filter_map(|source| source.table.map(|id| (id, &source.name)));
        for (id, name) in sources.chain([(table.id, &table.name)]) {
            keys.extend([key(id, name), DroppedOrigin::key(&resolve(state, id, name).1)]);
        }
    }
    for (record, last) in all(state).filter(|(_, last)| last.is_backed_up) {
        let former = record.key[RECORDS.len()..].rsplit_once('/').map_or("", |(name, _)| name);
        keys.extend([record.key.clone(), DroppedOrigin::key(former), DroppedOrigin::key(&last.name)]);
    }
    keys.extend(state.retired.values().flat_map(|definition| &definition.inputs).map(|name| DroppedOrigin::key(name)));
    keys
}

/// Forgets the record of a rename or a drop, and notes that earlier backups may have needed it.
pub(super) fn evict(state: &mut ClusterState, key: &str) {
    let Some(record) = state.records.remove(key).filter(|_| state.keeps_lineage()) else { return };
    if state.records.get(HORIZON).is_none_or(|horizon| horizon.written_at < record.written_at) {
        state.records.insert(HORIZON.to_owned(), Record { key: HORIZON.to_owned(), version: state.version + 1, ..record });
    }
}

/// Whether a table may have got declarations after `since` that its backups can no longer find.
pub(crate) fn is_forgotten(state: &ClusterState, table: &Table, since: Micros) -> bool {
    let (id, name) = resolve(state, table.id, &table.name);
    // The record of a name proves nothing: it may be that of a later table.
    let is_known = state.tables.get(&id).is_some_and(|found| match &found.dropped {
        Some(dropped) => dropped.name == name && found.origins == table.origins,
        None => found.name == name,
    });
    let is_pinned = successor(state, table.id, &table.name).is_some_and(|last| last.is_backed_up);
    !is_known && !is_pinned && state.records.get(HORIZON).is_some_and(|horizon| horizon.written_at >= since)
}

/// Gives a backup's table the names that its origins have got since. [`pass_on`] does that for the copies in the cluster.
pub(crate) fn catch_up(state: &ClusterState, table: &mut Table, since: Micros) {
    for origin in table.origins.clone() {
        let prefix = format!("{RECORDS}{origin}/");
        for record in state.records_under(&prefix).filter(|record| record.written_at >= since) {
            let name = record.parse::<Successor>().ok().map(|successor| successor.name).filter(|name| !table.origins.contains(name));
            table.origins.extend(name);
        }
    }
}

/// Adds a table's new name to the origins of its copies, including their snapshots and those that are still being made.
pub(crate) fn pass_on(state: &mut ClusterState, old: &str, new: &str) {
    let follows = |copy: &Table| copy.origins.iter().any(|origin| origin == old) && copy.origins.iter().all(|origin| origin != new);
    for mut copy in state.tables.irregular().filter(|copy| follows(copy)).cloned().collect::<Vec<_>>() {
        Arc::make_mut(&mut copy).origins.push(new.to_owned());
        state.tables.insert(copy.id, copy);
    }
    let running = state.copies.iter().filter(|(_, p)| p.is_under_way() && p.new_table().is_some_and(|copy| follows(copy)));
    for (id, mut procedure) in running.map(|(id, procedure)| (*id, procedure.clone())).collect::<Vec<_>>() {
        if let TableOperation::Clone { table, .. } | TableOperation::Restore { table, .. } = &mut Arc::make_mut(&mut procedure).what {
            Arc::make_mut(table).origins.push(new.to_owned());
        }
        state.copies.insert(id, procedure);
    }
    let snapshots = state.snapshots.iter().filter(|(_, snapshot)| follows(&snapshot.table) && state.keeps_lineage());
    for (id, mut snapshot) in snapshots.map(|(id, snapshot)| (*id, snapshot.clone())).collect::<Vec<_>>() {
        Arc::make_mut(&mut Arc::make_mut(&mut snapshot).table).origins.push(new.to_owned());
        state.snapshots.insert(id, snapshot);
    }
}

/// A new copy of `source`, with the name and the origins that this table has now.
///
/// That name comes first, because another table may have taken the old one.
pub(super) fn follow(state: &ClusterState, source: &Table, mut copy: Table) -> Table {
    let (id, name) = resolve(state, source.id, &source.name);
    let present = state.tables.get(&id).filter(|table| table.name == name && state.keeps_undo());
    let later: Vec<_> = present.iter().flat_map(|table| &table.origins).filter(|origin| !copy.origins.contains(origin)).cloned().collect();
    copy.origins.extend(later);
    copy.origins.retain(|origin| *origin != name);
    copy.origins.insert(0, name);
    copy.lineage.sources.iter_mut().for_each(|source| locate(state, source));
    copy
}

/// Updates a source in the lineage of a backup. In another cluster, its id may belong to an unrelated table.
fn locate(state: &ClusterState, source: &mut CopySource) {
    if let Some(last) = source.table.and_then(|id| successor(state, id, &source.name)) {
        (source.table, source.name) = (Some(last.id), last.name);
    }
    source.table.take_if(|id| state.tables.get(id).is_none_or(|table| environment::split(&table.name).1 != source.name));
}

/// The former and the last id of each table that was rewritten or replaced.
pub(crate) fn replacements(state: &ClusterState) -> Vec<(TableId, TableId)> {
    all(state).map(|(_, successor)| (successor.former, successor.id)).filter(|(former, id)| former != id).collect()
}
