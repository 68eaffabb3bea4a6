//! Audit log: compares the states before and after a command, and queues a record for `system.changes`.
//!
//! The record has the author and the reason. It is committed in the same Raft entry as the change.
//!
//! `operations` describes administrative commands. They are recorded only if their entry is marked as audited, so that all releases
//! compute the same state from an unmarked entry.

mod operations;

use crate::state::{ClusterState, Definition, differences};
use common::ids::TableId;
use common::schema::TableSpec;
use common::time::Micros;
use common::version::RangeSet;
use imbl::OrdMap;
use protocol::catalog::{Author, ChangeRecord};
use protocol::environment::{self, UNDO};
use protocol::rpc::master::{Command, RunCommand};
use std::collections::BTreeSet;

/// Records queued for `system.changes`. Beyond this the oldest are dropped, so that an unwritable table blocks no change.
const MAX_QUEUED_CHANGES: usize = 10_000;
/// The bytes of text in the queue beyond which an audited entry drops the oldest records. Gateways receive the queue in the catalog.
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// The characters of a record's `detail` that are kept.
const MAX_DETAIL_CHARS: usize = 1000;

/// What a command has changed, by the names that are shown.
struct Changed {
    kind: String,
    /// With their environments' marks.
    tables: BTreeSet<String>,
    windows: RangeSet,
    detail: Option<String>,
}

impl Changed {
    fn of(kind: &str, tables: impl IntoIterator<Item = String>) -> Self {
        Self { kind: kind.to_owned(), tables: tables.into_iter().collect(), windows: RangeSet::empty(), detail: None }
    }
}

/// Notes what a command has changed between two states, if it is of the kind that people ask after. One that changes nothing
/// (it came twice) is not noted.
pub(crate) fn note(before: &ClusterState, after: &mut ClusterState, command: &Command, author: &Author, audited: bool, at: Micros) {
    let of_records = records_written(before, after, command);
    let command = command.plain();
    let found = match changed(before, after, command).filter(|c| !c.tables.is_empty()) {
        Some(found) if audited => Some(Changed { detail: operations::detail(before, command), ..found }),
        None if audited => administered(before, after, command),
        found => found,
    };
    let Some(found) = found.or(of_records) else { return };
    let record = ChangeRecord {
        change: before.version + 1,
        at,
        kind: found.kind,
        environment: environment_of(command, &found.tables),
        tables: found.tables.iter().map(|name| environment::split(name).1).collect::<BTreeSet<_>>().into_iter().collect(),
        windows: found.windows,
        author: author.clone(),
        detail: found.detail.map(|detail| detail.chars().take(MAX_DETAIL_CHARS).collect()),
    };
    after.changes.push_back(record);
    while after.changes.len() > MAX_QUEUED_CHANGES {
        after.changes.pop_front();
    }
    if audited {
        trim_bytes(after);
    }
}

/// The note of a command that has changed replicated records.
fn records_written(before: &ClusterState, after: &ClusterState, command: &Command) -> Option<Changed> {
    let Command::WriteRecords { note: Some(note), .. } = command else { return None };
    (before.records != after.records).then(|| Changed { detail: Some(note.detail.clone()), ..Changed::of(&note.kind, []) })
}

/// Drops the oldest records until the queue fits [`MAX_QUEUED_BYTES`]. The newest one always stays.
fn trim_bytes(state: &mut ClusterState) {
    let mut bytes: usize = state.changes.iter().map(text_bytes).sum();
    while bytes > MAX_QUEUED_BYTES && state.changes.len() > 1 {
        bytes -= state.changes.pop_front().as_ref().map_or(0, text_bytes);
    }
}

fn text_bytes(record: &ChangeRecord) -> usize {
    let Author { who, why, commit } = &record.author;
    [who, why, commit].into_iter().chain(&record.tables).chain(&record.detail).map(String::len).sum()
}

/// The record of an administrative command, unless the command was a repetition that changed nothing.
fn administered(before: &ClusterState, after: &ClusterState, command: &Command) -> Option<Changed> {
    let has_effect = matches!(command, Command::RemoveMaster { .. }) || before != after;
    let action = operations::action(before, command).filter(|_| has_effect)?;
    Some(Changed { detail: Some(action.detail), ..Changed::of(action.kind, action.tables) })
}

fn changed(before: &ClusterState, after: &ClusterState, command: &Command) -> Option<Changed> {
    let differing = || differing(&before.definitions, &after.definitions);
    Some(match command {
        Command::ApplyDefinitions { sources, .. } => {
            let is_same = |spec: &TableSpec| before.table_named(&spec.name).is_some_and(|t| t.spec == *spec);
            let declared = sources.iter().filter(|spec| !is_same(spec)).map(|spec| spec.name.clone());
            Changed::of("apply", differing().chain(declared).chain(seeds(before, after)))
        }
        Command::ChangeTable { spec } => {
            let differs = before.table_named(&spec.name) != after.table_named(&spec.name);
            Changed::of("apply", differs.then(|| spec.name.clone()))
        }
        Command::Promote { environment, .. } => {
            let kind = if environment.starts_with(UNDO) { "rollback" } else { "promote" };
            Changed::of(kind, differing().chain(seeds(before, after)).filter(|name| environment::of(name).is_empty()))
        }
        Command::DropEnvironment { .. } => {
            Changed::of("drop", differing().chain(self::differing(&before.retired, &after.retired)).chain(seeds(before, after)))
        }
        Command::DropTable { name } => Changed::of("drop", [name.clone()]),
        Command::PauseDerived { name, paused } => {
            let moved = before.definitions != after.definitions;
            Changed::of(if *paused { "pause" } else { "resume" }, moved.then(|| name.clone()))
        }
        Command::MarkDirty { name, windows } => {
            let moved = before.derived != after.derived;
            Changed { windows: windows.clone(), ..Changed::of("backfill", moved.then(|| name.clone())) }
        }
        Command::OrderRuns { name, order } => {
            let (kind, windows) = match order {
                RunCommand::Backfill { windows, .. } => ("backfill", windows.clone()),
                RunCommand::Invalidate { windows } => ("invalidate", windows.clone()),
                RunCommand::Cancel { .. } => ("cancel", RangeSet::empty()),
                RunCommand::Release => ("release", RangeSet::empty()),
                // Nobody has asked for it.
                RunCommand::GiveUp { .. } => return None,
            };
            let moved = before.derived != after.derived || before.definitions != after.definitions;
            Changed { windows, ..Changed::of(kind, moved.then(|| name.clone())) }
        }
        _ => return None,
    })
}

fn differing<'a>(before: &'a OrdMap<String, Definition>, after: &'a OrdMap<String, Definition>) -> impl Iterator<Item = String> + 'a {
    differences(before, after).map(|(name, _)| name.clone())
}

/// Seeds that have left an environment or come into one.
fn seeds<'a>(before: &'a ClusterState, after: &'a ClusterState) -> impl Iterator<Item = String> + 'a {
    let table = move |id: &TableId| after.tables.get(id).or_else(|| before.tables.get(id));
    differences(&before.seeds, &after.seeds).filter_map(move |(id, _)| table(id).map(|t| t.name.clone()))
}

/// What is built beside production to take its place, and what makes way for it, belongs to production.
fn environment_of(command: &Command, tables: &BTreeSet<String>) -> String {
    match command {
        Command::Promote { environment, .. } | Command::DropEnvironment { environment } => environment.clone(),
        _ => tables.iter().map(|name| environment::of(name)).find(|e| environment::is_user_defined(e)).unwrap_or_default().to_owned(),
    }
}
