//! The folder of the disk cache: decides at startup whether the files in it may be reused.
//!
//! Cache keys are SSTable names, which are unique only within one history of one cluster. A marker file therefore records the last user
//! of the folder. The cache is deleted unless the marker shows that its names still mean the same objects.

use crate::config::DiskCacheConfig;
use crate::format::LogName;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The prefix of the files that foyer creates.
pub(super) const PIECE_PREFIX: &str = "foyer-storage-direct-fs-";
/// The marker has the prefix of the pieces, so that a release which empties the cache at startup deletes it with them.
pub(super) const MARKER: &str = "foyer-storage-direct-fs-owner";
/// Must change with the encoding of keys or entries, including foyer's.
const FORMAT: &str = "stele disk cache 1";
/// The unit of `st_blocks`.
const SECTOR_BYTES: u64 = 512;

/// Prepares the folder for `user`, and returns the bytes of cached data that are kept.
pub(super) fn claim(config: &DiskCacheConfig, user: LogName) -> io::Result<u64> {
    let (folder, marker) = (&config.folder, config.folder.join(MARKER));
    fs::create_dir_all(folder)?;
    let header = format!("{FORMAT}\ncluster {}\nbytes {}\n", config.cluster, config.bytes);
    let found = pieces(folder)?;
    if fs::read_to_string(&marker).is_ok_and(|text| is_reusable(&text, &header, user)) {
        ensure_empty_piece(&found)?;
    } else if !found.is_empty() {
        tracing::info!(folder = %folder.display(), "emptying the disk cache: it has another cluster, size or format");
        found.iter().try_for_each(fs::remove_file)?;
        // After a power loss, the old pieces must not reappear beside the new marker.
        File::open(folder)?.sync_all()?;
    }
    fs::write(&marker, format!("{header}{} {}\n", user.server.0, user.incarnation.0))?;
    Ok(found.iter().filter_map(|piece| fs::metadata(piece).ok()).map(|metadata| metadata.blocks() * SECTOR_BYTES).sum())
}

/// Deletes all cached data.
pub(super) fn empty(folder: &Path) -> io::Result<()> {
    pieces(folder)?.iter().try_for_each(fs::remove_file)?;
    File::open(folder)?.sync_all()
}

/// A server whose incarnation has not grown was restored from a copy of its volume. Its cluster may then use names a second time.
fn is_reusable(marker: &str, header: &str, user: LogName) -> bool {
    let last_user = marker.strip_prefix(header).and_then(|rest| rest.strip_suffix('\n')?.split_once(' '));
    let numbers = last_user.and_then(|(server, incarnation)| Some((server.parse::<u64>().ok()?, incarnation.parse::<u64>().ok()?)));
    numbers.is_some_and(|(server, incarnation)| server != user.server.0 || incarnation < user.incarnation.0)
}

fn pieces(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.starts_with(PIECE_PREFIX) && name != MARKER) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// Deletes the oldest piece if all are in use, as they can be after a crash. foyer would otherwise wait forever for an empty one.
fn ensure_empty_piece(pieces: &[PathBuf]) -> io::Result<()> {
    // A piece in use starts with a checksum, and an empty one with zeros.
    let is_in_use = |piece: &PathBuf| {
        let mut start = [0_u8; 8];
        File::open(piece).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start != [0; 8]
    };
    if !pieces.iter().all(is_in_use) {
        return Ok(());
    }
    let oldest = pieces.iter().min_by_key(|piece| fs::metadata(piece).and_then(|metadata| metadata.modified()).ok());
    oldest.map_or(Ok(()), fs::remove_file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{Incarnation, ServerId};

    fn user(server: u64, incarnation: u64) -> LogName {
        LogName { server: ServerId(server), incarnation: Incarnation(incarnation) }
    }

    /// The pieces that are left when `next` claims a folder that server 1 used in its incarnation 5. There were two.
    fn kept(second_piece: &[u8], next: LogName, change: impl FnOnce(&mut DiskCacheConfig)) -> usize {
        let dir = tempfile::tempdir().unwrap();
        let mut config = DiskCacheConfig { folder: dir.path().to_owned(), bytes: 1 << 30, cluster: "a".into() };
        claim(&config, user(1, 5)).unwrap();
        fs::write(dir.path().join(format!("{PIECE_PREFIX}00000000")), [7_u8; 64]).unwrap();
        fs::write(dir.path().join(format!("{PIECE_PREFIX}00000001")), second_piece).unwrap();
        fs::write(dir.path().join("lock"), "").unwrap();
        change(&mut config);
        claim(&config, next).unwrap();
        assert!(dir.path().join("lock").exists());
        pieces(dir.path()).unwrap().len()
    }

    #[test]
    fn pieces_are_kept_only_for_the_same_cluster_size_and_history() {
        let empty = [0_u8; 64];
        assert_eq!(kept(&empty, user(1, 6), |_| {}), 2);
        assert_eq!(kept(&empty, user(2, 1), |_| {}), 2);
        assert_eq!(kept(&empty, user(1, 5), |_| {}), 0);
        assert_eq!(kept(&empty, user(1, 6), |config| config.cluster = "b".into()), 0);
        assert_eq!(kept(&empty, user(1, 6), |config| config.bytes *= 2), 0);
        assert_eq!(kept(&empty, user(1, 6), |config| fs::remove_file(config.folder.join(MARKER)).unwrap()), 0);
        assert_eq!(kept(&empty, user(1, 6), |config| fs::write(config.folder.join(MARKER), [0xFF_u8; 9]).unwrap()), 0);
    }

    #[test]
    fn a_cache_without_an_empty_piece_loses_one() {
        assert_eq!(kept(&[7; 64], user(1, 6), |_| {}), 1);
    }
}
