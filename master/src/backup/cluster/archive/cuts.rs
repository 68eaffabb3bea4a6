//! The stored cuts of the archive: their names, their content, and which of them are kept.
//!
//! Cuts form *segments*. Each cut is compressed against the first of its segment, and a segment expires as a whole.

use crate::backup::cluster::repository::{Repository, from_json};
use crate::backup::table::Sstable;
use crate::state::ClusterState;
use common::Result;
use common::ids::TableId;
use common::time::Micros;
use common::version::VersionMap;
use protocol::catalog::backups::{BackupSummary, MAX_ARCHIVE_GAP, RestorableTimes};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const ARCHIVE: &str = "archive";
const CUTS: &str = "archive/cuts";

/// What the name of a cut says.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CutName {
    /// It has every write that was acknowledged before.
    pub at: Micros,
    /// It has no later write.
    pub until: Micros,
    /// `at` of the first cut of its segment.
    pub segment: Micros,
    /// Whether it has all tables.
    pub is_complete: bool,
    pub cluster: String,
}

impl CutName {
    pub fn path(&self) -> String {
        format!("{}/{}-{}-{}", self.folder(), self.at.0, self.until.0, u8::from(self.is_complete))
    }

    fn folder(&self) -> String {
        format!("{CUTS}/{}/{}", self.cluster, self.segment.0)
    }

    fn parse(path: &str) -> Option<Self> {
        let (cluster, numbers) = path.strip_prefix(CUTS)?.strip_prefix('/')?.split_once('/')?;
        let numbers: Vec<i64> = numbers.split(['/', '-']).map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let [segment, at, until, complete] = <[i64; 4]>::try_from(numbers).ok()?;
        Some(Self {
            at: Micros(at),
            until: Micros(until),
            segment: Micros(segment),
            is_complete: complete == 1,
            cluster: cluster.to_owned(),
        })
    }

    /// Whether a restore to `time` may take it.
    pub fn serves(&self, time: Micros) -> bool {
        time == self.at || (self.until..=self.until.after(MAX_ARCHIVE_GAP)).contains(&time)
    }

    /// The backup that it follows. `None` if another cluster had taken the repository over. `backups` are oldest first.
    pub fn backup<'a>(&self, backups: &'a [BackupSummary]) -> Option<&'a BackupSummary> {
        backups.iter().rfind(|backup| backup.begun_at <= self.at).filter(|backup| backup.cluster == self.cluster)
    }

    pub async fn read(&self, repository: &Repository) -> Result<StoredCut> {
        let mut base = Arc::default();
        // If the first cut is missing, the others fail to decompress.
        if let Some(first) = listed(repository, &self.folder()).await?.first().filter(|_| self.at != self.segment).map(Self::path) {
            base = Arc::new(repository.unseal(&first, repository.read(&first).await?, Arc::default(), Ok).await?);
        }
        let path = self.path();
        let mut cut: StoredCut = repository.unseal(&path, repository.read(&path).await?, base, |plain| from_json(&plain)).await?;
        crate::upgrade::repair_state(&mut cut.state);
        Ok(cut)
    }
}

/// Where a sealed tail lies: the number of its pack, its offset and its length.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct TailRef(pub u64, pub u64, pub u64);

pub(super) fn pack_path(number: u64) -> String {
    format!("{ARCHIVE}/packs/{number:016x}")
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ArchivedTable {
    /// `None` for a system table, of which all archived rows count.
    pub version: Option<VersionMap>,
    /// The tails of each tablet, oldest first.
    pub tablets: Vec<Vec<TailRef>>,
}

/// The content of a cut.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredCut {
    pub state: ClusterState,
    /// The repository's ledger has at least this version.
    pub ledger_version: u64,
    /// The names of the tables that it lacks.
    pub omitted: Vec<String>,
    /// Sorted by name.
    pub sstables: Vec<Sstable>,
    pub(super) tables: BTreeMap<TableId, ArchivedTable>,
    /// The objects that its segment needs so far.
    pub(super) paths: BTreeSet<String>,
}

/// Oldest first.
async fn listed(repository: &Repository, folder: &str) -> Result<Vec<CutName>> {
    let mut cuts: Vec<_> = repository.sizes(folder).await?.keys().filter_map(|path| CutName::parse(path)).collect();
    cuts.sort();
    Ok(cuts)
}

/// The cuts that follow one of these backups. Both are oldest first.
pub async fn usable_cuts(repository: &Repository, backups: &[BackupSummary]) -> Result<Vec<CutName>> {
    let mut cuts = listed(repository, CUTS).await?;
    let segments: BTreeSet<Micros> = cuts.iter().map(|cut| cut.at).collect();
    cuts.retain(|cut| segments.contains(&cut.segment) && cut.backup(backups).is_some());
    Ok(cuts)
}

/// The objects of the segments that began after the second newest backup. The restore points of the backups cover earlier times.
pub async fn kept_paths(repository: &Repository, backups: &[BackupSummary]) -> Result<BTreeSet<String>> {
    let last_two = &backups[backups.len().saturating_sub(2)..];
    let mut cuts = usable_cuts(repository, last_two).await?;
    cuts.retain(|cut| last_two.iter().any(|backup| backup.begun_at <= cut.segment));
    let mut paths: BTreeSet<String> = cuts.iter().map(CutName::path).collect();
    let last_cuts: BTreeMap<Micros, CutName> = cuts.into_iter().map(|cut| (cut.segment, cut)).collect();
    for cut in last_cuts.into_values() {
        paths.extend(cut.read(repository).await?.paths);
    }
    Ok(paths)
}

impl Repository {
    /// The times to which the archive can restore the whole cluster. `backups` are oldest first.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn archived_times(&self, backups: &[BackupSummary]) -> Result<Vec<RestorableTimes>> {
        let mut cuts = usable_cuts(self, backups).await?;
        cuts.retain(|cut| cut.is_complete);
        let runs = cuts.chunk_by(|cut, next| next.at <= cut.at.after(MAX_ARCHIVE_GAP));
        Ok(runs.filter_map(|run| Some(RestorableTimes { from: run.first()?.at, to: run.last()?.at })).collect())
    }
}
