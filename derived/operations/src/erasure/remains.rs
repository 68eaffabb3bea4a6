//! The remains of an erasure: the places that may still hold data of its subjects, and until when.
//!
//! The list errs on the side of naming too much. A place is listed if it can hold such data, whether or not it does.

use super::propagation::closed_windows;
use super::receipt::Remainder;
use super::scope::{DerivedTable, Scope, declares_subject};
use cluster_client::Cluster;
use common::ids::ServerId;
use common::row::{ReadSpec, Row};
use common::schema::{GcRule, Table, TableKind};
use common::time::Micros;
use common::{Error, Result};
use derived::artifact::{Input, Strategy};
use derived::definition::OnChange;
use futures::TryStreamExt;
use protocol::catalog::backups::Backups;
use protocol::catalog::erasure::LEDGER;
use protocol::catalog::{CHANGES_TABLE, Catalog, RUNS_TABLE};
use protocol::environment;
use protocol::rpc::master::{Command, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Entries of one kind. One more entry counts the rest.
const MAX_PER_KIND: usize = 200;
/// The heat map keeps 7 days in columns of an hour.
const HEAT_MAP_RETENTION: Duration = Duration::from_secs((7 * 24 + 2) * 3_600);
const NEXT_ERASURE: &str = "the next erasure";

/// What the purge could not reach.
pub(super) struct Leftovers {
    pub files: Vec<String>,
    pub missed_servers: Vec<ServerId>,
    /// Whether the bucket keeps the versions of deleted objects.
    pub is_versioned: bool,
    /// Derived tables whose runs have computed rows of the subjects again.
    pub recomputed: Vec<String>,
    /// The ids of the tables that had several tablets when they were purged.
    pub split_tables: Vec<u64>,
}

fn entry(kind: &str, name: impl ToString, detail: impl Into<String>, until: impl ToString) -> Remainder {
    Remainder { kind: kind.into(), name: name.to_string(), detail: detail.into(), until: until.to_string() }
}

pub(super) async fn list(cluster: &Arc<Cluster>, scope: &Scope, leftovers: &Leftovers) -> Result<Vec<Remainder>> {
    let (catalog, now, tables) = (cluster.catalog(), cluster.clock().now(), scope.tables());
    let (changes, mut undeclared) = (relevant_changes(cluster).await?, undeclared(&catalog, scope));
    undeclared.extend(super::copies::list(&catalog, scope)?);
    let is_affected = |name: &str| tables.iter().any(|table| table.name == name);
    // Nothing is known of a dropped table, even if another one has its name now.
    let was_dropped = |name: &str| catalog.table(name).is_none() || changes.iter().any(|c| c.kind == "drop" && c.table == name);
    // Any derived table may have read an affected one when it was copied.
    let is_derived = |name: &str| catalog.table(name).is_some_and(|table| table.kind == TableKind::Derived);
    let has_copies =
        |name: &str| is_affected(name) || is_derived(name) || undeclared.iter().any(|entry| entry.name == name) || was_dropped(name);
    let backups = changes.iter().filter(|change| change.kind == "backup" && has_copies(&change.table));
    let mut all: Vec<_> = backups.map(|backup| entry("backup", &backup.table, &backup.detail, "the backup is deleted")).collect();
    all.extend(cluster_backups(&catalog));
    all.extend(snapshots(cluster, &has_copies).await?);
    all.extend(scope.derived.iter().filter_map(|derived| not_recomputed(derived, &scope.kinds, &catalog, now, &is_affected)));
    all.extend(scope.derived.iter().filter_map(|derived| computed_again(derived, &catalog, leftovers)));
    all.extend(super::former_readers::list(&catalog, scope, now));
    let letters = |name| entry("dead_letters", name, "payloads from before their table had a subject", "they are deleted");
    all.extend(super::dead_letters::unlabelled(cluster, scope, &has_copies).await?.into_iter().map(letters));
    if changes.iter().any(|change| change.has_split_key() && has_copies(&change.table)) {
        let until = catalog.table(CHANGES_TABLE).and_then(|table| table.max_age()).map(|kept| now.after(kept).to_rfc3339());
        all.push(entry("changes", CHANGES_TABLE, "logged split keys", until.unwrap_or_default()));
    }
    all.extend(scope.protected.iter().map(|name| entry("environment", name, "all rows: it has a protected table", "it is dropped")));
    all.extend(undeclared);
    all.extend(super::copies::unproved(&catalog, scope));
    all.extend(super::exports::undelivered(cluster, scope));
    all.extend(super::exports::topics(&catalog, scope));
    all.extend(tables.iter().flat_map(|table| in_storage(table, &catalog, leftovers)));
    all.extend(leftovers.files.iter().map(|path| entry("file", path, "it could not be deleted", "an erasure after its server restarts")));
    let server = |id| {
        entry("server", id, "its WAL, WAL replicas and disk cache: it was not running", "its volume is deleted, or an erasure reaches it")
    };
    all.extend(leftovers.missed_servers.iter().map(server));
    all.push(entry(
        "master",
        "Raft log, snapshots and checkpoints",
        "split points, and values quoted by errors, also earlier ones",
        "the masters' volumes are replaced, and later checkpoints have displaced these",
    ));
    all.push(entry("telemetry", "heat map", "sampled row keys", now.after(HEAT_MAP_RETENTION)));
    let run_retention = catalog.table(RUNS_TABLE).and_then(|runs| runs.max_age()).filter(|_| !scope.derived.is_empty());
    all.extend(run_retention.map(|kept| entry("run_errors", RUNS_TABLE, "values quoted by the errors of failed runs", now.after(kept))));
    if leftovers.is_versioned {
        let detail = "the bucket has versioning, so it keeps all purged SSTables and WAL objects";
        all.push(entry("bucket_versions", "object store", detail, "their noncurrent versions are deleted or expire"));
    }
    all.push(entry(
        "external",
        "outside Stele",
        "soft-deleted objects (7 days by default on GCS), multipart uploads that a crash has left open, bucket replicas, \
         removed exports, results that open cursors have fetched, and errors in process logs",
        "their own retention ends",
    ));
    Ok(capped(all))
}

fn capped(mut all: Vec<Remainder>) -> Vec<Remainder> {
    let mut counts = BTreeMap::<String, usize>::new();
    all.retain(|entry| *counts.entry(entry.kind.clone()).and_modify(|count| *count += 1).or_insert(1) <= MAX_PER_KIND);
    let over = counts.into_iter().filter(|(_, count)| *count > MAX_PER_KIND);
    all.extend(over.map(|(kind, count)| entry(&kind, format!("{} more", count - MAX_PER_KIND), "not listed", "they are removed")));
    all
}

/// An entry of `system.changes`, for one of its tables.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    kind: String,
    table: String,
    detail: String,
}

