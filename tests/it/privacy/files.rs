//! Searches all files of a cluster for marker values.

use std::path::{Path, PathBuf};
use storage::inspect::Sstable;

/// The files below `folder` that contain one of the markers.
///
/// SSTables are decoded. WALs, manifests and Raft files are not compressed. The disk cache has LZ4 pages, in which the first occurrence
/// of a random marker is literal.
pub fn containing(folder: &Path, markers: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            found.extend(containing(&path, markers));
        } else if std::fs::read(&path).is_ok_and(|bytes| has_marker(&path, bytes, markers)) {
            found.push(path);
        }
    }
    found
}

fn has_marker(path: &Path, bytes: Vec<u8>, markers: &[&str]) -> bool {
    let contains = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        markers.iter().any(|marker| text.contains(marker))
    };
    // Cache files are mostly unwritten.
    let written = bytes.len() - bytes.rchunks(4096).take_while(|page| **page == [0; 4096]).count() * 4096;
    if contains(&bytes[..written]) {
        return true;
    }
    let is_complete = path.file_name().unwrap().to_string_lossy().chars().all(|c| c.is_ascii_digit() || c == '-');
    if !is_complete || !path.parent().unwrap().ends_with("sst") {
        return false;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(Sstable::contents(bytes.into())).unwrap().iter().any(|piece| contains(piece))
}
