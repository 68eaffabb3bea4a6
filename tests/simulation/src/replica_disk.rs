//! A tablet server's disk for WAL replicas, in memory. A sync takes time, and a crash tears what is not synced.

use common::{Error, Result};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::replicated::{ReplicaDisk, ReplicaFile};

/// A crash keeps or loses each piece of this size on its own.
const SECTOR_BYTES: usize = 64;
const MAX_SYNC_TIME: Duration = Duration::from_millis(12);

/// The disk. Clones are the same one.
#[derive(Clone, Debug)]
pub struct SimDisk(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    random: StdRng,
    files: BTreeMap<String, File>,
    /// The files that were deleted since the folder was last synced.
    deleted: Vec<(String, File)>,
    is_full: bool,
    is_stalled: bool,
}

#[derive(Debug, Default)]
struct File {
    bytes: Vec<u8>,
    synced: usize,
    /// The next content, until it is synced.
    overwritten: Option<Vec<u8>>,
}

#[derive(Debug)]
struct OpenFile(SimDisk, String);

impl SimDisk {
    /// An empty disk. `seed` decides its latencies, and what a crash leaves.
    pub fn new(seed: u64) -> Self {
        let random = StdRng::seed_from_u64(seed);
        Self(Arc::new(Mutex::new(State { random, files: BTreeMap::new(), deleted: Vec::new(), is_full: false, is_stalled: false })))
    }

    /// Loses any part of the unsynced bytes and deletes.
    pub fn crash(&self) {
        let State { random, files, deleted, .. } = &mut *self.0.lock();
        files.extend(deleted.drain(..).filter(|_| random.random()));
        for file in files.values_mut() {
            file.bytes.truncate(random.random_range(file.synced..=file.bytes.len()));
            file.bytes[file.synced..].chunks_mut(SECTOR_BYTES).filter(|_| random.random()).for_each(|sector| sector.fill(0));
            if let Some(bytes) = file.overwritten.take().filter(|_| random.random()) {
                file.bytes = bytes;
            }
            file.synced = file.bytes.len();
        }
    }

    /// Flips a bit in most files, or cuts, zeroes or deletes them.
    pub fn corrupt(&self) {
        let State { random, files, .. } = &mut *self.0.lock();
        files.retain(|_, file| {
            let at = random.random_range(0..=file.bytes.len());
            match random.random_range(0..6) {
                0 => file.bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1),
                1 => file.bytes.truncate(at),
                2 => file.bytes[at..].fill(0),
                3 => return false,
                _ => {}
            }
            file.synced = file.bytes.len();
            true
        });
    }

    /// Loses all files.
    pub fn wipe(&self) {
        let mut state = self.0.lock();
        state.files.clear();
        state.deleted.clear();
    }

    /// While it is full, writes fail.
    pub fn fill(&self, is_full: bool) {
        self.0.lock().is_full = is_full;
    }

    /// While it is stalled, no sync ends.
    pub fn stall(&self, is_stalled: bool) {
        self.0.lock().is_stalled = is_stalled;
    }

    async fn sync(&self) -> Result<()> {
        loop {
            let time = self.0.lock().random.random_range(Duration::ZERO..MAX_SYNC_TIME);
            tokio::time::sleep(time).await;
            let state = self.0.lock();
            if !state.is_stalled {
                return if state.is_full { Err(Error::unavailable("the disk is full")) } else { Ok(()) };
            }
        }
    }

    fn with_file<T>(&self, name: &str, work: impl FnOnce(&mut File) -> T) -> Result<T> {
        self.0.lock().files.get_mut(name).map(work).ok_or_else(|| Error::unavailable(format!("'{name}' does not exist")))
    }
}

#[async_trait::async_trait]
impl ReplicaDisk for SimDisk {
    async fn list(&self) -> Result<Vec<String>> {
        Ok(self.0.lock().files.keys().cloned().collect())
    }

    async fn create(&self, name: &str) -> Result<Box<dyn ReplicaFile>> {
        self.sync().await?;
        let mut state = self.0.lock();
        assert!(state.files.insert(name.to_owned(), File::default()).is_none(), "'{name}' is created twice");
        state.deleted.clear();
        Ok(Box::new(OpenFile(self.clone(), name.to_owned())))
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>> {
        self.with_file(name, |file| file.bytes.clone())
    }

    async fn remove(&self, name: &str) -> Result<()> {
        let State { files, deleted, .. } = &mut *self.0.lock();
        deleted.extend(files.remove_entry(name));
        Ok(())
    }
}

#[async_trait::async_trait]
impl ReplicaFile for OpenFile {
    async fn append(&mut self, bytes: Vec<u8>) -> Result<()> {
        let Self(disk, name) = self;
        disk.with_file(name, |file| file.bytes.extend(bytes))?;
        disk.sync().await?;
        disk.with_file(name, |file| file.synced = file.bytes.len())
    }

    async fn overwrite(&mut self, bytes: Vec<u8>) -> Result<()> {
        let Self(disk, name) = self;
        assert!(bytes.len() <= SECTOR_BYTES, "an overwrite of {} bytes is not atomic", bytes.len());
        disk.with_file(name, |file| file.overwritten = Some(bytes.clone()))?;
        disk.sync().await?;
        disk.with_file(name, |file| *file = File { synced: bytes.len(), bytes, overwritten: None })
    }
}
