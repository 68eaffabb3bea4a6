//! The manifest: the files of the current version for readers, and the marker for writers.

use serde::{Deserialize, Serialize};

pub const FORMAT: u32 = 1;
/// Fewer changes than these are not worth a new snapshot.
const MIN_COMPACTED_ROWS: usize = 100_000;
const MIN_COMPACTED_FILES: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// The number in its name. An empty folder has 0.
    pub sequence: u64,
    pub owner: String,
    pub epoch: u64,
    pub checkpoint: Option<String>,
    /// The table's version that `files` hold. It is `None` until the first snapshot is complete.
    pub version: Option<u64>,
    /// The names of the key columns.
    pub key: Vec<String>,
    /// The files of the snapshot, and then those of changes.
    pub files: Vec<DataFile>,
    /// How many of `files` are the snapshot.
    pub snapshot_files: usize,
    /// The files of an unfinished pass.
    pub pending: Vec<DataFile>,
    /// The inputs of the last merge, which readers may still have open.
    pub retired: Vec<DataFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    /// The path from the export's folder.
    pub path: String,
    pub rows: usize,
    pub bytes: usize,
}

impl Manifest {
    /// Whether the changes have outgrown the snapshot. The cost of a new one is then proportional to that of the changes.
    pub fn needs_compaction(&self) -> bool {
        let (snapshot, changes) = self.files.split_at(self.snapshot_files);
        rows(changes) > rows(snapshot).max(MIN_COMPACTED_ROWS) || changes.len() > snapshot.len().max(MIN_COMPACTED_FILES)
    }
}

pub fn rows(files: &[DataFile]) -> usize {
    files.iter().map(|file| file.rows).sum()
}
