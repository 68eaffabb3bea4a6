//! The run marker of `stele up`: a file that tells a restart after a crash from a start on a copy that was taken while it ran.
//!
//! The file exists while the process runs, and holds its own inode number and creation time. A copy of the file has other ones.

use anyhow::{Context, Result};
use std::fs::{self, File, Metadata};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const FILE: &str = "running";

/// The marker of this run.
#[derive(Debug)]
pub struct RunMarker(PathBuf);

impl RunMarker {
    /// Whether the folder was copied while its process ran, or after a crash. The original may then have later writes.
    pub fn is_copied(dir: &Path) -> bool {
        let path = dir.join(FILE);
        let found = fs::read_to_string(&path).and_then(|text| Ok((text, fs::metadata(&path)?)));
        found.is_ok_and(|(text, file)| !text.is_empty() && text != fingerprint(&file))
    }

    /// Replaces the marker of an earlier run.
    pub fn create(dir: &Path) -> Result<Self> {
        let path = dir.join(FILE);
        let _ = fs::remove_file(&path);
        let write = || -> std::io::Result<()> {
            let mut file = File::create(&path)?;
            let text = fingerprint(&file.metadata()?);
            file.write_all(text.as_bytes())
        };
        write().with_context(|| format!("cannot write '{}'", path.display()))?;
        Ok(Self(path))
    }

    /// Records a clean shutdown, after which a copy is as good as the folder.
    pub fn remove(self) {
        let _ = fs::remove_file(self.0);
    }
}

fn fingerprint(file: &Metadata) -> String {
    let created = file.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    format!("{} {}\n", file.ino(), created.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_copy_of_a_running_folder_counts() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let marker = RunMarker::create(original.path()).unwrap();
        assert!(!RunMarker::is_copied(original.path()) && !RunMarker::is_copied(copy.path()));
        fs::copy(original.path().join(FILE), copy.path().join(FILE)).unwrap();
        assert!(RunMarker::is_copied(copy.path()));
        marker.remove();
        assert!(!original.path().join(FILE).exists());
    }
}
