//! The space reserve of a data folder: a file that a process deletes if it starts on a full disk, so that data can then be dropped.

use common::store::free_space::{FreeSpace, allocate};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const FILE: &str = "reserve";
/// How often a missing reserve is made again, if there is room.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Deletes the reserve if the disk is full. Call it before anything writes to the folder.
pub fn release_if_full(folder: &Path) {
    let is_full = FreeSpace::of(folder).is_some_and(|space| space.free < space.reserve());
    if is_full && fs::remove_file(folder.join(FILE)).is_ok() {
        tracing::warn!(folder = %folder.display(), "the disk is full; starting on the folder's reserve: purge a table or enlarge the volume");
    }
}

/// Keeps the reserve of a folder that this process has locked, until the result is dropped.
pub fn keep(folder: PathBuf) -> AbortOnDropHandle<()> {
    create(&folder);
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let folder = folder.clone();
            let _ = tokio::task::spawn_blocking(move || create(&folder)).await;
        }
    }))
}

fn create(folder: &Path) {
    let path = folder.join(FILE);
    let has_room = |space: &FreeSpace| space.free >= space.headroom + space.reserve();
    let Some(space) = FreeSpace::of(folder).filter(has_room) else { return };
    if fs::metadata(&path).is_ok_and(|file| file.len() > 0) {
        return;
    }
    if let Err(e) = File::create(&path).and_then(|file| allocate(&file, space.reserve())) {
        tracing::debug!(path = %path.display(), error = %e, "cannot reserve disk space");
        let _ = fs::remove_file(&path);
    }
}
