//! Repair in place: finds a repository's copies of the cluster's SSTables, and writes them back.

use super::repository::{Repository, SSTABLES};
use super::write::{known_sstables, sstable_path};
use crate::backup::transfer::{self, Progress, SstableCopy};
use common::Result;
use common::ids::TabletId;
use common::store::SharedStore;
use protocol::catalog::backups::BackupSummary;
use storage::format::SstableRef;

impl Repository {
    /// The copies that it has of some SSTables. `newest` is a backup of their cluster, because other clusters reuse the names.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn copies_of(&self, sstables: &[SstableRef], newest: &BackupSummary) -> Result<Vec<SstableCopy>> {
        let (known, present) = (known_sstables(self, Some(newest)).await?, self.sizes(SSTABLES).await?);
        let copy = |&SstableRef { name, size, .. }: &SstableRef| {
            let path = known.get(&name).map_or_else(|| sstable_path(&newest.cluster, &name), |object| object.path.clone());
            (present.get(&path) == Some(&size)).then_some(SstableCopy { name, size, path, may_exist: true })
        };
        Ok(sstables.iter().filter_map(copy).collect())
    }

    /// Replaces an SSTable of `tablet` in `store` by its copy, if it is missing or damaged. Returns whether it was.
    ///
    /// # Errors
    /// `Corrupt` if the copy is damaged too; `FailedPrecondition` if the tablet has given the SSTable up; `Unavailable`.
    pub async fn repair(&self, store: &SharedStore, tablet: TabletId, copy: &SstableCopy, progress: &Progress) -> Result<bool> {
        transfer::put_back(&self.store, store, tablet, copy, progress).await.map_err(|e| self.context(e))
    }
}
