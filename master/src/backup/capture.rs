//! Captured tables: a snapshot with the manifests that a backup stores of it.

use super::table::{Backup, BackupObject, Part, Sstable};
use crate::state::{TableSnapshot, object_name};
use common::ids::{ProcedureId, Seq, TabletId};
use common::objects::SstableName;
use common::version::VersionMap;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::format::{Manifest, SstableRef};
use storage::procedures::Procedures;

/// Manifests that are read concurrently.
const MAX_CONCURRENT_READS: usize = 8;

/// A whole snapshot, whose SSTables are pinned.
#[derive(Clone, Debug)]
pub struct Captured {
    /// The snapshot.
    pub snapshot: Arc<TableSnapshot>,
    /// The manifest of each tablet, without the SSTables that lie outside the tablet's parts.
    pub manifests: BTreeMap<TabletId, Manifest>,
}

impl Captured {
    /// Reads the manifests of a snapshot. Those of a derived table are capped at its published `version`.
    ///
    /// # Errors
    /// `SnapshotTooOld` or `FailedPrecondition` if a tablet lacks that version; `NotFound`, `Corrupt`, `Unavailable`.
    pub async fn read(
        procedures: &Procedures,
        id: ProcedureId,
        snapshot: &Arc<TableSnapshot>,
        version: Option<&VersionMap>,
    ) -> Result<Self> {
        let read = |tablet: TabletId| async move {
            let mut manifest = procedures.snapshot(&object_name(id), tablet).await?;
            let parts: Vec<_> = snapshot.parts.iter().filter(|part| part.tablet == tablet).collect();
            manifest.sstables.retain(|sstable: &SstableRef| parts.iter().any(|part| sstable.within(&part.range).is_some()));
            match version {
                Some(version) => at_version(&manifest, version).map(|capped| (tablet, capped)),
                None => Ok((tablet, manifest)),
            }
        };
        let tablets: BTreeSet<TabletId> = snapshot.parts.iter().map(|part| part.tablet).collect();
        let manifests = stream::iter(tablets).map(read).buffer_unordered(MAX_CONCURRENT_READS).try_collect().await;
        Ok(Self {
            manifests: manifests.map_err(|e: Error| e.context(format!("table '{}'", snapshot.table.name)))?,
            snapshot: snapshot.clone(),
        })
    }

    /// Its SSTables, each with its size.
    #[must_use]
    pub fn sstables(&self) -> BTreeMap<SstableName, u64> {
        self.manifests.values().flat_map(|manifest| &manifest.sstables).map(|sstable| (sstable.name, sstable.size)).collect()
    }

    /// The backup called `name` that consists of these copies.
    ///
    /// # Errors
    /// `Internal` if a copy is missing.
    pub fn describe(
        &self,
        name: &str,
        manifests: &BTreeMap<TabletId, BackupObject>,
        sstables: &BTreeMap<SstableName, BackupObject>,
    ) -> Result<Backup> {
        let snapshot = &self.snapshot;
        let parts = snapshot.parts.iter().map(|part| {
            let (seq, manifest) = (self.manifests.get(&part.tablet)?.flushed, manifests.get(&part.tablet)?.clone());
            Some(Part { tablet: part.tablet, range: part.range.clone(), seq, manifest })
        });
        let copies = self.sstables().into_keys().map(|name| Some(Sstable { name, object: sstables.get(&name)?.clone() }));
        let incomplete = || Error::internal(format!("an object of table '{}' was not copied", snapshot.table.name));
        Ok(Backup {
            backup: name.to_owned(),
            begun_at: snapshot.begun_at,
            taken_at: snapshot.taken_at.unwrap_or(snapshot.begun_at),
            table: snapshot.table.as_ref().clone(),
            watermark: snapshot.watermark,
            parts: parts.collect::<Option<_>>().ok_or_else(incomplete)?,
            sstables: copies.collect::<Option<_>>().ok_or_else(incomplete)?,
            definition: None,
            protection: None,
        })
    }
}

/// A tablet as of a version. Every tablet has version 0, which is empty.
pub(super) fn at_version(manifest: &Manifest, version: &VersionMap) -> Result<Manifest> {
    if version.within(&manifest.range).entries().iter().any(|(_, seq)| *seq > Seq::ZERO) {
        return manifest.capped(version);
    }
    Manifest { floor: Seq::ZERO, points: Vec::new(), sstables: Vec::new(), history: None, ..manifest.clone() }.capped(version)
}
