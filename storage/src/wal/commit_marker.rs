//! The commit marker of a WAL on disk: a file beside its folder with the position of the last synced group.
//!
//! Segments cannot prove where they end, because damage there looks like a torn write. The writer therefore overwrites the marker after
//! each sync, before it acknowledges. It never syncs the marker, so after a power loss the marker may lag, but it is never ahead.

use crate::format::{LogName, names};
use common::envelope::{self, Magic};
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

const MAGIC: Magic = *b"STLC";
const FORMAT: u16 = 1;

/// The numbers are little-endian, so that each version has the same length.
#[derive(Serialize, Deserialize)]
struct Stored {
    inode: [u8; 8],
    segment: [u8; 8],
    group: [u8; 8],
}

/// The marker of the WAL that is being written.
#[derive(Debug)]
pub(super) struct CommitMarker {
    file: File,
    inode: u64,
}

impl CommitMarker {
    pub(super) fn create(log_dir: &Path, log: LogName) -> Result<Self> {
        let path = names::commit_marker(log_dir, log);
        let marker = File::create(&path).and_then(|file| Ok(Self { inode: file.metadata()?.ino(), file }));
        marker.map_err(|e| Error::unavailable(format!("cannot create '{}': {e}", path.display())))
    }

    /// Records a synced group. A failure is ignored, because the marker may lag.
    pub(super) fn advance(&self, segment: u64, group: u64) {
        let stored = Stored { inode: self.inode.to_le_bytes(), segment: segment.to_le_bytes(), group: group.to_le_bytes() };
        if let Ok(bytes) = envelope::encode(MAGIC, FORMAT, &stored) {
            let _ = self.file.write_all_at(&bytes, 0);
        }
    }
}

/// A group that a dead WAL must have.
#[derive(Clone, Debug)]
pub(crate) struct LastCommit {
    pub(super) segment: u64,
    pub(super) group: u64,
    pub(super) marker: PathBuf,
}

impl LastCommit {
    /// `None` without a readable marker. Also for a file copy of one, because the segments may have been copied earlier.
    pub(crate) fn read(log_dir: &Path, log: LogName) -> Option<Self> {
        let (marker, mut bytes) = (names::commit_marker(log_dir, log), Vec::new());
        let mut file = File::open(&marker).ok()?;
        file.read_to_end(&mut bytes).ok()?;
        let Stored { inode, segment, group } = envelope::decode(MAGIC, FORMAT, &bytes).ok()?;
        let is_original = file.metadata().ok()?.ino() == u64::from_le_bytes(inode);
        is_original.then_some(Self { segment: u64::from_le_bytes(segment), group: u64::from_le_bytes(group), marker })
    }

    /// What an operator can do if the group is lost.
    pub(super) fn remedy(&self) -> String {
        format!("put the file back, or delete '{}' and restart the server to give up the writes from there on", self.marker.display())
    }
}
