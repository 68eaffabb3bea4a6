//! Table procedure executor: the leader's object store I/O for snapshots, clones, backups and restores.
//!
//! Each step takes a procedure from the committed state and proposes its outcome. Steps are idempotent, and two leaders may run
//! the same step concurrently.

use super::node::Node;
use super::pins::NodePins;
use crate::backup::{self, Backup, ObjectRef, Part, Sstable};
use crate::entry::Change;
use crate::state::{ClusterState, PlannedTablet, TableOperation, TableProcedure, TableSnapshot, TableStep, object_name};
use common::ids::{Epoch, ProcedureId, TableId, TabletId};
use common::objects::SstableName;
use common::store::SharedStore;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use protocol::rpc::master::{SnapshotPartView, SnapshotStage, TableSource};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::format::{Manifest, SstableRef, names};
use storage::procedures::{NewTablet, Procedures, RenamedEnd, Source};

/// Objects that are copied concurrently. Each copy buffers one upload part.
const MAX_CONCURRENT_COPIES: usize = 4;
/// Manifests that are written concurrently.
const MAX_CONCURRENT_MANIFESTS: usize = 8;

/// Parts of snapshots whose tablets their owners have flushed.
pub(super) fn flushed(node: &Node, state: &ClusterState) -> Vec<(ProcedureId, TabletId)> {
    let taking = state.snapshots_under_way();
    if taking.is_empty() {
        return Vec::new();
    }
    let soft_state = node.soft_state();
    let mut flushed = Vec::new();
    for (id, snapshot) in taking {
        let wanted = state.tablets_of(snapshot.table.id).filter(|(_, t)| snapshot.wants(t.table, &t.range));
        let done = wanted.filter(|(tablet, t)| soft_state.report_on(*tablet, t).is_some_and(|r| r.flushed >= Some(id)));
        flushed.extend(done.map(|(tablet, _)| (id, tablet)));
    }
    flushed
}

/// Procedures that wait for the leader.
pub(super) fn waiting(state: &ClusterState) -> Vec<ProcedureId> {
    state.copies.iter().filter(|(_, p)| p.is_under_way() && p.step == TableStep::Copying).map(|(id, _)| *id).collect()
}

/// Snapshots whose objects are to be deleted.
pub(super) fn dropped(state: &ClusterState) -> Vec<ProcedureId> {
    state.snapshots.iter().filter(|(_, s)| s.stage == SnapshotStage::Dropping).map(|(id, _)| *id).collect()
}

/// Copies a tablet's manifest into a snapshot, and commits it as a part.
pub(super) async fn snapshot_tablet(node: &Arc<Node>, id: ProcedureId, tablet: TabletId) -> Result<()> {
    let procedures = Procedures::new(node.store.clone(), NodePins::new(node));
    let manifest = procedures.take_snapshot(&object_name(id), tablet).await?;
    let bytes = manifest.sstables.iter().map(|s| s.size).sum();
    let part = SnapshotPartView { tablet, range: manifest.range, seq: manifest.flushed, bytes };
    node.change(Change::SnapshotPart { procedure: id, part }).await
}

/// Deletes what a dropped snapshot has left.
pub(super) async fn drop_snapshot(node: &Arc<Node>, id: ProcedureId) -> Result<()> {
    let procedures = Procedures::new(node.store.clone(), NodePins::new(node));
    procedures.delete_snapshots(&object_name(id)).await?;
    node.change(Change::SnapshotGone(id)).await
}

