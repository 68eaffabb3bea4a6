use common::{Error, Result};
use redb::{Builder, Database, Durability, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition, WriteTransaction};
use std::fs::File;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
/// Holds [`SNAPSHOT`] alone. A write copies the page of what it sets, and a page is as large as its values: beside the others, each
/// entry of the log would write the whole snapshot anew.
const LARGE: TableDefinition<&str, &[u8]> = TableDefinition::new("large");
/// The key of the state machine's newest snapshot.
pub(super) const SNAPSHOT: &str = "snapshot";
const FILE: &str = "raft.redb";
const LOCK: &str = "lock";
/// redb's default of 1 GiB would keep a copy of the whole log and snapshot. Only the newest entries are read often.
const CACHE_BYTES: usize = 8 << 20;

/// A master's data folder: one redb file, under an exclusive lock that lives as long as this does.
/// Calls block for as long as an fsync takes.
#[derive(Clone, Debug)]
pub struct Disk {
    open: Arc<Open>,
}

#[derive(Debug)]
struct Open {
    db: Database,
    // Declared after the database: it is released last. `None`: there is no folder.
    lock: Option<File>,
}

/// What one write does to the log, beside setting values.
pub(super) enum LogChange<'a> {
    /// Adds entries, encoded.
    Append(&'a [(u64, Vec<u8>)]),
    /// Removes all entries of the range.
    Remove((std::ops::Bound<u64>, std::ops::Bound<u64>)),
}

impl Disk {
    /// Opens the folder, made if absent.
    ///
    /// # Errors
    /// `FailedPrecondition` if another process has it, `Unavailable` or `Corrupt` if it cannot be opened.
    pub fn open(folder: &Path) -> Result<Self> {
        let failed = |e: &dyn std::fmt::Display| Error::unavailable(format!("cannot open the data folder '{}': {e}", folder.display()));
        common::store::private_folder::secure(folder).map_err(|e| failed(&e))?;
        let lock = File::create(folder.join(LOCK)).map_err(|e| failed(&e))?;
        lock.try_lock().map_err(|e| match e {
            std::fs::TryLockError::WouldBlock => {
                Error::refused(format!("another process uses the data folder '{}': give each master its own folder", folder.display()))
            }
            std::fs::TryLockError::Error(e) => failed(&e),
        })?;
        let db = builder().create(folder.join(FILE)).map_err(|e| failed(&e))?;
        let disk = Self::of(db, Some(lock))?;
        File::open(folder).and_then(|f| f.sync_all()).map_err(|e| failed(&e))?;
        Ok(disk)
    }

    /// What takes the place of the file, in memory: nothing that is written to it keeps a thread waiting.
    ///
    /// # Errors
    /// `Unavailable` or `Corrupt` if it cannot be opened.
    pub fn in_memory(file: impl StorageBackend) -> Result<Self> {
        let db = builder().create_with_backend(file).map_err(|e| Error::unavailable(format!("cannot open the Raft file: {e}")))?;
        Self::of(db, None)
    }

    fn of(db: Database, lock: Option<File>) -> Result<Self> {
        let disk = Self { open: Arc::new(Open { db, lock }) };
        // From then on all tables are there.
        disk.write(Durability::Immediate, |txn| {
            txn.open_table(LOG)?;
            let (mut meta, mut large) = (txn.open_table(META)?, txn.open_table(LARGE)?);
            // A stored file may have it in the table of small values.
            if let Some(snapshot) = meta.remove(SNAPSHOT)? {
                large.insert(SNAPSHOT, snapshot.value())?;
            }
            Ok(())
        })?;
        Ok(disk)
    }

    /// Whether a write may keep its thread waiting.
    #[must_use]
    pub(crate) fn waits(&self) -> bool {
        self.open.lock.is_some()
    }

    /// Whether this is the last handle, so that dropping it gives the folder free.
    #[must_use]
    pub fn is_last(&self) -> bool {
        Arc::strong_count(&self.open) == 1
    }

