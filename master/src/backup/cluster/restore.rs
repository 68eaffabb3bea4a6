//! Cluster restore (`stele master restore --from`): fills an empty object store from a repository, which it only reads.
//!
//! 1. Mark the store with what is being restored. A repeated command keeps the SSTables that it finds.
//! 2. Copy and verify the SSTables, under their old names.
//! 3. Write the manifests, and the state as a checkpoint.
//! 4. Write a new cluster id. The store is now that of a cluster that has lost its masters, and [`crate::restore`] does the rest.

use super::choice::{Choice, ChosenTable, Needed};
use super::repository::{MAX_CONCURRENT_REQUESTS, Repository};
use crate::backup::destination;
use crate::backup::location::Location;
use crate::backup::table::{Backup, BackupObject};
use crate::backup::transfer::{self, Progress};
use crate::raft::{Applied, Disk};
use crate::state::{ClusterState, RestoreNotes, RestoredState, object_name};
use crate::{bootstrap, checkpoint, identity};
use bytes::Bytes;
use common::identity::{ClusterId, IDENTITY_OBJECT};
use common::ids::TableId;
use common::objects::SstableName;
use common::store::{self, Creation, SharedStore, create_if_absent, delete_objects, failed, get_opt};
use common::time::Micros;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use protocol::catalog::backups::{BackupSummary, Restored};
use protocol::config::MasterConfig;
use protocol::rpc::master::{RestoreTarget, SnapshotStage};
use protocol::rpc::net::SharedNet;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::format::{Manifest, SstableRef, names};
use storage::procedures::{NewTablet, NothingPinned, Procedures};

/// Says which backup and time a store is being filled from.
const MARKER: &str = "cluster/restoring";
/// Precedes the time in the marker of a restore from the archive.
const ARCHIVE_SOURCE: &str = "the archive at ";

/// What a cluster restore reads.
#[derive(Clone, Copy, Debug)]
pub struct RestoreSource<'a> {
    /// The repository.
    pub url: &'a str,
    /// The backup or the time.
    pub target: &'a RestoreTarget,
    /// Whether to leave out the tables that the backup lacks, instead of failing.
    pub is_partial: bool,
}

/// What a cluster restore has done.
#[derive(Clone, Debug)]
pub struct ClusterRestore {
    /// The new cluster's id.
    pub cluster: String,
    /// The backup that it has read.
    pub backup: BackupSummary,
    /// A newer backup, which lacks some tables.
    pub passed_over: Option<BackupSummary>,
    /// The time that it has restored.
    pub at: Micros,
    /// Every write that was acknowledged before this time is restored.
    pub complete_until: Micros,
    /// The named snapshots of that time that the backup lacks.
    pub lost_snapshots: Vec<String>,
    /// The time of the restore point, from which the definitions and the derived tables are.
    pub point: Option<Micros>,
    /// The raw tables without `history` that are from that time too.
    pub rounded_tables: Vec<String>,
    /// The tables whose rows are all older than their age rule.
    pub expired_tables: Vec<String>,
    /// The number of tables.
    pub tables: usize,
    /// The size of the SSTables.
    pub bytes: u64,
    /// What it has paused and dropped.
    pub notes: RestoreNotes,
}

/// Everything that a restore writes.
#[derive(Default)]
struct Plan {
    sstables: BTreeMap<SstableName, BackupObject>,
    tablets: Vec<(NewTablet, Manifest)>,
    snapshots: Vec<(Path, Manifest)>,
}