/// Does what a procedure waits for, and ends it.
pub(super) async fn execute(node: &Arc<Node>, id: ProcedureId) -> Result<()> {
    let applied = node.state();
    let Some(procedure) = applied.state.copies.get(&id).filter(|p| p.is_under_way()) else { return Ok(()) };
    let work = Attempt { node, id, procedures: Procedures::new(node.store.clone(), NodePins::new(node)) };
    let change = match work.execute(&applied.state, procedure).await {
        Ok(()) => Change::TableDone { procedure: id },
        // Whoever has ended it has said why.
        Err(_) if !work.is_active() => return work.clean_up(procedure).await,
        Err(e) if is_final(&e) => {
            tracing::warn!(procedure = procedure.describe(), error = %e, "procedure failed");
            node.change(Change::TableFailed { procedure: id, error: e.message }).await?;
            return work.clean_up(procedure).await;
        }
        Err(e) => {
            node.progress.set(id, format!("will be tried again: {e}"));
            return Err(e);
        }
    };
    node.change(change).await?;
    node.progress.end(id);
    Ok(())
}

/// Whether another attempt would end in the same way.
fn is_final(e: &Error) -> bool {
    use ErrorKind::{AlreadyExists, Corrupt, FailedPrecondition, InvalidArgument, NotFound};
    matches!(e.kind, FailedPrecondition | InvalidArgument | NotFound | Corrupt | AlreadyExists)
}

/// One attempt to execute a procedure.
struct Attempt<'a> {
    node: &'a Arc<Node>,
    id: ProcedureId,
    procedures: Procedures,
}

