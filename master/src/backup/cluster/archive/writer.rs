//! The archive's writer: collects the tails of all tablets in packs, copies new SSTables, and writes cuts.

use super::cuts::{ArchivedTable, CutName, StoredCut, TailRef, pack_path, usable_cuts};
use crate::backup::capture;
use crate::backup::cluster::repository::{Repository, SSTABLES, stored_state, to_json};
use crate::backup::cluster::write::{known_sstables, sstable_path};
use crate::backup::table::{BackupObject, Sstable};
use crate::backup::transfer::{self, Progress, SstableCopy};
use crate::offload;
use crate::state::{ByTable, ClusterState};
use bytes::Bytes;
use common::ids::{Seq, TableId, TabletId};
use common::objects::SstableName;
use common::store::{SharedStore, nonce};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use protocol::catalog::backups::BackupSummary;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::Tail;
use storage::format::Manifest;

/// A pack of this size is written before its cut is finished.
const PACK_BYTES: usize = 32 << 20;
/// A tablet's tails are replaced by one when they are 1 to 2 times this many. The limit varies, so that tablets take turns.
const MAX_TAILS: u64 = 64;
/// The cuts of a segment.
const SEGMENT_CUTS: usize = 75;

/// A cut that is being archived.
#[derive(Debug)]
pub struct ArchiveCut {
    /// The masters' state.
    pub state: ClusterState,
    /// A time before that state was taken.
    pub at: Micros,
    /// A time after all versions were taken.
    pub until: Micros,
    /// The version of each table. System tables have none.
    pub tables: BTreeMap<TableId, Option<VersionMap>>,
    /// Why the other tables are left out, by name.
    pub omitted: BTreeMap<String, String>,
}

impl ArchiveCut {
    /// Leaves a table out. A dropped one does not make the cut incomplete.
    pub fn omit(&mut self, table: TableId, why: &Error) {
        self.tables.remove(&table);
        if let Some(table) = self.state.tables.get(&table).filter(|table| table.dropped.is_none()) {
            self.omitted.entry(table.name.clone()).or_insert_with(|| why.message.clone());
        }
    }
}

/// What the archive has of a tablet.
struct Followed {
    manifest: Manifest,
    /// See [`ClusterState::history_of`].
    history: u64,
    /// Consecutive tails, each with its last seq.
    tails: Vec<(Seq, TailRef)>,
}

#[derive(Default)]
struct Segment {
    /// The time and the content of its first cut.
    first: Option<(Micros, Arc<Vec<u8>>)>,
    cuts: usize,
    paths: BTreeSet<String>,
}

/// Writes the cuts of one leader to one repository. It stays valid if a call fails or is cancelled.
pub struct Archiver {
    repository: Repository,
    /// The newest backup when the segment began.
    backup: BackupSummary,
    tablets: BTreeMap<TabletId, Followed>,
    /// The verified copies in the repository.
    sstables: BTreeMap<SstableName, BackupObject>,
    /// The number and the content of the next pack.
    pack: (u64, Vec<u8>),
    segment: Segment,
}