impl Change {
    /// Whether the detail quotes the key of a split or a cancelled split. New entries never do.
    fn has_split_key(&self) -> bool {
        (self.kind == "split" || self.kind == "cancel") && self.detail.contains(" at '")
    }
}

/// The backups, drops and split keys. Only `system.changes` knows of backups, and Stele does not learn when one is deleted.
async fn relevant_changes(cluster: &Arc<Cluster>) -> Result<BTreeSet<Change>> {
    let mut found = BTreeSet::new();
    let mut add = |kind: String, tables: Vec<String>, detail: String| {
        let changes = tables.into_iter().map(|table| Change { kind: kind.clone(), table, detail: detail.clone() });
        found.extend(changes.filter(|change| change.kind == "backup" || change.kind == "drop" || change.has_split_key()));
    };
    // The queue is read first, because records move from it to the table.
    for queued in cluster.catalog().change_records.iter().cloned() {
        add(queued.kind, queued.tables, queued.detail.unwrap_or_default());
    }
    let changes = cluster.table(CHANGES_TABLE)?;
    let mut batches = cluster.read(&changes, ReadSpec::default(), None);
    while let Some(rows) = batches.try_next().await? {
        for row in &rows {
            let [kind, tables, detail] = ["kind", "tables", "detail"].map(|column| text(&changes, row, column));
            add(kind, serde_json::from_str(&tables).unwrap_or_default(), detail);
        }
    }
    Ok(found)
}

fn text(table: &Table, row: &Row, column: &str) -> String {
    let cell = table.column(column).and_then(|column| row.cells.iter().find(|cell| cell.qualifier == column.stored()));
    cell.map(|cell| String::from_utf8_lossy(&cell.value).into_owned()).unwrap_or_default()
}

