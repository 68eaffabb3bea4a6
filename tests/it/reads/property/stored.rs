//! Where a table's rows are stored, read from the manifests in the object store of `stele up`.

use crate::support::{Cluster, wait_for};
use std::fs;
use std::path::PathBuf;
use storage::format::{SstableName, SstableRef};

/// The manifests of a table that has one tablet.
pub struct Stored {
    pub tablet: u64,
    manifests: PathBuf,
}

impl Stored {
    pub fn of(cluster: &Cluster, table: &str) -> Self {
        let tablets = cluster.http().get(&format!("/v1/admin/tablets?table={table}"));
        let tablet = tablets["tablets"][0]["id"].as_u64().unwrap();
        Self { tablet, manifests: cluster.dir().join(format!("data/bucket/tablets/{tablet}/manifest")) }
    }

    /// The SSTables in the newest manifest.
    pub fn live(&self) -> Vec<SstableName> {
        wait_for("a manifest", || self.versions().pop()).iter().map(|sstable| sstable.name).collect()
    }

    /// The largest SSTable that a run has staged. Its seq was given after it was written.
    pub fn staged(&self) -> Option<SstableName> {
        let staged = self.versions().into_iter().flatten().filter(|sstable| sstable.given.is_some());
        staged.max_by_key(|sstable| sstable.rows).map(|sstable| sstable.name)
    }

    /// The SSTables of each manifest version, oldest first. Skips temporary files and versions that are being deleted.
    fn versions(&self) -> Vec<Vec<SstableRef>> {
        let entries = fs::read_dir(&self.manifests).into_iter().flatten().flatten();
        let mut paths: Vec<_> =
            entries.filter(|entry| entry.file_name().to_string_lossy().parse::<u64>().is_ok()).map(|entry| entry.path()).collect();
        paths.sort();
        let read = paths.iter().filter_map(|path| fs::read(path).ok());
        read.map(|bytes| storage::inspect::manifest(&bytes).unwrap().1.sstables).collect()
    }
}
