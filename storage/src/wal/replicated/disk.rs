//! The disk of a server's WAL replicas: a flat folder of files. The simulation has its own.

use crate::wal::segment_file::SegmentFile;
use crate::wal::segments::{create_folder, sync_folder};
use common::store::free_space::FreeSpace;
use common::{Error, Result};
use parking_lot::Mutex;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// A folder of files. All methods fail with `Unavailable`.
#[async_trait::async_trait]
pub trait ReplicaDisk: Send + Sync + Debug {
    /// The names of all files.
    async fn list(&self) -> Result<Vec<String>>;
    /// Creates an empty file, durably.
    async fn create(&self, name: &str) -> Result<Box<dyn ReplicaFile>>;
    /// The content of a file, which zeros may follow.
    async fn read(&self, name: &str) -> Result<Vec<u8>>;
    /// Deletes a file if it exists. It may reappear after a crash.
    async fn remove(&self, name: &str) -> Result<()>;
}

/// An open file of a [`ReplicaDisk`].
#[async_trait::async_trait]
pub trait ReplicaFile: Send + Sync + Debug {
    /// Appends and syncs. After an error or a crash, any part of the bytes may be in the file.
    async fn append(&mut self, bytes: Vec<u8>) -> Result<()>;
    /// Overwrites the start of the file with less than a sector, and syncs. After an error or a crash, it has the old or the new bytes.
    async fn overwrite(&mut self, bytes: Vec<u8>) -> Result<()>;
}

/// A [`ReplicaDisk`] in the file system. The folder is created with its first file.
#[derive(Debug)]
pub struct ReplicaFolder(pub PathBuf);

#[derive(Debug)]
struct OpenFile(PathBuf, Arc<Mutex<SegmentFile>>);

async fn blocking<T: Send + 'static>(what: &str, path: PathBuf, work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static) -> Result<T> {
    let ended = tokio::task::spawn_blocking(move || (work(&path), path)).await;
    let (result, path) = ended.map_err(|e| Error::unavailable(format!("cannot {what} a WAL replica: {e}")))?;
    result.map_err(|e| Error::unavailable(format!("cannot {what} '{}': {e}", path.display())))
}

fn unless_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    result.or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(e) })
}

fn list_folder(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn create_file(folder: &Path, path: &Path) -> io::Result<SegmentFile> {
    create_folder(folder).map_err(|e| io::Error::other(e.message))?;
    if FreeSpace::of(folder).is_some_and(FreeSpace::is_low) {
        return Err(io::Error::other("the disk is almost full"));
    }
    let file = SegmentFile::create(path, &[], u64::MAX)?;
    sync_folder(folder).map_err(|e| io::Error::other(e.message))?;
    Ok(file)
}

#[async_trait::async_trait]
impl ReplicaDisk for ReplicaFolder {
    async fn list(&self) -> Result<Vec<String>> {
        blocking("list", self.0.clone(), |folder| unless_absent(list_folder(folder))).await
    }

    async fn create(&self, name: &str) -> Result<Box<dyn ReplicaFile>> {
        let (folder, path) = (self.0.clone(), self.0.join(name));
        let file = blocking("create", path.clone(), move |path| create_file(&folder, path)).await?;
        Ok(Box::new(OpenFile(path, Arc::new(Mutex::new(file)))))
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>> {
        blocking("read", self.0.join(name), |path| fs::read(path)).await
    }

    async fn remove(&self, name: &str) -> Result<()> {
        blocking("delete", self.0.join(name), |path| unless_absent(fs::remove_file(path))).await
    }
}

impl OpenFile {
    async fn write_and_sync(&self, write: impl FnOnce(&mut SegmentFile) -> io::Result<()> + Send + 'static) -> Result<()> {
        let file = self.1.clone();
        blocking("write", self.0.clone(), move |_| {
            let mut file = file.lock();
            write(&mut file)?;
            file.sync()
        })
        .await
    }
}

#[async_trait::async_trait]
impl ReplicaFile for OpenFile {
    async fn append(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.write_and_sync(move |file| file.append(&bytes)).await
    }

    async fn overwrite(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.write_and_sync(move |file| file.overwrite_start(&bytes)).await
    }
}