/// For each repository: its backups, and its ledger if that lacks an erasure.
fn cluster_backups(catalog: &Catalog) -> Vec<Remainder> {
    let (backups, mut found) = (Backups::of(catalog), Vec::new());
    let newest_entry = catalog.records_under(LEDGER).map(|record| record.version).max().unwrap_or(0);
    for repository in &backups.repositories {
        let (location, all) = (&repository.location, Vec::from_iter(backups.at(&repository.location)));
        if let Some((first, last)) = all.first().zip(all.last()) {
            let expiry = all.iter().map(|backup| backup.expires_at).collect::<Option<Vec<_>>>().and_then(|times| times.into_iter().max());
            let until = expiry.map_or_else(|| "these backups are deleted".to_owned(), Micros::to_rfc3339);
            let detail =
                format!("the files of {} backups, {} to {}; a restore deletes the rows before it serves", all.len(), first.id, last.id);
            found.push(entry("cluster_backup", location, detail, until));
        }
        if repository.ledger_version < newest_entry {
            let why = repository.ledger_error.as_deref().unwrap_or("it has not been copied yet");
            let detail = format!("its ledger lacks an erasure, so a restore would bring the subjects back: {why}");
            found.push(entry("backup_ledger", location, detail, "the masters reach it again"));
        }
    }
    let origin = backups.restored.iter().filter(|origin| backups.repositories.iter().all(|known| known.location != origin.location));
    let detail = "the backups that this cluster was restored from, whose ledger lacks the erasures since";
    found.extend(
        origin.map(|origin| entry("backup_ledger", &origin.location, detail, "`stele admin resume --take-over`, or it is deleted")),
    );
    found
}

async fn snapshots(cluster: &Cluster, is_affected: &(impl Fn(&str) -> bool + Sync)) -> Result<Vec<Remainder>> {
    let Reply::Snapshots { snapshots, .. } = cluster.submit(Command::ListSnapshots).await? else {
        return Err(Error::internal("unexpected reply to a request for snapshots"));
    };
    let entries = snapshots.into_iter().filter(|snapshot| is_affected(&snapshot.table)).map(|snapshot| {
        let until = snapshot.expires_at.map_or_else(|| "the snapshot is dropped".to_owned(), |at| at.to_rfc3339());
        entry("snapshot", format!("{}@{}", snapshot.table, snapshot.name), format!("all rows as of {}", snapshot.begun_at), until)
    });
    Ok(entries.collect())
}

/// The part of a derived table that does not follow deletes in its inputs.
fn not_recomputed(
    derived: &DerivedTable,
    kinds: &BTreeSet<String>,
    catalog: &Catalog,
    now: Micros,
    is_affected: &impl Fn(&str) -> bool,
) -> Option<Remainder> {
    let DerivedTable { table, artifact, .. } = derived;
    let closed = closed_windows(artifact, catalog, now).intersect(&catalog.published(table.id)?.windows);
    let any_input = |test: &dyn Fn(&Input) -> bool| artifact.inputs.iter().any(|input| is_affected(&input.name) && test(input));
    let follows_expiry = catalog.published(table.id)?.times().is_some_and(|times| times.aged_at.is_some());
    let expires = |input: &Input| !follows_expiry && catalog.table(&input.name).is_some_and(|table| table.max_age().is_some());
    let (part, newest) = match () {
        () if matches!(artifact.strategy, Strategy::Scd2(_)) => ("earlier versions".to_owned(), now),
        () if artifact.driver.is_some() => ("appended rows".to_owned(), now),
        () if any_input(&|input| input.on_change == OnChange::Ignore) => ("rows from inputs with on_change: ignore".to_owned(), now),
        () if any_input(&|input| expires(input) && (artifact.window.is_none() || input.time.is_none())) => {
            ("results of expired rows".to_owned(), now)
        }
        () => closed.ranges().last().map(|(_, end)| (format!("windows before {end}"), *end))?,
    };
    let holds = match table.spec.subject.as_ref().filter(|subject| kinds.contains(&subject.kind)) {
        Some(subject) => format!("rows were deleted by {}, but other rows may have values derived from the subjects", subject.column),
        None => "they have no subject column of this kind, and may have the subjects' values or aggregates of them".to_owned(),
    };
    let keep = artifact.window.as_ref().and_then(|window| window.keep);
    let until = keep.map_or_else(|| "the table is rebuilt or dropped".to_owned(), |keep| newest.after(keep).to_rfc3339());
    Some(entry("derived_rows", &table.name, format!("{part} are not recomputed, in this table and downstream: {holds}"), until))
}