impl Attempt<'_> {
    async fn execute(&self, state: &ClusterState, procedure: &TableProcedure) -> Result<()> {
        let snapshot = |id: &ProcedureId| {
            let found = state.snapshots.get(id).map(|s| (object_name(*id), s));
            found.ok_or_else(|| Error::not_found(format!("the snapshot of procedure {id} is gone")))
        };
        match &procedure.what {
            // It counts once the state's copy has it.
            TableOperation::Snapshot { .. } => Ok(()),
            TableOperation::Clone { snapshot: of, source, table, makes, .. } => {
                let (name, snapshot) = snapshot(of)?;
                // A clone as of a time takes a snapshot of its own only if the table's history has that time.
                let time = if let TableSource::At { at, .. } = source { Some(*at).filter(|_| *of == self.id) } else { None };
                if let Some(time) = time {
                    self.check_history(&name, snapshot, time).await?;
                }
                self.clone_tablets(&name, table.id, makes, time).await
            }
            TableOperation::Backup { snapshot: of, location, .. } => {
                let (name, snapshot) = snapshot(of)?;
                self.back_up(&name, snapshot, location).await
            }
            TableOperation::Restore { location, backup, table, makes, .. } => self.restore(location, backup, table.id, makes).await,
        }
    }

    /// Whether this node leads and the procedure is still running.
    fn is_active(&self) -> bool {
        self.node.leads_in().is_some() && self.node.state().state.copies.get(&self.id).is_some_and(|p| p.is_under_way())
    }

    fn check_active(&self) -> Result<()> {
        if self.is_active() { Ok(()) } else { Err(Error::unavailable("the procedure has ended, or another master leads")) }
    }

    /// An erasure may have ended the history of the tablets later than the table's setting does.
    async fn check_history(&self, name: &str, snapshot: &TableSnapshot, time: Micros) -> Result<()> {
        let tablets: Vec<_> = snapshot.parts.iter().map(|part| self.procedures.snapshot(name, part.tablet)).collect();
        let starts = futures::stream::iter(tablets).buffer_unordered(MAX_CONCURRENT_MANIFESTS).map_ok(|manifest| manifest.history_start());
        let start = starts.try_collect::<Vec<_>>().await?.into_iter().max().unwrap_or(time);
        if time < start { Err(snapshot.table.outside_history(time, start, snapshot.begun_at)) } else { Ok(()) }
    }

    async fn clone_tablets(&self, snapshot: &str, table: TableId, makes: &[PlannedTablet], time: Option<Micros>) -> Result<()> {
        let clone = |part: &PlannedTablet| {
            let source = Source::Snapshot { name: snapshot.to_owned(), tablet: part.from };
            let new = NewTablet { tablet: part.tablet, table, range: part.range.clone() };
            async move {
                self.check_active()?;
                self.procedures.clone_tablet_as_of(&source, &new, time).await
            }
        };
        // Each is a future of its own before it is polled: closures that borrow are no streams of futures that are `Send`.
        let all: Vec<_> = makes.iter().map(clone).collect();
        futures::stream::iter(all).buffer_unordered(MAX_CONCURRENT_MANIFESTS).try_collect().await
    }

    async fn back_up(&self, name: &str, snapshot: &TableSnapshot, location: &str) -> Result<()> {
        let folder = backup::name_of(&self.node.cluster, self.id);
        let backup_store = backup::open_destination(location, &self.node.policy, &folder).await?;
        let mut manifests = BTreeMap::new();
        for tablet in snapshot.parts.iter().map(|p| p.tablet).collect::<BTreeSet<_>>() {
            manifests.insert(tablet, self.procedures.snapshot(name, tablet).await?);
        }
        let mut sizes = BTreeMap::new();
        for part in &snapshot.parts {
            let named = manifests[&part.tablet].sstables.iter().filter_map(|s| s.within(&part.range));
            sizes.extend(named.map(|s| (s.name, s.size)));
        }
        let sstables = self.copy_sstables(&backup_store, &folder, &sizes).await?;
        let mut parts = Vec::new();
        for part in &snapshot.parts {
            let from = ObjectRef { store: &self.node.store, path: names::snapshot(name, part.tablet) };
            let path = Path::from(Backup::manifest_path(&folder, part.tablet));
            let size = manifests[&part.tablet].encode()?.len() as u64;
            let manifest = backup::copy(from, ObjectRef { store: &backup_store, path }, size).await?;
            parts.push(Part { tablet: part.tablet, range: part.range.clone(), seq: part.seq, manifest });
        }
        self.check_active()?;
        let document = Backup {
            backup: folder,
            begun_at: snapshot.begun_at,
            taken_at: snapshot.taken_at.unwrap_or(snapshot.begun_at),
            table: snapshot.table.as_ref().clone(),
            watermark: snapshot.watermark,
            parts,
            sstables,
        };
        backup::finish(&backup_store, &document).await
    }

    async fn copy_sstables(&self, backup_store: &SharedStore, folder: &str, sizes: &BTreeMap<SstableName, u64>) -> Result<Vec<Sstable>> {
        let (done, all) = (AtomicU64::new(0), sizes.len());
        let bytes = AtomicU64::new(0);
        let copy = |(name, size): (&SstableName, &u64)| {
            let (name, size) = (*name, *size);
            let (done, bytes) = (&done, &bytes);
            async move {
                self.check_active()?;
                let from = ObjectRef { store: &self.node.store, path: names::sstable(&name) };
                let to = ObjectRef { store: backup_store, path: Path::from(Backup::sstable_path(folder, &name)) };
                let object = backup::copy(from, to, size).await?;
                self.record_progress(done, bytes, size, all);
                Ok::<_, Error>(Sstable { name, object })
            }
        };
        let copies: Vec<_> = sizes.iter().map(copy).collect();
        futures::stream::iter(copies).buffered(MAX_CONCURRENT_COPIES).try_collect().await
    }

    fn record_progress(&self, done: &AtomicU64, bytes: &AtomicU64, size: u64, all: usize) {
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        let bytes = bytes.fetch_add(size, Ordering::Relaxed) + size;
        self.node.progress.set(self.id, format!("{done} of {all} SSTables, {bytes} bytes"));
    }

    async fn restore(&self, location: &str, expected: &str, table: TableId, makes: &[PlannedTablet]) -> Result<()> {
        let of_backup = |e: Error| e.context(format!("backup at '{location}'"));
        let (backup_store, found) = (backup::open(location).await?, backup::read(location).await?);
        if found.backup != expected {
            return Err(Error::refused(format!("'{location}' now holds backup {} instead of {expected}", found.backup)));
        }
        let mut manifests = Vec::new();
        for part in makes {
            let noted = found.parts.iter().find(|p| p.tablet == part.from && p.range == part.range);
            let noted = noted.ok_or_else(|| Error::corrupt(format!("the backup has no part of tablet {}", part.from)))?;
            let bytes = backup::read_exactly(&backup_store, &noted.manifest).await.map_err(of_backup)?;
            let decoded = Manifest::decode(&bytes).map_err(|e| of_backup(e.context(format!("object '{}'", noted.manifest.path))))?;
            manifests.push((part, decoded));
        }
        let brought = self.restore_sstables(&backup_store, &found, &rename(&manifests)).await.map_err(of_backup)?;
        for (part, manifest) in &manifests {
            self.check_active()?;
            let new = NewTablet { tablet: part.tablet, table, range: part.range.clone() };
            // All that the part's manifest names within its range has been brought.
            let renamed = |s: &SstableRef| brought.get(&s.name).copied().unwrap_or((s.name, s.size));
            self.procedures.adopt_tablet(manifest, &new, renamed).await?;
        }
        Ok(())
    }

    /// Copies SSTables from a backup under new names. Returns the new names and sizes.
    async fn restore_sstables(
        &self,
        backup_store: &SharedStore,
        found: &Backup,
        renamed: &Renamed<SstableName>,
    ) -> Result<Renamed<(SstableName, u64)>> {
        let noted: BTreeMap<_, _> = found.sstables.iter().map(|s| (s.name, &s.object)).collect();
        let (done, bytes, all) = (AtomicU64::new(0), AtomicU64::new(0), renamed.len());
        let bring = |(old, new): (&SstableName, &SstableName)| {
            let (noted, new, old) = (noted.get(old).copied(), *new, *old);
            let (done, bytes) = (&done, &bytes);
            async move {
                self.check_active()?;
                let noted = noted.ok_or_else(|| Error::corrupt(format!("it lacks SSTable {old:?}, which a manifest names")))?;
                let from = ObjectRef { store: backup_store, path: Path::from(noted.path.as_str()) };
                let to = ObjectRef { store: &self.node.store, path: names::sstable(&new) };
                let end = RenamedEnd::read(backup_store, &from.path, noted.size, old, new).await?;
                backup::copy_renamed(from, to, noted, &end).await?;
                self.record_progress(done, bytes, noted.size, all);
                Ok::<_, Error>((old, (new, end.size())))
            }
        };
        let copies: Vec<_> = renamed.iter().map(bring).collect();
        futures::stream::iter(copies).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
    }

    /// Deletes the objects that a failed backup has copied. Tablet garbage collection deletes the leftovers of new tablets. Only
    /// a committed failure counts, because another leader may have finished the procedure.
    async fn clean_up(&self, procedure: &TableProcedure) -> Result<()> {
        self.node.progress.end(self.id);
        let TableOperation::Backup { location, .. } = &procedure.what else { return Ok(()) };
        let failed = self.node.state().state.copies.get(&self.id).is_some_and(|p| p.error.is_some());
        if !failed {
            return Ok(());
        }
        let folder = backup::name_of(&self.node.cluster, self.id);
        let deleted = async { backup::delete_all(&backup::open(location).await?, &Path::from(folder.as_str())).await };
        if let Some(e) = deleted.await.err().filter(|e| e.kind != ErrorKind::NotFound) {
            tracing::warn!(location, folder, error = %e, "cannot delete the objects of a failed backup");
        }
        Ok(())
    }
}

/// Something of each SSTable of a backup.
type Renamed<T> = BTreeMap<SstableName, T>;

/// New names for all SSTables that the parts name: their home is the first tablet that names them, at an epoch that no owner has.
fn rename(manifests: &[(&PlannedTablet, Manifest)]) -> BTreeMap<SstableName, SstableName> {
    let mut renamed = BTreeMap::new();
    for (part, manifest) in manifests {
        let mut number = 0;
        for sstable in manifest.sstables.iter().filter_map(|s| s.within(&part.range)) {
            renamed.entry(sstable.name).or_insert_with(|| {
                number += 1;
                SstableName { home: part.tablet, epoch: Epoch(0), number }
            });
        }
    }
    renamed
}
