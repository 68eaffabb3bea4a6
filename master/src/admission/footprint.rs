//! Limits on the total size of the state.
//!
//! The catalog travels in one RPC message, and the whole state is stored as one record. Sizes are bytes of JSON.

use crate::entry::{Entry, Operation};
use crate::json;
use crate::state::{self, ClusterState, TableSnapshot, WHY_SCHEDULE};
use common::envelope::AsJson;
use common::ids::TableId;
use common::limits::{MAX_RECORD_BYTES, MAX_RPC_MESSAGE_BYTES};
use common::time::Micros;
use common::{Error, Result};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use protocol::rpc::master::{Command, TableAdminCommand};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Tables, tablets and definitions. The rest of an RPC message is headroom for automatic splits and run records.
const MAX_CATALOG_BYTES: usize = 96 << 20;
/// Table snapshots, with those that schedules will keep, and procedures on tables. Each holds a copy of its table's schema.
const MAX_SNAPSHOT_BYTES: usize = 256 << 20;
/// The replicated records of one namespace. Each namespace has its own limit, so that a full one does not block the others.
const MAX_NAMESPACE_BYTES: usize = 16 << 20;

const _: () = assert!(MAX_CATALOG_BYTES < MAX_RPC_MESSAGE_BYTES);
const _: () = assert!(MAX_RPC_MESSAGE_BYTES + MAX_SNAPSHOT_BYTES < MAX_RECORD_BYTES);

/// Whether a command can add to the measured parts of the state. Commands that only remove are always admitted.
pub(super) fn can_grow(command: &Command) -> bool {
    if matches!(command.without_author(), Command::WriteRecords { .. }) {
        return true;
    }
    match command.plain() {
        Command::ApplyDefinitions { sources, put, .. } => !sources.is_empty() || !put.is_empty(),
        Command::TableAdmin { action } => !matches!(action, TableAdminCommand::DeleteBackup(_) | TableAdminCommand::Undo(_)),
        Command::CreateTable { .. }
        | Command::ChangeTable { .. }
        | Command::CreateSeed { .. }
        | Command::CloneTable { .. }
        | Command::RestoreTable { .. }
        | Command::TakeSnapshot { .. }
        | Command::ScheduleSnapshots { .. } => true,
        _ => false,
    }
}

/// The size of a state. It is updated in time proportional to the difference between two states.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    state: ClusterState,
    catalog: usize,
    /// Without the snapshots of schedules.
    snapshots: usize,
    /// What the schedules take once each keeps all its snapshots.
    scheduled: usize,
    /// Replicated records by namespace. They count in `catalog` too.
    namespaces: BTreeMap<String, usize>,
}

impl Footprint {
    /// Refuses a command that grows `state` beyond a limit.
    pub(super) fn check(&mut self, state: &ClusterState, command: &Command, at: Micros) -> Result<()> {
        *self = self.updated(state.clone());
        let mut next = state.clone();
        let entry = Entry { at, what: Operation::Command(AsJson(command.clone())) };
        if state::apply(&mut next, &entry).is_err() {
            // The state machine reports the error, from a state that is certain to be current.
            return Ok(());
        }
        self.check_growth(&self.updated(next))
    }

    fn check_growth(&self, next: &Self) -> Result<()> {
        if next.catalog > self.catalog.max(MAX_CATALOG_BYTES) {
            return Err(Error::refused(format!(
                "the catalog would take {} bytes; at most {MAX_CATALOG_BYTES} are allowed: drop definitions or environments, or purge tables",
                next.catalog
            )));
        }
        for (namespace, bytes) in &next.namespaces {
            if *bytes > self.namespaces.get(namespace).copied().unwrap_or(0).max(MAX_NAMESPACE_BYTES) {
                return Err(Error::refused(format!(
                    "the cluster's '{namespace}' records would take {bytes} bytes; at most {MAX_NAMESPACE_BYTES} are allowed: remove some first"
                )));
            }
        }
        let snapshots = next.snapshots + next.scheduled;
        if snapshots > (self.snapshots + self.scheduled).max(MAX_SNAPSHOT_BYTES) {
            return Err(Error::refused(format!(
                "the metadata of table snapshots would take {snapshots} bytes; at most {MAX_SNAPSHOT_BYTES} are allowed: drop snapshots, \
                 or let schedules keep fewer"
            )));
        }
        Ok(())
    }

