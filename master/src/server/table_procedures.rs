//! Table procedure executor: the leader's object store I/O for snapshots, clones, backups and restores.
//!
//! Each step takes a procedure from the committed state and proposes its outcome. Steps are idempotent, and two leaders may run
//! the same step concurrently.

use super::node::Node;
use super::pins::NodePins;
use crate::backup::cluster::{Repository, SelectedTable};
use crate::backup::{self, Backup, BackupObject, Captured, Progress, SstableCopy};
use crate::entry::Change;
use crate::state::{ClusterState, PlannedTablet, Protection, TableOperation, TableProcedure, TableSnapshot, TableStep, object_name};
use common::ids::{Epoch, ProcedureId, TableId, TabletId};
use common::objects::SstableName;
use common::store::{SharedStore, failed};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use protocol::rpc::master::{BackedUpDefinition, SnapshotPartView, SnapshotStage, TableSelection, TableSource};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::format::{Manifest, SstableRef};
use storage::procedures::{NewTablet, Procedures, Source};

/// Manifests that are written concurrently.
const MAX_CONCURRENT_MANIFESTS: usize = 8;

/// Parts of snapshots whose tablets their owners have flushed.
pub(super) fn flushed(node: &Node, state: &ClusterState) -> Vec<(ProcedureId, TabletId)> {
    let taking = state.snapshots_under_way();
    if taking.is_empty() {
        return Vec::new();
    }
    let mut by_table = BTreeMap::<TableId, Vec<_>>::new();
    taking.into_iter().for_each(|(id, snapshot)| by_table.entry(snapshot.table.id).or_default().push((id, snapshot)));
    let (soft_state, mut flushed) = (node.soft_state(), Vec::new());
    for (tablet, t) in &state.tablets {
        let wanted = by_table.get(&t.table).into_iter().flatten().filter(|(_, snapshot)| snapshot.wants(t.table, &t.range));
        let done = wanted.filter(|(id, _)| soft_state.report_on(*tablet, t).is_some_and(|r| r.flushed >= Some(*id)));
        flushed.extend(done.map(|(id, _)| (*id, *tablet)));
    }
    flushed
}

/// Procedures on tables that wait for the leader.
pub(super) fn waiting(state: &ClusterState) -> Vec<ProcedureId> {
    let waits = |p: &TableProcedure| p.is_under_way() && p.step == TableStep::Copying && !matches!(p.what, TableOperation::Cluster(_));
    state.copies.iter().filter(|(_, p)| waits(p)).map(|(id, _)| *id).collect()
}

/// Snapshots whose objects are to be deleted. A running backup of the cluster may still copy a named one.
pub(super) fn dropped(state: &ClusterState) -> Vec<ProcedureId> {
    let is_free = |s: &TableSnapshot| s.name.is_none() || state.backup_holds.running.is_none();
    state.snapshots.iter().filter(|(_, s)| s.stage == SnapshotStage::Dropping && is_free(s)).map(|(id, _)| *id).collect()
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
        Err(_) if work.check_active().is_err() => return work.clean_up(procedure).await,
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
    use ErrorKind::{AlreadyExists, Corrupt, FailedPrecondition, InvalidArgument, NotFound, SnapshotTooOld};
    matches!(e.kind, FailedPrecondition | InvalidArgument | NotFound | Corrupt | AlreadyExists | SnapshotTooOld)
}

