//! Privacy tags and subjects of dropped tables. A copy follows the declarations of its origin, so it takes the tags over when the
//! origin is dropped. A record keeps both for the copies that are restored later, from an older snapshot or backup.

use super::renames;
use crate::state::ClusterState;
use common::schema::{SubjectSpec, Table, TableKind};
use common::time::Micros;
use common::value::ValueType;
use protocol::catalog::{Record, RecordWrite};
use protocol::environment;
use protocol::environment::undo::DroppedOrigin;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of records that are not [pinned](renames::pinned). The oldest are forgotten first.
const MAX_REMEMBERED: usize = 1_000;
/// The size of their records together.
const MAX_REMEMBERED_BYTES: usize = 4 << 20;

type Tags = BTreeMap<String, BTreeSet<String>>;

/// Adds the tags of a dropped table to the same columns of its copies, and remembers its declarations.
pub(crate) fn pass_on(state: &mut ClusterState, origin: &Table, at: Micros) {
    let notes = origin.spec.notes.iter().filter(|(_, note)| !note.tags.is_empty());
    let mut tags = origin.former_tags();
    notes.for_each(|(column, note)| tags.entry(column.clone()).or_default().extend(note.tags.iter().cloned()));
    let copies = state.tables.irregular().filter(|table| !tags.is_empty() && table.origins.contains(&origin.name));
    for copy in copies.cloned().collect::<Vec<_>>() {
        state.tables.insert(copy.id, Arc::new(tagged(Table::clone(&copy), &tags)));
    }
    let subject = declared_subject(origin).filter(|_| origin.kind == TableKind::Raw);
    if (subject.is_some() || !tags.is_empty()) && environment::of(&origin.name).is_empty() && state.keeps_undo() {
        let mut all = remembered(state, &origin.name);
        tags.into_iter().for_each(|(column, more)| all.tags.entry(column).or_default().extend(more));
        if subject.is_some() {
            (all.subject, all.former_columns) = (subject, origin.former_columns.clone());
        }
        store(state, &origin.name, &all, at);
    }
}

/// A new copy of `source`, with its present origins and the tags that the dropped ones had.
pub(super) fn take_over(state: &ClusterState, source: &Table, copy: Table) -> Table {
    let (copy, (id, name)) = (renames::follow(state, source, copy), renames::resolve(state, source.id, &source.name));
    // Another table may have taken the name. An origin is older than its copies.
    let is_other = |found: &Arc<Table>| state.keeps_lineage() && if found.name == name { found.id != id } else { found.id > source.id };
    let dropped = copy.origins.iter().filter(|origin| state.table_named(origin).is_none_or(is_other));
    let all: Vec<_> = dropped.map(|origin| remembered(state, origin).tags).collect();
    all.iter().fold(copy, tagged)
}

/// The subject of a table, and the type of its column.
pub(super) fn declared_subject(table: &Table) -> Option<(Box<SubjectSpec>, ValueType)> {
    let subject = table.spec.subject.clone()?;
    let ty = table.spec.type_of(&subject.column)?;
    Some((subject, ty))
}

/// Forgets the subject of a name, because a table of that name has a newer declaration.
pub(super) fn forget_subject(state: &mut ClusterState, name: &str) {
    let mut all = remembered(state, name);
    let dropped_at = state.records.get(&DroppedOrigin::key(name)).map(|record| record.written_at);
    if let Some(at) = all.subject.take().and(dropped_at) {
        store(state, name, &all, at);
    }
}

pub(super) fn remembered(state: &ClusterState, name: &str) -> DroppedOrigin {
    state.records.get(&DroppedOrigin::key(name)).and_then(|record| record.parse().ok()).unwrap_or_default()
}

pub(crate) fn tagged(mut table: Table, tags: &Tags) -> Table {
    let mut tags = tags.clone();
    table.follow_renames(&mut tags);
    for (column, tag) in tags.iter().flat_map(|(column, tags)| tags.iter().map(move |tag| (column, tag))) {
        if table.spec.type_of(column).is_some() {
            let own = &mut table.spec.notes.entry(column.clone()).or_default().tags;
            if !own.contains(tag) {
                own.push(tag.clone());
            }
        }
    }
    table
}

fn store(state: &mut ClusterState, name: &str, declarations: &DroppedOrigin, at: Micros) {
    let Ok(RecordWrite { key, value: Some(value), .. }) = RecordWrite::put(DroppedOrigin::key(name), declarations) else { return };
    state.records.insert(key.clone(), Record { key, value, version: state.version + 1, written_at: at });
    let prefix = DroppedOrigin::key("");
    let all = state.records.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
    let pinned = renames::pinned(state);
    let all = all.filter(|(key, _)| !pinned.contains(*key));
    let mut newest_first: Vec<_> = all.map(|(key, record)| (Reverse(record.version), key.clone(), record.value.0.len())).collect();
    newest_first.sort();
    let mut bytes = 0;
    for (newer, (_, key, size)) in newest_first.into_iter().enumerate() {
        bytes += size;
        if newer >= MAX_REMEMBERED || bytes > MAX_REMEMBERED_BYTES {
            renames::evict(state, &key);
        }
    }
}