impl Archiver {
    /// Continues after the cluster's newest backup, and reuses the SSTables of the newest cut.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn open(repository: Repository, backup: &BackupSummary) -> Result<Self> {
        let mut sstables = known_sstables(&repository, Some(backup)).await?;
        if let Some(last) = usable_cuts(&repository, std::slice::from_ref(backup)).await?.pop() {
            match last.read(&repository).await {
                Err(e) if e.kind == ErrorKind::Corrupt => {}
                cut => sstables.extend(cut?.sstables.into_iter().map(|sstable| (sstable.name, sstable.object))),
            }
        }
        let present = repository.sizes(SSTABLES).await?;
        sstables.retain(|_, object| present.get(&object.path) == Some(&object.size));
        Ok(Self { repository, backup: backup.clone(), tablets: BTreeMap::new(), sstables, pack: new_pack(), segment: Segment::default() })
    }

    /// Its repository.
    #[must_use]
    pub fn repository(&self) -> &Repository {
        &self.repository
    }

    /// The objects that its segment needs, and those that later cuts may name without writing them.
    #[must_use]
    pub fn paths(&self) -> BTreeSet<String> {
        let packs: BTreeSet<u64> = self.tablets.values().flat_map(|tablet| &tablet.tails).map(|(_, tail)| tail.0).collect();
        let sstables = self.sstables.values().map(|object| &object.path);
        sstables.chain(&self.segment.paths).cloned().chain(packs.into_iter().map(pack_path)).collect()
    }

    /// Begins a new segment if one is due. That shrinks [`Self::paths`], so no deletion may be running.
    pub fn roll(&mut self, newest: &BackupSummary) {
        if newest.id != self.backup.id {
            // An idle tablet would keep its pack for ever, with the erased rows of other tablets.
            (self.backup, self.tablets, self.pack, self.segment) = (newest.clone(), BTreeMap::new(), new_pack(), Segment::default());
        } else if self.segment.cuts >= SEGMENT_CUTS {
            self.segment = Segment::default();
        }
    }

    /// Forgets the tablets whose tails cannot continue in `state`. Returns the last archived seq of the others.
    pub fn cursors(&mut self, state: &ClusterState) -> BTreeMap<TabletId, Seq> {
        self.tablets.retain(|id, known| {
            state.tablets.get(id).is_some_and(|now| now.epoch == known.manifest.epoch && state.history_of(now.table) == known.history)
                && (known.tails.len() as u64) < MAX_TAILS + id.0 % MAX_TAILS
        });
        self.tablets.iter().map(|(id, known)| (*id, known.manifest.flushed)).collect()
    }

    /// Adds the encoded tail that follows a tablet's cursor.
    ///
    /// # Errors
    /// `Unavailable` if another owner has sent it; those of a version that the tablet lacks.
    pub async fn add(&mut self, cut: &ArchiveCut, encoded: Bytes) -> Result<()> {
        let bytes = encoded.clone();
        let decode = move || Tail::decode(&bytes).and_then(|tail| Ok((tail.manifest()?, tail.first_unflushed())));
        let (manifest, first_unflushed) = offload::run(encoded.len() > offload::LARGE_BYTES, decode).await?;
        let id = manifest.tablet;
        if cut.state.tablets.get(&id).is_none_or(|tablet| tablet.epoch != manifest.epoch) {
            return Err(Error::unavailable(format!("tablet {id} has a new owner")));
        }
        if let Some(Some(version)) = cut.tables.get(&manifest.table) {
            capture::at_version(&manifest, version)?;
        }
        if self.tablets.get(&id).is_some_and(|known| known.manifest == manifest) {
            return Ok(());
        }
        let (_, sealed) = self.repository.seal(move || Ok(encoded.into()), Arc::default()).await?;
        let mut tails = self.tablets.remove(&id).map(|known| known.tails).unwrap_or_default();
        tails.retain(|(last, _)| *last >= first_unflushed);
        tails.push((manifest.flushed, TailRef(self.pack.0, self.pack.1.len() as u64, sealed.len() as u64)));
        self.pack.1.extend_from_slice(&sealed);
        self.tablets.insert(id, Followed { history: cut.state.history_of(manifest.table), manifest, tails });
        Ok(())
    }

    /// Writes the pack if it is full.
    ///
    /// # Errors
    /// `Unavailable`, which voids the cut.
    pub async fn make_room(&mut self) -> Result<()> {
        if self.pack.1.len() < PACK_BYTES { Ok(()) } else { self.write_pack().await }
    }

    async fn write_pack(&mut self) -> Result<()> {
        // The cursors are void unless the write succeeds.
        let ((number, content), tablets) = (std::mem::replace(&mut self.pack, new_pack()), std::mem::take(&mut self.tablets));
        if !content.is_empty() {
            self.repository.write(&pack_path(number), content.into()).await?;
        }
        self.tablets = tablets;
        Ok(())
    }

    /// Copies the new SSTables of the added tails from the cluster's store. A table with a damaged one leaves the cut.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn copy_sstables(&mut self, store: &SharedStore, cut: &mut ArchiveCut) -> Result<()> {
        let manifests: Vec<&Manifest> =
            self.tablets.values().map(|known| &known.manifest).filter(|m| cut.tables.contains_key(&m.table)).collect();
        let mut live: BTreeMap<_, _> = manifests.iter().flat_map(|m| &m.sstables).map(|sstable| (sstable.name, sstable.size)).collect();
        let is_omitted =
            |home| cut.state.tablets.get(&home).map_or(!cut.omitted.is_empty(), |tablet| !cut.tables.contains_key(&tablet.table));
        self.sstables.retain(|name, _| live.remove(name).is_some() || is_omitted(name.home));
        let copy = |(name, size)| SstableCopy { name, size, path: sstable_path(&self.backup.cluster, &name), may_exist: true };
        let copies: Vec<_> = live.into_iter().map(copy).collect();
        let unlimited = Progress::new(0, |_| Ok(()));
        for (name, outcome) in transfer::copy_intact_sstables(store, &self.repository.store, copies, &unlimited).await? {
            match outcome {
                Ok(object) => drop(self.sstables.insert(name, object)),
                Err(e) => manifests.iter().filter(|m| m.sstables.iter().any(|s| s.name == name)).for_each(|m| cut.omit(m.table, &e)),
            }
        }
        Ok(())
    }

    /// Writes the pack and then the cut, whose tails were added and whose SSTables were copied.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn write(&mut self, cut: &ArchiveCut, ledger_version: u64) -> Result<()> {
        self.write_pack().await?;
        let (segment, base) = self.segment.first.clone().unwrap_or((cut.at, Arc::default()));
        let name =
            CutName { at: cut.at, until: cut.until, segment, is_complete: cut.omitted.is_empty(), cluster: self.backup.cluster.clone() };
        self.segment.paths = self.paths();
        self.segment.paths.insert(name.path());
        self.segment.cuts += 1;
        let stored = StoredCut {
            state: stored_state(&cut.state),
            ledger_version,
            omitted: cut.omitted.keys().cloned().collect(),
            sstables: self.sstables.iter().map(|(name, object)| Sstable { name: *name, object: object.clone() }).collect(),
            tables: self.tables(cut).ok_or_else(|| Error::internal("a tablet of the cut was not archived"))?,
            paths: self.segment.paths.clone(),
        };
        let (plain, sealed) = self.repository.seal(move || to_json(&stored), base).await?;
        self.repository.write(&name.path(), sealed).await?;
        self.segment.first.get_or_insert((cut.at, Arc::new(plain)));
        Ok(())
    }

    fn tables(&self, cut: &ArchiveCut) -> Option<BTreeMap<TableId, ArchivedTable>> {
        let (by_table, mut tables) = (ByTable::of(&cut.state), BTreeMap::new());
        let tails = |id: TabletId| Some(Vec::from_iter(self.tablets.get(&id)?.tails.iter().map(|(_, tail)| *tail)));
        for (table, version) in &cut.tables {
            let tablets = by_table.tablets(*table).map(tails).collect::<Option<_>>()?;
            tables.insert(*table, ArchivedTable { version: version.clone(), tablets });
        }
        Some(tables)
    }
}

fn new_pack() -> (u64, Vec<u8>) {
    (nonce() as u64, Vec::new())
}