/// A table with a declared subject whose inputs may keep the subjects, because the values are not from their subject columns.
fn computed_again(derived: &DerivedTable, catalog: &Catalog, leftovers: &Leftovers) -> Option<Remainder> {
    let DerivedTable { table, artifact, .. } = derived;
    let subject = table.spec.subject.as_ref()?;
    let is_erased = |input: &str, column: &str| {
        let declared = catalog.resolve(environment::of(&table.name), input).and_then(|input| input.spec.subject.as_ref());
        declared.is_some_and(|declared| declared.column == column && declared.kind == subject.kind)
    };
    let origins = artifact.columns.iter().filter(|column| column.name == subject.column).flat_map(|column| &column.from);
    let kept: Vec<_> = origins.filter(|origin| !is_erased(&origin.table, &origin.column)).map(ToString::to_string).collect();
    let detail = match () {
        () if leftovers.recomputed.contains(&table.name) => "runs have computed rows of the subjects again".to_owned(),
        () if !kept.is_empty() && declares_subject(artifact) => {
            format!("runs can compute the subjects' rows again from {}", kept.join(", "))
        }
        () => return None,
    };
    Some(entry("derived_rows", &table.name, detail, "an erasure after the inputs have lost these values"))
}

/// Raw tables without a subject that are opt-out tables, copies of an affected table, or have a column named like a subject column.
fn undeclared(catalog: &Catalog, scope: &Scope) -> Vec<Remainder> {
    let declared = scope.derived.iter().filter(|derived| declares_subject(&derived.artifact)).map(|derived| &derived.table);
    let subjects: Vec<_> = scope.raw.iter().chain(declared).filter_map(|table| table.spec.subject.as_deref()).collect();
    let suspect = |table: &Arc<Table>| {
        if subjects.iter().any(|subject| subject.opt_out.as_ref() == Some(&table.name)) {
            return Some(entry("opt_out", &table.name, "the subjects' opt-outs", "it declares a subject"));
        }
        if let Some(origin) = table.origins.iter().find(|origin| scope.raw.iter().any(|affected| affected.name == **origin)) {
            return Some(entry("table", &table.name, format!("it is a copy of {origin}"), "it declares a subject, or is dropped"));
        }
        let column = &subjects.iter().find(|subject| table.spec.type_of(&subject.column).is_some())?.column;
        Some(entry("table", &table.name, format!("it has a column {column}, but no subject"), "it declares a subject"))
    };
    let tables = catalog.tables.by_name().chain(catalog.tables.dropped().into_iter().map(|(table, _)| table));
    tables.filter(|table| table.kind == TableKind::Raw && table.spec.subject.is_none()).filter_map(suspect).collect()
}

/// What a purged table can hold that no scan shows.
fn in_storage(table: &Table, catalog: &Catalog, leftovers: &Leftovers) -> Vec<Remainder> {
    let mut found = Vec::new();
    // A merged tablet keeps the split point in its SSTable ranges and its history, until the next purge.
    if catalog.tablets_of(table.id).len() > 1 || leftovers.split_tables.contains(&table.id.0) {
        let until = "an erasure after its tablets are merged";
        found.push(entry("tablet_bounds", &table.name, "a split point can be the start of a row key", until));
    }
    if table.families.iter().any(|family| family.gc.looks_at_age()) {
        found.push(entry("expired_rows", &table.name, "rows that expired in the 10 minutes before the purge", NEXT_ERASURE));
    }
    let is_in_cell = table.kind == TableKind::Raw && table.spec.subject.as_ref().is_some_and(|s| table.column(&s.column).is_some());
    if is_in_cell && table.families.iter().any(|family| family.gc != GcRule::MaxVersions(1)) {
        found.push(entry("old_versions", &table.name, "old cells of rows that now have another subject", "the GC rule drops them"));
    }
    found
}