/// Restores the cluster in the repository at `url` into the empty `config.store` and the empty `config.data_dir`.
///
/// # Errors
/// `NotFound` if no backup has the target; `FailedPrecondition` if the store or the folder is in use, or for the key; `Corrupt` for a
/// missing or damaged object; `Unavailable`: it can be repeated.
pub async fn restore_cluster(
    config: &MasterConfig,
    net: &SharedNet,
    RestoreSource { url, target, is_partial }: RestoreSource<'_>,
    now: Micros,
    progress: &Progress,
) -> Result<ClusterRestore> {
    if config.bootstrap {
        bootstrap::listed_address(config)?;
    }
    destination::check_apart(&Location::of_backup(url).await?, config).await.map_err(|e| e.context(format!("repository '{url}'")))?;
    identity::check_empty(&Disk::open(&config.data_dir)?)?;
    let needed = if is_partial { Needed::Available } else { Needed::All };
    let repository = Repository::open(url, config.backup.backup_key_file.as_deref()).await?;
    let resumed = if *target == RestoreTarget::Newest { unfinished_cut(config).await? } else { None };
    let mut choice = Choice::of(repository, resumed.as_ref().unwrap_or(target), needed).await?;
    let (mut plan, rounded_tables, ..) = make_plan(&choice, is_partial, now).await?;
    let source = if choice.is_archived { ARCHIVE_SOURCE.to_owned() } else { format!("backup {} at ", choice.summary.id) };
    let store = claim_store(config, &format!("{source}{}", choice.at.to_rfc3339())).await?;
    let bytes = plan.sstables.values().map(|object| object.size).sum();
    let copies = std::mem::take(&mut plan.sstables).into_iter().map(|(name, object)| (object, names::sstable(&name))).collect();
    transfer::restore_sstables(&choice.repository.store, &store, copies, progress).await.map_err(|e| choice.repository.context(e))?;
    write_manifests(&store, plan).await?;

    // The copy may have taken hours, in which the old cluster may have erased subjects and revoked tokens.
    choice.ledger = choice.repository.ledger_for(&choice.list).await?;
    let (_, _, state, notes) = make_plan(&choice, is_partial, now).await?;
    let is_expired = |age| choice.at.after(age) <= now;
    let expired_tables = state.tables.values().filter(|table| table.max_age().is_some_and(is_expired)).map(|t| t.name.clone()).collect();
    let lost = choice.state.snapshots.iter().filter(|(id, old)| old.stage == SnapshotStage::Ready && !state.snapshots.contains_key(*id));
    let lost_snapshots = lost.filter_map(|(_, old)| Some(format!("{}@{}", old.table.name, old.name.as_ref()?))).collect();
    let complete_until = choice.complete_until();
    let (tables, cluster) = (state.tables.len(), found_cluster(&store, state).await?);
    crate::restore::restore(config, net, now).await.map_err(|e| e.context("the store is filled: run the command again without --from"))?;
    let (backup, at, point) = (choice.summary, choice.at, choice.point.map(|(at, _)| at));
    Ok(ClusterRestore {
        cluster,
        backup,
        passed_over: choice.passed_over,
        at,
        complete_until,
        lost_snapshots,
        point,
        rounded_tables,
        expired_tables,
        tables,
        bytes,
        notes,
    })
}

/// The objects, the rounded tables and the state. The ledger has no influence on the objects.
async fn make_plan(choice: &Choice, is_partial: bool, now: Micros) -> Result<(Plan, Vec<String>, ClusterState, RestoreNotes)> {
    let (mut tables, mut missing) = (BTreeMap::<TableId, ChosenTable<'_>>::new(), BTreeSet::new());
    for table in choice.state.tables.values().filter(|table| table.index.is_none()) {
        match choice.table(table).await? {
            Some(chosen) => drop(tables.insert(table.id, chosen)),
            None if !is_partial && choice.state.is_in_production(table.id) && choice.cut.is_needed_for_restore(table.id) => {
                let (id, name, at) = (&choice.summary.id, &table.name, choice.at);
                return Err(Error::not_found(format!("backup {id} lacks table '{name}' as of {at}: --partial restores the other tables")));
            }
            None => drop(missing.insert(table.id)),
        }
    }
    let (location, backup) = (choice.repository.location.clone(), choice.summary.id.clone());
    let origin = Restored { location, backup, at: choice.at, restored_at: now, paused: true };
    let snapshots = choice.list.snapshots.keys().copied().collect();
    let mut restored = RestoredState::new(choice.state.clone(), &choice.cut, &missing, &snapshots, &choice.ledger, &origin)?;
    let (mut plan, mut rounded) = (Plan::default(), Vec::new());
    for (id, ChosenTable { backup, manifests, is_rounded }) in tables {
        let Some(table) = restored.state().tables.get(&id) else { continue };
        rounded.extend(is_rounded.then(|| table.name.clone()));
        let objects = backup.sstable_objects();
        for (part, manifest) in backup.parts.iter().zip(manifests) {
            let sstables =
                plan.add_sstables(backup, &objects, manifest.sstables.iter().filter_map(|sstable| sstable.within(&part.range)))?;
            let tablet = restored.add_tablet(id, part.range.clone(), (part.tablet, manifest.epoch), &sstables);
            plan.tablets.push((NewTablet { tablet, table: id, range: part.range.clone() }, manifest));
        }
    }
    for (id, backup) in &choice.list.snapshots {
        if !restored.state().snapshots.contains_key(id) {
            continue;
        }
        let objects = backup.sstable_objects();
        for manifest in choice.manifests(backup).await? {
            let sstables = plan.add_sstables(backup, &objects, manifest.sstables.iter().cloned())?;
            restored.add_snapshot_part(*id, manifest.tablet, &sstables);
            plan.snapshots.push((names::snapshot(&object_name(*id), manifest.tablet), manifest));
        }
    }
    let (state, notes) = restored.finish();
    Ok((plan, rounded, state, notes))
}

impl Plan {
    fn add_sstables(
        &mut self,
        backup: &Backup,
        objects: &BTreeMap<SstableName, &BackupObject>,
        sstables: impl Iterator<Item = SstableRef>,
    ) -> Result<Vec<SstableName>> {
        let mut added = Vec::new();
        for SstableRef { name, .. } in sstables {
            let lacks = || Error::corrupt(format!("the backup of '{}' lacks SSTable {name:?}, which a manifest names", backup.table.name));
            self.sstables.insert(name, BackupObject::clone(objects.get(&name).ok_or_else(lacks)?));
            added.push(name);
        }
        Ok(added)
    }
}

/// The archived cut that an interrupted restore has taken. The old cluster may have added newer ones since.
async fn unfinished_cut(config: &MasterConfig) -> Result<Option<RestoreTarget>> {
    let Some(store) = Location::of_store(&config.store).await?.open()? else { return Ok(None) };
    let marker = get_opt(&store, &Path::from(MARKER)).await?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&marker).strip_prefix(ARCHIVE_SOURCE).and_then(|at| Micros::parse(at).ok()).map(RestoreTarget::Time))
}

