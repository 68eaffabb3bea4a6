//! Staging files: an object is written under a temporary name beside its place, then linked or renamed.
//!
//! A process that is killed meanwhile leaves the file behind. No listing shows it, so garbage collection cannot delete it. A writer
//! therefore locks its staging file, and [`remove_abandoned`] deletes the files that are not locked.
//!
//! If a lock is not visible to another host, that host may delete a file that is in use. The put then fails and no object changes.

use object_store::PutPayload;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Stands between an object's name and a random number. `LocalFileSystem` does not list names that end in `#` and digits.
/// Files without this marker are never deleted: they may be a user's, or belong to a writer that does not lock.
const MARKER: &str = ".staging#";
/// An attempt fails only if [`remove_abandoned`] finds the file between its creation and its lock.
const MAX_CREATE_ATTEMPTS: usize = 8;
/// The bytes of one synced write. A read of the same disk may wait for that many.
const WRITE_THROUGH_BYTES: usize = 1 << 20;

/// A locked staging file. Dropping it removes its temporary name.
#[derive(Debug)]
pub(super) struct StagingFile {
    path: PathBuf,
    file: File,
}

impl StagingFile {
    /// Creates a staging file for the object at `place`.
    ///
    /// The suffix is random because process ids repeat across containers and hosts that share the folder.
    pub(super) fn create(place: &Path) -> io::Result<Self> {
        for _ in 0..MAX_CREATE_ATTEMPTS {
            let mut name = place.as_os_str().to_owned();
            name.push(format!("{MARKER}{}", rand::random::<u64>()));
            let file = File::create_new(&name)?;
            let staging = Self { path: name.into(), file };
            // Other errors mean that the file system has no locks. `remove_abandoned` then cannot lock the file either.
            let contended = matches!(staging.file.try_lock(), Err(TryLockError::WouldBlock));
            if !contended && staging.path.try_exists()? {
                return Ok(staging);
            }
        }
        Err(io::Error::other("another process keeps deleting new staging files"))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn write_at(&self, mut offset: u64, payload: &PutPayload) -> io::Result<()> {
        for part in payload.iter() {
            self.file.write_all_at(part, offset)?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    /// Writes and syncs in small steps, and evicts each from the page cache.
    pub(super) fn write_through(&self, mut offset: u64, payload: &PutPayload) -> io::Result<()> {
        for step in payload.iter().flat_map(|part| part.chunks(WRITE_THROUGH_BYTES)) {
            self.file.write_all_at(step, offset)?;
            self.file.sync_data()?;
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
            offset += step.len() as u64;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl Drop for StagingFile {
    fn drop(&mut self) {
        // A rename has removed the name already. After any other failure, `remove_abandoned` tries again.
        let _ = fs::remove_file(&self.path);
    }
}

/// Deletes the unlocked staging files in `folder` and below. Failures are ignored, because the folder may be read-only.
pub(super) fn remove_abandoned(folder: &Path) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    for entry in entries.flatten() {
        let Ok(kind) = entry.file_type() else { continue };
        if kind.is_dir() {
            remove_abandoned(&entry.path());
        } else if kind.is_file() && entry.file_name().to_str().is_some_and(is_staging_name) {
            remove_if_unlocked(&entry.path());
        }
    }
}

fn is_staging_name(name: &str) -> bool {
    name.rsplit_once(MARKER).is_some_and(|(_, number)| !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit()))
}

fn remove_if_unlocked(path: &Path) {
    let Ok(file) = File::open(path) else { return };
    // The lock is held until the name is gone, so a writer that has not locked the file yet notices the deletion.
    if file.try_lock_shared().is_ok() && fs::remove_file(path).is_ok() {
        tracing::debug!(path = %path.display(), "deleted an abandoned staging file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_staging_files_without_a_writer_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("a/b");
        fs::create_dir_all(&folder).unwrap();
        let (live, dead) = (StagingFile::create(&folder.join("x")).unwrap(), StagingFile::create(&folder.join("x")).unwrap());
        // A killed writer may have linked its object already. Its lock ends with its process.
        fs::hard_link(dead.path(), folder.join("x")).unwrap();
        dead.file.unlock().unwrap();
        let others = ["notes#1", "x.staging#", "x.staging#1a"];
        others.iter().for_each(|name| fs::write(folder.join(name), "kept").unwrap());
        remove_abandoned(dir.path());
        assert!(!dead.path().exists());
        assert!(live.path().exists() && folder.join("x").exists());
        assert!(others.iter().all(|name| folder.join(name).exists()));
    }
}
