//! The open file of a WAL segment, with preallocation.
//!
//! An fdatasync after an append must also persist the file's new size and extents, which costs a journal commit or an inode write.
//! Small groups therefore overwrite zeros that an earlier commit has written. `fallocate` would not help, because the first write to
//! each of its blocks changes the extent.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The zeros that are written ahead at a time.
const PREALLOCATION_BYTES: u64 = 256 << 10;
/// A larger group preallocates nothing. Writing its bytes twice would cost more than the change of metadata.
const MAX_SMALL_GROUP_BYTES: usize = 32 << 10;
/// The size of one write of zeros. Linux caches a larger write in larger folios, and each sync walks the whole folio.
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// A segment that is being written. The file holds only zeros after [`Self::written`].
#[derive(Debug)]
pub(super) struct SegmentFile {
    file: File,
    written: u64,
    /// The end of the zeros. It is at most `written` if there are none.
    allocated: u64,
    /// Nothing is preallocated beyond this size.
    max_bytes: u64,
}

impl SegmentFile {
    /// Creates the file, and makes its `header` durable.
    pub(super) fn create(path: &Path, header: &[u8], max_bytes: u64) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create_new(true).open(path)?;
        file.write_all_at(header, 0)?;
        file.sync_all()?;
        Ok(Self { file, written: header.len() as u64, allocated: 0, max_bytes })
    }

    /// The bytes of the header and the groups.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Appends a group, without a sync.
    pub(super) fn append(&mut self, group: &[u8]) -> io::Result<()> {
        self.file.write_all_at(group, self.written)?;
        self.written += group.len() as u64;
        if self.written >= self.allocated && group.len() <= MAX_SMALL_GROUP_BYTES {
            self.preallocate();
        }
        Ok(())
    }

    /// Overwrites the first bytes, without a sync.
    pub(super) fn overwrite_start(&self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, 0)
    }

    /// Ends the file after its groups, and stops preallocation. Readers look for the footer at the end of the file.
    pub(super) fn truncate(&mut self) -> io::Result<()> {
        (self.allocated, self.max_bytes) = (0, 0);
        self.file.set_len(self.written)
    }

    /// Makes the content and the size durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// A failure is ignored, because a disk without room for the zeros may still have room for groups.
    fn preallocate(&mut self) {
        let end = (self.written + PREALLOCATION_BYTES).min(self.max_bytes);
        self.allocated = self.written;
        while self.allocated < end {
            let bytes = (end - self.allocated).min(ZEROS.len() as u64);
            if self.file.write_all_at(&ZEROS[..bytes as usize], self.allocated).is_err() {
                return;
            }
            self.allocated += bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_groups_rarely_change_the_size_and_the_end_has_no_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let size = || std::fs::metadata(&path).unwrap().len();
        let (mut file, mut expected) = (SegmentFile::create(&path, b"header", 600 << 10).unwrap(), b"header".to_vec());
        let mut sizes = Vec::new();
        for group in (1..=250_u8).map(|byte| vec![byte; 2_200]) {
            file.append(&group).unwrap();
            expected.extend(group);
            sizes.push(size());
        }
        sizes.dedup();
        assert_eq!((sizes.len(), size()), (3, 600 << 10));
        file.truncate().unwrap();
        file.append(b"footer").unwrap();
        expected.extend(b"footer");
        assert!(std::fs::read(&path).unwrap() == expected);
    }

    #[test]
    fn large_groups_are_written_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let mut file = SegmentFile::create(&path, b"header", u64::MAX).unwrap();
        file.append(&vec![1; MAX_SMALL_GROUP_BYTES + 1]).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), file.written());
    }
}
