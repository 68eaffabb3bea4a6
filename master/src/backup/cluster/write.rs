//! Writes one backup: copies the SSTables that the repository lacks, and then the manifests, the state and the list.

use super::points;
use super::repository::{
    DAMAGED, Document, LISTS, List, MANIFESTS, MAX_CONCURRENT_REQUESTS, Repository, SSTABLES, STATES, content_name, stored_state,
};
use crate::backup::capture::{self, Captured};
use crate::backup::table::{Backup, BackupObject};
use crate::backup::transfer::{self, Progress, SstableCopy};
use crate::state::{ClusterState, TableVersion, Versions};
use bytes::Bytes;
use common::ids::{ProcedureId, TableId, TabletId};
use common::objects::SstableName;
use common::schema::Table;
use common::store::{SharedStore, delete_objects, nonce};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use protocol::catalog::backups::BackupSummary;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::format::Manifest;

/// A consistent cut of the cluster, whose SSTables are pinned.
#[derive(Debug)]
pub struct Cut {
    /// The masters' state.
    pub state: ClusterState,
    /// When that was current.
    pub begun_at: Micros,
    /// Each table of the state. Derived tables are capped at their published versions.
    pub tables: Vec<Captured>,
    /// The named snapshots.
    pub snapshots: BTreeMap<ProcedureId, Captured>,
    /// The damage of the tables and snapshots that are left out, by name.
    pub omitted: BTreeMap<String, String>,
}

impl Cut {
    /// Notes that a table, or its named `snapshot`, is left out. A dropped table does not count, as damage is a common reason to drop one.
    pub fn omit(&mut self, table: &Table, snapshot: Option<&str>, damage: &str) {
        if table.dropped.is_none() {
            let name = snapshot.map_or_else(|| table.name.clone(), |snapshot| format!("{}@{snapshot}", table.name));
            self.omitted.insert(name, damage.to_owned());
        }
    }

    /// Leaves out the tables and snapshots that need a damaged SSTable.
    fn omit_users_of(&mut self, damaged: &BTreeMap<SstableName, Error>) {
        let mut users = Vec::new();
        let mut is_intact = |table: &Captured| {
            let damage = table.sstables().keys().find_map(|name| damaged.get(name));
            users.extend(damage.map(|damage| (table.snapshot.clone(), damage)));
            damage.is_none()
        };
        self.tables.retain(&mut is_intact);
        self.snapshots.retain(|_, snapshot| is_intact(snapshot));
        users.into_iter().for_each(|(user, damage)| self.omit(&user.table, user.name.as_deref(), &damage.message));
    }

    fn all(&self) -> impl Iterator<Item = &Captured> {
        self.tables.iter().chain(self.snapshots.values())
    }
}

/// What a backup is called, and what it builds on.
#[derive(Debug)]
pub struct BackupRequest<'a> {
    /// Its id.
    pub id: &'a str,
    /// The cluster's id.
    pub cluster: &'a str,
    /// Seconds after which it expires.
    pub keep: Option<u64>,
    /// The version of the repository's ledger.
    pub ledger_version: u64,
    /// The cluster's newest backup in this repository, or the one that it was restored from.
    pub previous: Option<&'a BackupSummary>,
}

/// Writes all objects of a backup but its document. Returns that, and whether some restore points are of no use.
/// Damaged tables leave the cut.
///
/// # Errors
/// `Unavailable`: it can be repeated.
pub async fn write_backup(
    repository: &Repository,
    store: &SharedStore,
    cut: &mut Cut,
    request: &BackupRequest<'_>,
    progress: &Progress,
) -> Result<(Document, bool)> {
    let markers = repository.sizes(DAMAGED).await?;
    let is_damaged = |path: &str| markers.contains_key(&marker_of(path));
    let (known, present) = (known_sstables(repository, request.previous).await?, repository.sizes(SSTABLES).await?);
    let (mut objects, mut copies, mut repaired) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (name, size) in cut.all().flat_map(Captured::sstables).collect::<BTreeMap<_, _>>() {
        let known = known.get(&name).filter(|object| object.size == size);
        let path = known.map_or_else(|| sstable_path(request.cluster, &name), |object| object.path.clone());
        repaired.extend(is_damaged(&path).then(|| path.clone()));
        let is_there = present.get(&path) == Some(&size) && !is_damaged(&path);
        match known.filter(|_| is_there) {
            Some(object) => drop(objects.insert(name, object.clone())),
            None => copies.push(SstableCopy { name, size, path, may_exist: is_there }),
        }
    }
    drop((known, present));
    let (copied_sstables, copied_bytes) = (copies.len() as u64, copies.iter().map(|copy| copy.size).sum());
    let mut damaged = BTreeMap::new();
    for (name, outcome) in transfer::copy_intact_sstables(store, &repository.store, copies, progress).await? {
        match outcome {
            Ok(object) => drop(objects.insert(name, object)),
            Err(e) => drop(damaged.insert(name, e)),
        }
    }
    cut.omit_users_of(&damaged);
    repaired.retain(|path| objects.values().any(|object| object.path == *path));

    let (manifests, mut new) = manifest_objects(cut)?;
    let stored = repository.sizes(MANIFESTS).await?;
    repaired.extend(new.keys().filter(|path| is_damaged(path)).cloned());
    new.retain(|path, bytes| stored.get(path) != Some(&(bytes.len() as u64)) || is_damaged(path));
    let writes = stream::iter(new).map(|(path, bytes): (String, Bytes)| async move { repository.write(&path, bytes).await });
    writes.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect::<()>().await?;
    // A bucket that forbids deletes keeps the markers, and these objects are copied each time.
    let _ = delete_objects(&repository.store, &Vec::from_iter(repaired.iter().map(|path| Path::from(marker_of(path))))).await;

    let since = request.previous.filter(|previous| previous.cluster == request.cluster).map_or(Micros::MIN, |previous| previous.begun_at);
    let retained = Retained::of(cut);
    let covered = points::coverage(repository, request.cluster, (since, cut.begun_at), &|versions: &Versions| {
        cut.omitted.is_empty() && retained.has(versions, &cut.state)
    })
    .await?;
    let described = cut.all().zip(&manifests).map(|(table, manifests)| table.describe(request.id, manifests, &objects));
    let mut tables: Vec<Backup> = described.collect::<Result<_>>()?;
    let snapshots = cut.snapshots.keys().copied().zip(tables.split_off(cut.tables.len())).collect();
    let summary = BackupSummary {
        id: request.id.to_owned(),
        location: repository.location.clone(),
        cluster: request.cluster.to_owned(),
        begun_at: cut.begun_at,
        taken_at: tables.iter().map(|table| table.taken_at).fold(cut.begun_at, Micros::max),
        expires_at: request.keep.map(|keep| cut.begun_at.after(Duration::from_secs(keep))),
        tables: tables.len() as u64,
        sstables: objects.len() as u64,
        bytes: objects.values().map(|object| object.size).sum(),
        copied_sstables,
        copied_bytes,
        points: covered.times,
        verified_at: None,
        damage: None,
        omitted: cut.omitted.keys().cloned().collect(),
    };
    // Two leaders may write the same backup.
    let attempt = format!("{}-{:016x}", request.id, nonce() as u64);
    let (state, path) = (format!("{STATES}/{attempt}"), format!("{LISTS}/{attempt}"));
    repository.write(&state, repository.encode(stored_state(&cut.state)).await?).await?;
    let list = List {
        state,
        ledger_version: request.ledger_version,
        tables,
        snapshots,
        points: covered.points,
        partial_times: covered.partial_times,
    };
    check_present(repository, &list).await?;
    repository.write(&path, repository.encode(list).await?).await?;
    Ok((Document { summary, list: path }, covered.has_unused))
}

