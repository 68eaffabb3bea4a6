//! Health rules for stored data: damaged objects, unfinished changes of columns, and free disk space.

use super::facts::Facts;
use super::item::Severity::{Critical, Info, Warning};
use super::item::Subject::{Masters, Servers, Tables};
use super::item::{Attention, Subject};
use common::ids::TableId;
use common::metrics::resources::DiskSpace;
use common::schema::TableKind;
use operations::deploy::alterations::Alteration;
use protocol::environment;
use protocol::rpc::master::telemetry::DamagedTablet;
use std::collections::BTreeMap;

/// A volume is low if less than one part in this many is free, and less than [`LOW_FREE_BYTES`].
const LOW_DIVISOR: u64 = 10;
/// A large volume with this much free space is not low, whatever its share.
const LOW_FREE_BYTES: u64 = 4 << 30;
/// A low volume with less than this has no room for the next WAL segment or SSTable.
const FULL_FREE_BYTES: u64 = 64 << 20;

/// Adds the problems of stored data to `found`.
pub fn check(facts: &Facts, found: &mut Vec<Attention>) {
    damaged_tables(facts, found);
    alterations(facts, found);
    disks(facts, found);
}

fn damaged_tables(facts: &Facts, found: &mut Vec<Attention>) {
    let mut by_table: BTreeMap<TableId, Vec<&DamagedTablet>> = BTreeMap::new();
    for tablet in facts.damaged_tablets() {
        by_table.entry(tablet.table).or_default().push(tablet);
    }
    for (id, tablets) in by_table {
        let Some(table) = facts.catalog.tables.stored(id) else { continue };
        let (name, first) = (&table.name, tablets[0].first.describe(tablets[0].tablet));
        if let Some(dropped) = &table.dropped {
            let message = format!("The dropped table {} is damaged: {first}.", dropped.name);
            let advice = format!("If it is not needed, delete it with `stele admin dropped purge {} --id {id}`.", dropped.name);
            found.push(Attention::new(Info, Tables, "damaged_dropped_table", &message, &advice));
            continue;
        }
        if environment::of(name).starts_with(environment::UNDO) {
            let message = format!("The replaced table {name} is damaged: {first}.");
            let advice = format!("Do not roll back to it. Delete it with `stele derived env drop {}`.", environment::of(name));
            found.push(Attention::new(Info, Tables, "damaged_replaced_table", &message, &advice));
            continue;
        }
        let message = match tablets.iter().map(|tablet| tablet.objects).sum::<u64>() {
            1 => format!("{name} is damaged: {first}."),
            count => format!("{name} is damaged in {count} places. For example, {first}."),
        };
        let remedy = match table.kind {
            TableKind::Derived => format!("recompute the table with `stele derived verify {name} --repair`"),
            TableKind::System => "restore the cluster with `stele master restore --from`".to_owned(),
            TableKind::Raw => "restore the table with `stele admin restore`".to_owned(),
        };
        let advice =
            format!("Put the object back from a copy of the store, or {remedy}. Check all objects with `stele admin scrub {name}`.");
        found.push(Attention::new(Critical, Tables, "damaged_table", &message, &advice).about(name));
    }
}

fn alterations(facts: &Facts, found: &mut Vec<Attention>) {
    for work in Alteration::unfinished(&facts.catalog) {
        let Some(table) = facts.catalog.table_by_id(work.table) else { continue };
        let message = format!("The change of column {} has not reached all rows of {}.", work.columns(), table.name);
        let (severity, advice) = match &work.error {
            None => (Info, "Wait. Until it ends, rows may lack the default or violate the constraint.".to_owned()),
            Some(error) => (Warning, format!("It is tried again every minute. Drop the column, or fix the cause: {error}")),
        };
        found.push(Attention::new(severity, Tables, "unfinished_alteration", &message, &advice).about(&table.name));
    }
}

fn disks(facts: &Facts, found: &mut Vec<Attention>) {
    let mut store = None;
    for server in facts.servers.iter().flatten().filter(|server| server.live) {
        let Some(resources) = server.stats.as_ref().and_then(|stats| stats.resources) else { continue };
        let volume = format!("The volume of tablet server {} at {}", server.id, server.address);
        found.extend(low_disk(Servers, &volume, resources.data_disk).map(|item| item.on_server(server.id)));
        // A store on the same volume is the same problem.
        let is_same = resources.store_disk.map(|disk| disk.total_bytes) == resources.data_disk.map(|disk| disk.total_bytes);
        store = store.or(resources.store_disk.filter(|_| !is_same));
    }
    found.extend(low_disk(Servers, "The volume of the object store", store));
    for master in facts.masters.iter().flatten() {
        let volume = format!("The volume of master {} at {}", master.node, master.address);
        found.extend(low_disk(Masters, &volume, master.resources.and_then(|resources| resources.data_disk)));
    }
}

fn low_disk(subject: Subject, volume: &str, disk: Option<DiskSpace>) -> Option<Attention> {
    let disk = disk.filter(|disk| disk.free_bytes < LOW_FREE_BYTES.min(disk.total_bytes / LOW_DIVISOR))?;
    let message = format!("{volume} has {} of {} MiB free.", disk.free_bytes >> 20, disk.total_bytes >> 20);
    let advice = "Enlarge the volume, or drop tables and snapshots. Writes fail on a full volume.";
    Some(Attention::new(if disk.free_bytes < FULL_FREE_BYTES { Critical } else { Warning }, subject, "low_disk", &message, advice))
}