    /// The value of `key`.
    ///
    /// # Errors
    /// `Corrupt`, if the file cannot be read.
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let read = self.open.db.begin_read().map_err(broken)?;
        let table = read.open_table(table_of(key)).map_err(broken)?;
        Ok(table.get(key).map_err(broken)?.map(|v| v.value().to_vec()))
    }

    /// Sets values; on disk when this returns.
    ///
    /// # Errors
    /// `Unavailable`, if the file cannot be written.
    pub fn put(&self, values: &[(&str, &[u8])]) -> Result<()> {
        self.write(Durability::Immediate, |txn| set(txn, values))
    }

    /// Sets a value that may be lost with the process: it gets on disk with the next durable write.
    pub(super) fn put_lazily(&self, key: &str, value: &[u8]) -> Result<()> {
        self.write(Durability::None, |txn| set(txn, &[(key, value)]))
    }

    /// Changes the log and sets values, all or nothing; on disk when this returns.
    pub(super) fn change_log(&self, change: &LogChange<'_>, values: &[(&str, &[u8])]) -> Result<()> {
        self.write(Durability::Immediate, |txn| {
            if !values.is_empty() {
                set(txn, values)?;
            }
            let mut log = txn.open_table(LOG)?;
            match change {
                LogChange::Append(entries) => {
                    for (index, entry) in *entries {
                        log.insert(*index, entry.as_slice())?;
                    }
                }
                LogChange::Remove(range) => log.retain_in(*range, |_, _| false)?,
            }
            Ok(())
        })
    }

    /// The first encoded entries of `range` that fit into `max_bytes`, in order; at least one.
    pub(super) fn entries(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> Result<Vec<Vec<u8>>> {
        let read = self.open.db.begin_read().map_err(broken)?;
        let log = read.open_table(LOG).map_err(broken)?;
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for found in log.range(range).map_err(broken)? {
            let (_, entry) = found.map_err(broken)?;
            bytes += entry.value().len();
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry.value().to_vec());
        }
        Ok(entries)
    }

    /// The newest entry.
    pub(super) fn last_entry(&self) -> Result<Option<Vec<u8>>> {
        let read = self.open.db.begin_read().map_err(broken)?;
        let log = read.open_table(LOG).map_err(broken)?;
        Ok(log.last().map_err(broken)?.map(|(_, entry)| entry.value().to_vec()))
    }

    fn write(&self, durability: Durability, change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>) -> Result<()> {
        let run = || -> Result<(), redb::Error> {
            let mut txn = self.open.db.begin_write()?;
            txn.set_durability(durability)?;
            change(&txn)?;
            Ok(txn.commit()?)
        };
        run().map_err(|e| Error::unavailable(format!("cannot write the Raft file: {e}")))
    }
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

fn set(txn: &WriteTransaction, values: &[(&str, &[u8])]) -> Result<(), redb::Error> {
    for (key, value) in values {
        txn.open_table(table_of(key))?.insert(*key, *value)?;
    }
    Ok(())
}

fn table_of(key: &str) -> TableDefinition<'static, &'static str, &'static [u8]> {
    if key == SNAPSHOT { LARGE } else { META }
}

fn broken(e: impl Into<redb::Error>) -> Error {
    Error::corrupt(format!("cannot read the Raft file: {}", e.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::BackendError;
    use redb::backends::InMemoryBackend;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// A file in memory that counts the bytes read from it and written to it.
    #[derive(Debug)]
    struct Counted(InMemoryBackend, Arc<AtomicUsize>);

    impl StorageBackend for Counted {
        fn len(&self) -> Result<u64, BackendError> {
            self.0.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.1.fetch_add(out.len(), Ordering::Relaxed);
            self.0.read(offset, out)
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.0.set_len(len)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.0.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.1.fetch_add(data.len(), Ordering::Relaxed);
            self.0.write(offset, data)
        }
    }

    #[test]
    fn an_entry_does_not_write_the_snapshot_anew() {
        let (written, snapshot) = (Arc::new(AtomicUsize::new(0)), vec![7; 4 << 20]);
        let disk = Disk::in_memory(Counted(InMemoryBackend::new(), written.clone())).unwrap();
        disk.put(&[("committed", b"0"), ("vote", b"1")]).unwrap();
        disk.put(&[(SNAPSHOT, &snapshot)]).unwrap();
        written.store(0, Ordering::Relaxed);
        for index in 1..=10 {
            disk.change_log(&LogChange::Append(&[(index, vec![1])]), &[("committed", &index.to_be_bytes())]).unwrap();
        }
        assert!(written.load(Ordering::Relaxed) < snapshot.len(), "{written:?} bytes for ten entries");
        assert_eq!(disk.get(SNAPSHOT).unwrap(), Some(snapshot));
    }

    #[test]
    fn a_long_log_is_not_kept_in_memory() {
        let (moved, entry) = (Arc::new(AtomicUsize::new(0)), vec![7; 60 << 10]);
        let disk = Disk::in_memory(Counted(InMemoryBackend::new(), moved.clone())).unwrap();
        let entries = Vec::from_iter((0..3 * CACHE_BYTES / entry.len()).map(|index| (index as u64, entry.clone())));
        disk.change_log(&LogChange::Append(&entries), &[]).unwrap();
        disk.entries(.., usize::MAX).unwrap();
        moved.store(0, Ordering::Relaxed);
        assert_eq!(disk.entries(.., usize::MAX).unwrap().len(), entries.len());
        assert!(moved.load(Ordering::Relaxed) > CACHE_BYTES, "only {moved:?} bytes came from the file");
    }

    #[test]
    fn the_snapshot_of_an_earlier_release_is_found() {
        let folder = tempfile::tempdir().unwrap();
        let earlier = |txn: &WriteTransaction| Ok(txn.open_table(META)?.insert(SNAPSHOT, &b"old"[..]).map(drop)?);
        Disk::open(folder.path()).unwrap().write(Durability::Immediate, earlier).unwrap();
        for _ in 0..2 {
            assert_eq!(Disk::open(folder.path()).unwrap().get(SNAPSHOT).unwrap().as_deref(), Some(&b"old"[..]));
        }
    }
}