    fn updated(&self, state: ClusterState) -> Self {
        let (old, new) = (&self.state, &state);
        let mut catalog = resized(self.catalog, &old.tables, &new.tables, json::size);
        catalog = resized(catalog, &old.tablets, &new.tablets, json::size);
        catalog = resized(catalog, &old.definitions, &new.definitions, json::size);
        catalog = resized(catalog, &old.retired, &new.retired, json::size);
        catalog = resized(catalog, &old.records, &new.records, json::size);
        let mut namespaces = self.namespaces.clone();
        for (key, record) in state::differences(&old.records, &new.records) {
            let bytes = namespaces.entry(key.split('/').next().unwrap_or_default().to_owned()).or_default();
            *bytes = (*bytes + record.map_or(0, json::size)).saturating_sub(old.records.get(key).map_or(0, json::size));
        }
        let unscheduled = |snapshot: &Arc<TableSnapshot>| if snapshot.why == WHY_SCHEDULE { 0 } else { json::size(snapshot) };
        let mut snapshots = resized(self.snapshots, &old.snapshots, &new.snapshots, unscheduled);
        snapshots = resized(snapshots, &old.copies, &new.copies, json::size);
        Self { catalog, snapshots, scheduled: scheduled_bytes(new), namespaces, state }
    }
}

/// `total`, which includes the values of `old`, with those of `new` instead.
fn resized<K: Ord, V: PartialEq>(total: usize, old: &OrdMap<K, V>, new: &OrdMap<K, V>, size: impl Fn(&V) -> usize) -> usize {
    old.diff(new).fold(total, |total, item| match item {
        DiffItem::Add(_, value) => total + size(value),
        DiffItem::Remove(_, value) => total.saturating_sub(size(value)),
        DiffItem::Update { old, new } => (total + size(new.1)).saturating_sub(size(old.1)),
    })
}

/// A snapshot holds its table's schema and the key range of each tablet.
fn scheduled_bytes(state: &ClusterState) -> usize {
    /// A part of a snapshot without its key range.
    const PART_BYTES: usize = 64;
    if state.schedules.is_empty() {
        return 0;
    }
    let mut each: BTreeMap<TableId, usize> = state.schedules.keys().map(|id| (*id, json::size(&state.tables.get(id)))).collect();
    for tablet in state.tablets.values() {
        each.entry(tablet.table).and_modify(|bytes| *bytes += PART_BYTES + json::size(&tablet.range));
    }
    state.schedules.values().zip(each.values()).map(|(schedule, bytes)| bytes.saturating_mul(schedule.keep as usize)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;
    use common::schema::TableSpec;

    fn create(name: &str) -> Command {
        Command::CreateTable { spec: TableSpec { description: Some("x".repeat(1000)), ..TableSpec::named(name) } }
    }

    fn run(state: &mut ClusterState, command: Command) {
        state::apply(state, &Entry { at: Micros(1), what: Operation::Command(AsJson(command)) }).unwrap();
    }

    #[test]
    fn updates_give_the_size_of_a_full_count() {
        let (mut state, mut footprint) = (ClusterState::default(), Footprint::default());
        let change = Command::ChangeTable { spec: TableSpec::named("raw.b") };
        for command in [create("raw.a"), create("raw.b"), change, Command::DropTable { name: "raw.a".into() }] {
            run(&mut state, command);
            footprint = footprint.updated(state.clone());
            assert_eq!(footprint.catalog, Footprint::default().updated(state.clone()).catalog);
        }
    }

    #[test]
    fn a_full_catalog_refuses_only_growth() {
        let mut state = ClusterState::default();
        run(&mut state, create("raw.a"));
        let mut footprint = Footprint { catalog: MAX_CATALOG_BYTES, ..Footprint::default() };
        let e = footprint.check(&state, &create("raw.b"), Micros(2)).unwrap_err();
        assert!(e.kind == ErrorKind::FailedPrecondition && e.message.contains("the catalog would take"), "{e}");
        footprint.check(&state, &create("raw.a"), Micros(2)).unwrap();
        footprint.check(&state, &Command::ChangeTable { spec: TableSpec::named("raw.a") }, Micros(2)).unwrap();
    }
}