/// Opens the store, which must be empty or hold an unfinished restore of the same `source`.
async fn claim_store(config: &MasterConfig, source: &str) -> Result<SharedStore> {
    let (store, marker) = (store::open_private(&config.store)?, Path::from(MARKER));
    let in_use = |what: String| Error::refused(format!("the object store '{}' {what}: point `store` at an empty one", config.store));
    if let Some(cluster) = ClusterId::of_store(&store).await? {
        return Err(in_use(format!("belongs to cluster {cluster}")));
    }
    if get_opt(&store, &marker).await?.is_none() {
        let first = store.list(None).try_next().await.map_err(|e| failed("list", &Path::default(), &e))?;
        first.map_or(Ok(()), |object| Err(in_use(format!("contains '{}'", object.location))))?;
    }
    match create_if_absent(&store, &marker, Bytes::from(source.to_owned())).await? {
        Creation::Exists(other) if other != source.as_bytes() => {
            Err(in_use(format!("holds an unfinished restore of {}", String::from_utf8_lossy(&other).escape_debug())))
        }
        _ => store::prove_create_if_absent(&store).await.map(|()| store),
    }
}

async fn write_manifests(store: &SharedStore, plan: Plan) -> Result<()> {
    // The state has the pins.
    let procedures = &Procedures::new(store.clone(), Arc::new(NothingPinned));
    let adopt = |(new, manifest): (NewTablet, Manifest)| async move {
        procedures.adopt_tablet(&manifest, &new, |sstable: &SstableRef| (sstable.name, sstable.size)).await
    };
    stream::iter(plan.tablets).map(adopt).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect::<()>().await?;
    let put = |(path, manifest): (Path, Manifest)| async move {
        store.put(&path, manifest.encode()?.into()).await.map(drop).map_err(|e| failed("create", &path, &e))
    };
    stream::iter(plan.snapshots).map(put).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
}

/// Writes the checkpoint and the identity. Returns the cluster's id.
async fn found_cluster(store: &SharedStore, state: ClusterState) -> Result<String> {
    let concurrent = || Error::refused("another process has written to the object store during the restore: stop it, and empty the store");
    let (register, mut applied) = (checkpoint::register(store.clone()), Applied::default());
    applied.state = state;
    let number = register.newest().await?.map_or(1, |earlier| earlier.number + 1);
    if ClusterId::of_store(store).await?.is_some() || !register.put(number, 0, &applied.encode()?).await? {
        return Err(concurrent());
    }
    let cluster = format!("{:032x}", rand::random::<u128>());
    let document = Bytes::from(ClusterId::from(cluster.as_str()).to_document());
    match create_if_absent(store, &Path::from(IDENTITY_OBJECT), document.clone()).await? {
        Creation::Exists(other) if other != document => Err(concurrent()),
        _ => delete_objects(store, &[Path::from(MARKER)]).await.map(|()| cluster),
    }
}
