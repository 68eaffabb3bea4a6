use super::disk::{Disk, LogChange};
use super::reader::{ENTRY, FORMAT, LogReader, read_entries, reading};
use super::snapshots::DurableIndex;
use super::{StorageResult, TypeConfig};
use common::{Result, envelope};
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{Entry, LogId, LogState, OptionalSend, RaftLogReader, StorageError, StorageIOError, Vote};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

const META: envelope::Magic = *b"STRM";
/// The vote; its presence says that this node has taken part in a cluster.
pub(super) const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";

/// The Raft log. Entries are on disk, and so readable, before `append` returns.
///
/// openraft serializes all writes. Each is one redb transaction, so neither purge nor truncate can leave a hole.
#[derive(Clone, Debug)]
pub struct LogStore {
    disk: Disk,
    committed: Arc<Committed>,
    /// Bounds purges; `None` if the log is used without a state machine.
    snapshot: Option<DurableIndex>,
}

/// How far the log is committed, until the next write takes it along: a write of its own for each entry would cost about as much
/// as the entry.
#[derive(Debug)]
struct Committed {
    disk: Disk,
    /// Encoded; `None`: it is on disk. A plain lock, held for a copy.
    newer: Mutex<Option<Vec<u8>>>,
}

impl Committed {
    fn newer(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.newer.lock()
    }
}

impl Drop for Committed {
    fn drop(&mut self) {
        let newer = self.newer().take();
        // Without it the node commits its log anew.
        if let Some(Err(e)) = newer.map(|bytes| self.disk.put_lazily(COMMITTED, &bytes)) {
            tracing::debug!(error = %e, "cannot write the Raft commit index");
        }
    }
}

impl LogStore {
    /// The log on this disk.
    #[must_use]
    pub fn new(disk: Disk) -> Self {
        Self { committed: Arc::new(Committed { disk: disk.clone(), newer: Mutex::default() }), disk, snapshot: None }
    }

    /// Makes each purge wait until a snapshot with the purged entries is durable.
    pub(super) fn purging_behind(self, snapshot: DurableIndex) -> Self {
        Self { snapshot: Some(snapshot), ..self }
    }

    fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        self.disk.get(key)?.map(|bytes| envelope::decode(META, FORMAT, &bytes)).transpose()
    }

    fn last_id(&self) -> Result<Option<LogId<u64>>> {
        let last: Option<Entry<TypeConfig>> = self.disk.last_entry()?.map(|bytes| envelope::decode(ENTRY, FORMAT, &bytes)).transpose()?;
        Ok(last.map(|entry| entry.log_id))
    }

    /// Runs a write that waits for the disk off the runtime's own threads.
    async fn blocking(&self, write: impl FnOnce(&Disk) -> Result<()> + Send + 'static) -> Result<()> {
        if !self.disk.waits() {
            return write(&self.disk);
        }
        let disk = self.disk.clone();
        let done = tokio::task::spawn_blocking(move || write(&disk)).await;
        done.map_err(|e| common::Error::internal(format!("the task that writes the Raft log failed: {e}")))?
    }
}

/// What an empty log says that goes on after this entry, as values of the disk.
pub(super) fn beginning(last: &LogId<u64>) -> Result<[(&'static str, Vec<u8>); 2]> {
    let vote: Vote<u64> = Vote::new(last.leader_id.term, last.leader_id.node_id);
    Ok([(VOTE, meta(&vote)?), (PURGED, meta(last)?)])
}

fn meta<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    envelope::encode(META, FORMAT, value)
}

fn writing(e: common::Error) -> StorageError<u64> {
    StorageIOError::write_logs(openraft::AnyError::new(&e)).into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> StorageResult<Vec<Entry<TypeConfig>>> {
        read_entries(&self.disk, range)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> StorageResult<LogState<TypeConfig>> {
        let last_purged_log_id = self.value(PURGED).map_err(reading)?;
        let last_log_id = self.last_id().map_err(reading)?.or(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader::new(self.disk.clone())
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> StorageResult<()> {
        let bytes = meta(vote).map_err(writing)?;
        self.blocking(move |disk| disk.put(&[(VOTE, &bytes)])).await.map_err(writing)
    }

    async fn read_vote(&mut self) -> StorageResult<Option<Vote<u64>>> {
        self.value(VOTE).map_err(reading)
    }

    /// Not on disk by itself: after a loss of power a node commits its log anew, which gives the same state.
    async fn save_committed(&mut self, committed: Option<LogId<u64>>) -> StorageResult<()> {
        let bytes = meta(&committed).map_err(writing)?;
        *self.committed.newer() = Some(bytes);
        Ok(())
    }

    async fn read_committed(&mut self) -> StorageResult<Option<LogId<u64>>> {
        let newer = self.committed.newer().clone();
        let known = match newer {
            Some(bytes) => envelope::decode(META, FORMAT, &bytes),
            None => self.value::<Option<LogId<u64>>>(COMMITTED).map(Option::flatten),
        };
        known.map_err(reading)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> StorageResult<()>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry<TypeConfig>> = entries.into_iter().collect();
        let committed = self.committed.newer().take();
        let write = move |disk: &Disk| {
            let encode = |e: Entry<TypeConfig>| Ok((e.log_id.index, envelope::encode(ENTRY, FORMAT, &e)?));
            let encoded = entries.into_iter().map(encode).collect::<Result<Vec<_>>>()?;
            let along: Vec<_> = committed.iter().map(|bytes| (COMMITTED, bytes.as_slice())).collect();
            disk.change_log(&LogChange::Append(&encoded), &along)
        };
        self.blocking(write).await.map_err(writing)?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId<u64>) -> StorageResult<()> {
        let range = (Bound::Included(since.index), Bound::Unbounded);
        self.blocking(move |disk| disk.change_log(&LogChange::Remove(range), &[])).await.map_err(writing)
    }

    async fn purge(&mut self, upto: LogId<u64>) -> StorageResult<()> {
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.reached(upto.index).await.map_err(writing)?;
        }
        let purged = meta(&upto).map_err(writing)?;
        let range = (Bound::Unbounded, Bound::Included(upto.index));
        self.blocking(move |disk| disk.change_log(&LogChange::Remove(range), &[(PURGED, &purged)])).await.map_err(writing)
    }
}
