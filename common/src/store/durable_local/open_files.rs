//! Keeps the files of recent range reads open. Opening a file costs as much as reading a block from the page cache.
//!
//! A file is opened again if it was deleted, replaced or renamed. All are closed within a second, which frees the space of deleted ones.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Further files are opened for each read.
const MAX_FILES: usize = 64;
const MAX_OPEN_TIME: Duration = Duration::from_secs(1);

/// A file's number of links, and the time of its last change of status.
type Status = (u64, i64, i64);
type ByPath = HashMap<PathBuf, (Arc<File>, Status)>;

/// The open files of one store. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenFiles(Arc<Mutex<ByPath>>);

/// Closes the files when it is dropped, also if its runtime ends.
struct Closer(OpenFiles);

impl Drop for Closer {
    fn drop(&mut self) {
        // Closing a deleted file can take long, so the lock is released first.
        let files = std::mem::take(&mut *self.0.0.lock());
        drop(files);
    }
}

impl OpenFiles {
    /// The file at `path`. It must be called on a runtime.
    pub(super) fn open(&self, path: &Path) -> io::Result<Arc<File>> {
        let kept = self.0.lock().get(path).cloned();
        if let Some((file, before)) = &kept
            && status(file).is_ok_and(|now| now == *before)
        {
            return Ok(file.clone());
        }
        let file = Arc::new(File::open(path)?);
        let status @ (links, ..) = status(&file)?;
        let mut files = self.0.lock();
        let is_first = files.is_empty();
        if links > 0 && (kept.is_some() || files.len() < MAX_FILES) {
            files.insert(path.to_owned(), (file.clone(), status));
        }
        drop(files);
        if is_first {
            let closer = Closer(self.clone());
            tokio::spawn(async move {
                tokio::time::sleep(MAX_OPEN_TIME).await;
                drop(closer);
            });
        }
        Ok(file)
    }
}

fn status(file: &File) -> io::Result<Status> {
    file.metadata().map(|found| (found.nlink(), found.ctime(), found.ctime_nsec()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[tokio::test(start_paused = true)]
    async fn a_file_stays_open_for_a_second_unless_it_changes() {
        let (folder, files) = (tempfile::tempdir().unwrap(), OpenFiles::default());
        let [path, other] = ["path", "other"].map(|name| folder.path().join(name));
        fs::write(&path, "1").unwrap();
        let first = files.open(&path).unwrap();
        assert!(Arc::ptr_eq(&first, &files.open(&path).unwrap()));
        fs::write(&other, "22").unwrap();
        fs::rename(&other, &path).unwrap();
        assert_eq!(files.open(&path).unwrap().metadata().unwrap().len(), 2);
        fs::hard_link(&path, &other).unwrap();
        let linked = Arc::downgrade(&files.open(&path).unwrap());
        fs::remove_file(&path).unwrap();
        assert_eq!(files.open(&path).unwrap_err().kind(), io::ErrorKind::NotFound);
        tokio::time::sleep(2 * MAX_OPEN_TIME).await;
        assert_eq!(linked.strong_count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_open_files_is_bounded() {
        let (folder, files) = (tempfile::tempdir().unwrap(), OpenFiles::default());
        for path in (0..2 * MAX_FILES).map(|name| folder.path().join(name.to_string())) {
            fs::write(&path, "1").unwrap();
            files.open(&path).unwrap();
        }
        assert_eq!(files.0.lock().len(), MAX_FILES);
    }
}