/// The object that says that the object at `path` is damaged.
pub(super) fn marker_of(path: &str) -> String {
    format!("{DAMAGED}/{}", content_name(path.as_bytes()))
}

pub(super) fn sstable_path(cluster: &str, name: &SstableName) -> String {
    format!("{SSTABLES}/{cluster}/{}-{}-{}", name.home, name.epoch, name.number)
}

/// The copies that an earlier backup has verified. SSTables are compared by name, because ingested ones can have any times and seqs.
pub(super) async fn known_sstables(
    repository: &Repository,
    previous: Option<&BackupSummary>,
) -> Result<BTreeMap<SstableName, BackupObject>> {
    let Some(previous) = previous else { return Ok(BTreeMap::new()) };
    let read = async { repository.list(&repository.document(&previous.id).await?).await };
    let List { tables, snapshots, .. } = match read.await {
        Err(e) if e.kind == ErrorKind::Corrupt => return Ok(BTreeMap::new()),
        list => list?,
    };
    let sstables = tables.into_iter().chain(snapshots.into_values()).flat_map(|table| table.sstables);
    Ok(sstables.map(|sstable| (sstable.name, sstable.object)).collect())
}

/// For each table of a cut, the objects of its manifests. With them, their bytes by path.
type ManifestObjects = (Vec<BTreeMap<TabletId, BackupObject>>, BTreeMap<String, Bytes>);

fn manifest_objects(cut: &Cut) -> Result<ManifestObjects> {
    let (mut tables, mut contents) = (Vec::new(), BTreeMap::new());
    for table in cut.all() {
        let mut objects = BTreeMap::new();
        for (tablet, manifest) in &table.manifests {
            let bytes = Bytes::from(manifest.encode()?);
            let path = format!("{MANIFESTS}/{}", content_name(&bytes));
            objects.insert(*tablet, BackupObject::of(path.clone(), &bytes));
            contents.insert(path, bytes);
        }
        tables.push(objects);
    }
    Ok((tables, contents))
}

/// A former leader may have deleted objects that no list named yet.
async fn check_present(repository: &Repository, list: &List) -> Result<()> {
    let mut present: BTreeSet<String> = repository.sizes(SSTABLES).await?.into_keys().collect();
    present.extend(repository.sizes(MANIFESTS).await?.into_keys());
    match list.objects().find(|object| !present.contains(&object.path)) {
        Some(object) => Err(repository.context(Error::unavailable(format!("object '{}' was deleted during the backup", object.path)))),
        None => Ok(()),
    }
}

/// The old versions that the tables of a cut still have: for each, its history and its manifests without SSTables.
struct Retained(BTreeMap<TableId, (u64, Vec<Manifest>)>);

impl Retained {
    fn of(cut: &Cut) -> Self {
        let bare = |manifest: &Manifest| Manifest { sstables: Vec::new(), ..manifest.clone() };
        let entry = |table: &Captured| {
            let id = table.snapshot.table.id;
            (id, (cut.state.history_of(id), table.manifests.values().map(bare).collect()))
        };
        Self(cut.tables.iter().map(entry).collect())
    }

    /// A table that was purged since the point does not count.
    fn has(&self, versions: &Versions, state: &ClusterState) -> bool {
        let has = |id: &TableId, wanted: &TableVersion| {
            let is_readable = |manifest: &Manifest| capture::at_version(manifest, &wanted.version).is_ok();
            self.0.get(id).is_some_and(|(history, manifests)| *history == wanted.history && manifests.iter().all(is_readable))
        };
        versions.0.iter().all(|(id, wanted)| !wanted.is_required || has(id, wanted) || !state.is_needed_for_restore(*id))
    }
}
