//! Free space of a local file system, and the thresholds that keep Stele from filling it.
//!
//! Clients' writes stop first, and large objects next. What remains is for the metadata that a start and a drop write.

use std::io;
use std::path::Path;

/// Clients' writes stop below this much free space. A small file system keeps an eighth of its size instead.
const MAX_HEADROOM_BYTES: u64 = 64 << 20;
/// An object up to this size is written as long as it fits.
const SMALL_OBJECT_BYTES: u64 = 64 << 10;

/// The space of one file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    /// Bytes that an unprivileged process can still write.
    pub free: u64,
    /// The free bytes below which clients' writes are rejected.
    pub headroom: u64,
}

impl FreeSpace {
    /// The file system that holds `path`. `None` if it cannot be asked, or reports no size.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let found = rustix::fs::statvfs(path).ok().filter(|found| found.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Some(Self { free: bytes(found.f_bavail), headroom: MAX_HEADROOM_BYTES.min(bytes(found.f_blocks) / 8) })
    }

    /// Whether clients' writes must stop.
    #[must_use]
    pub fn is_low(self) -> bool {
        self.free < self.headroom
    }

    /// The size of the file that a process keeps, and deletes if it starts on a disk that something else has filled.
    #[must_use]
    pub fn reserve(self) -> u64 {
        self.headroom / 4
    }

    fn admits(self, bytes: u64) -> bool {
        bytes <= SMALL_OBJECT_BYTES || self.free >= bytes + self.reserve()
    }
}

/// Refuses a large write that would use up the space for metadata.
pub(super) fn check_room(folder: &Path, bytes: usize) -> io::Result<()> {
    if bytes as u64 <= SMALL_OBJECT_BYTES || FreeSpace::of(folder).is_none_or(|space| space.admits(bytes as u64)) {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full: purge a table or enlarge the volume"))
}

/// Allocates the blocks of a new file without writing them.
///
/// # Errors
/// Those of the file system, which may not support it.
pub fn allocate(file: &std::fs::File, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stop_before_large_objects_and_small_ones_never() {
        let with = |mib: u64| FreeSpace { free: mib << 20, headroom: MAX_HEADROOM_BYTES };
        assert!(!with(64).is_low() && with(63).is_low());
        assert!(with(63).admits(8 << 20) && !with(20).admits(8 << 20) && with(0).admits(1000));
    }
}