/// Checks that this node leads and the procedure is still running.
fn check_active(node: &Node, id: ProcedureId) -> Result<()> {
    let is_active = node.leads_in().is_some() && node.state().state.copies.get(&id).is_some_and(|p| p.is_under_way());
    if is_active { Ok(()) } else { Err(Error::unavailable("the procedure has ended, or another master leads")) }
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
                let time = if let TableSource::At { at, .. } = source { (*of == self.id).then_some(*at) } else { None };
                if let Some(time) = time {
                    self.check_history(&name, snapshot, time).await?;
                }
                self.clone_tablets(&name, table.id, makes, time).await
            }
            TableOperation::Backup { snapshot: of, location, definition, .. } => {
                self.back_up(*of, snapshot(of)?.1, definition.as_deref(), location).await
            }
            TableOperation::Cluster(_) => Err(Error::internal("a procedure on cluster backups has its own executor")),
            TableOperation::Restore { location, selection, backup, table, makes, .. } => {
                self.restore(location, selection.as_ref(), backup, table.id, makes).await
            }
        }
    }

    fn check_active(&self) -> Result<()> {
        check_active(self.node, self.id)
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

    /// Reports progress, and ends the copy once the procedure has.
    fn progress(&self) -> Progress {
        let (node, id) = (self.node.clone(), self.id);
        Progress::new(0, move |text| check_active(&node, id).map(|()| node.progress.set(id, text)))
    }

    async fn back_up(
        &self,
        of: ProcedureId,
        snapshot: &Arc<TableSnapshot>,
        definition: Option<&BackedUpDefinition>,
        location: &str,
    ) -> Result<()> {
        let folder = backup::name_of(&self.node.cluster, self.id);
        let backup_store = backup::open_destination(location, &self.node.policy, &folder).await?;
        let version = definition.map(|definition| VersionMap::whole(definition.version));
        let captured = Captured::read(&self.procedures, of, snapshot, version.as_ref()).await?;
        let copy = |(name, size)| SstableCopy { name, size, path: Backup::sstable_path(&folder, &name), may_exist: true };
        let copies: Vec<_> = captured.sstables().into_iter().map(copy).collect();
        let sstables = backup::copy_sstables(&self.node.store, &backup_store, copies, &self.progress()).await?;
        let mut manifests = BTreeMap::new();
        for (tablet, manifest) in &captured.manifests {
            let bytes = manifest.encode()?;
            let object = BackupObject::of(Backup::manifest_path(&folder, *tablet), &bytes);
            let path = Path::from(object.path.as_str());
            backup_store.put(&path, bytes.into()).await.map_err(|e| failed("create", &path, &e))?;
            manifests.insert(*tablet, object);
        }
        self.check_active()?;
        let mut protection = Protection::of(&self.node.cluster, &self.node.state().state, &snapshot.table)?;
        if let Some(file) = self.node.backup_key_file() {
            protection.seal_ledger(|plain| backup::seal::Key::load(Some(file))?.seal(plain, &[]).map(Vec::from))?;
        }
        let (definition, protection) = (definition.cloned().map(Box::new), Some(Box::new(protection)));
        let document = Backup { definition, protection, ..captured.describe(&folder, &manifests, &sstables)? };
        backup::finish(&backup_store, &document).await
    }

    /// The store of a backup, its document, and the manifest of each of its parts.
    async fn read_backup(&self, location: &str, selection: Option<&TableSelection>) -> Result<(SharedStore, Backup, Vec<Manifest>)> {
        if let Some(selection) = selection {
            let found = SelectedTable::read(Repository::open(location, self.node.backup_key_file()).await?, selection).await?;
            return Ok((found.store, found.backup, found.manifests));
        }
        let (store, found, mut manifests) = (backup::open(location).await?, backup::read(location).await?, Vec::new());
        for part in &found.parts {
            manifests.push(backup::read_manifest(&store, &part.manifest).await.map_err(|e| e.context(format!("backup at '{location}'")))?);
        }
        Ok((store, found, manifests))
    }

    async fn restore(
        &self,
        location: &str,
        selection: Option<&TableSelection>,
        expected: &str,
        table: TableId,
        makes: &[PlannedTablet],
    ) -> Result<()> {
        let (backup_store, found, stored) = self.read_backup(location, selection).await?;
        if found.backup != expected {
            return Err(Error::refused(format!("'{location}' now holds backup {} instead of {expected}", found.backup)));
        }
        let mut manifests = Vec::new();
        for part in makes {
            let noted = found.parts.iter().zip(&stored).find(|(noted, _)| noted.tablet == part.from && noted.range == part.range);
            let (_, manifest) = noted.ok_or_else(|| Error::corrupt(format!("the backup has no part of tablet {}", part.from)))?;
            // The runs of another cluster may have the ids of this one's.
            manifests.push((part, Manifest { applied_runs: Vec::new(), ..manifest.clone() }));
        }
        let (objects, mut copies) = (found.sstable_objects(), Vec::new());
        for (old, new) in rename(&manifests) {
            let object =
                objects.get(&old).ok_or_else(|| Error::corrupt(format!("the backup lacks SSTable {old:?}, which a manifest names")))?;
            copies.push((BackupObject::clone(object), old, new));
        }
        let brought = backup::restore_renamed(&backup_store, &self.node.store, copies, &self.progress()).await;
        let brought = brought.map_err(|e| e.context(format!("backup at '{location}'")))?;
        for (part, manifest) in &manifests {
            self.check_active()?;
            let new = NewTablet { tablet: part.tablet, table, range: part.range.clone() };
            // All that the part's manifest names within its range has been brought.
            let renamed = |s: &SstableRef| brought.get(&s.name).copied().unwrap_or((s.name, s.size));
            self.procedures.adopt_tablet(manifest, &new, renamed).await?;
        }
        Ok(())
    }

    /// Deletes the objects that a failed backup has copied. Tablet garbage collection deletes the leftovers of new tablets. Only
    /// a committed failure counts, because another leader may have finished the procedure.
    async fn clean_up(&self, procedure: &TableProcedure) -> Result<()> {
        self.node.progress.end(self.id);
        let TableOperation::Backup { location, .. } = &procedure.what else { return Ok(()) };
        let has_failed = self.node.state().state.copies.get(&self.id).is_some_and(|p| p.error.is_some());
        if !has_failed {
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
