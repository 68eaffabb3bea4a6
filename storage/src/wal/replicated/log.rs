//! The replicated WAL as the engine sees it.

use super::messages::Entry;
use super::replica_set::{ReplicaSet, Replication};
use super::tail::{HEDGE_DELAY, objects_of};
use super::writer::{Job, Writer, closed};
use crate::format::LogName;
use crate::metrics::Metrics;
use crate::wal::batch::Done;
use crate::wal::object::StoredLog;
use crate::wal::{Durable, EncodedRecords, Log, LogReader};
use common::Result;
use common::store::SharedStore;
use common::time::SharedClock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Writes are refused while more than this is not in the object store. It also bounds the files of each replica.
pub(super) const MAX_UNSTORED_BYTES: usize = 128 << 20;

/// A WAL in the object store whose newest appends are on replicas.
#[derive(Debug)]
pub(crate) struct ReplicatedLog {
    stored: StoredLog,
    jobs: mpsc::UnboundedSender<Job>,
    is_store_slow: Arc<AtomicBool>,
    /// Aborted with the log: what it has not answered then is of unknown outcome.
    task: tokio::task::JoinHandle<()>,
}

impl ReplicatedLog {
    /// Begins the WAL of a new incarnation, with an empty replica set.
    ///
    /// # Errors
    /// As [`StoredLog::create`].
    pub(crate) async fn create(
        store: &SharedStore,
        name: LogName,
        replication: Arc<Replication>,
        clock: SharedClock,
        metrics: Arc<Metrics>,
    ) -> Result<Self> {
        let stored = StoredLog::create(objects_of(store, name), clock, metrics).await?;
        let ((jobs, queue), (report, events)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let is_store_slow = Arc::new(AtomicBool::new(false));
        let writer = Writer::new(stored.clone(), ReplicaSet::new(name, replication, report), is_store_slow.clone());
        Ok(Self { stored, jobs, is_store_slow, task: tokio::spawn(writer.run(queue, events)) })
    }

    fn submit(&self, job: impl FnOnce(Done) -> Job) -> Durable {
        let (done, answer) = oneshot::channel();
        if let Err(mpsc::error::SendError(Job::Append(_, done) | Job::Offload(done))) = self.jobs.send(job(done)) {
            let _ = done.send(Err(self.stored.shared.check(Duration::MAX).err().unwrap_or_else(closed)));
        }
        answer
    }
}

impl Drop for ReplicatedLog {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[async_trait::async_trait]
impl Log for ReplicatedLog {
    fn name(&self) -> LogName {
        self.stored.objects.name
    }

    fn ready(&self) -> Result<()> {
        self.stored.admit(HEDGE_DELAY, MAX_UNSTORED_BYTES)
    }

    fn is_stalled(&self) -> bool {
        self.is_store_slow.load(Ordering::Relaxed) || self.ready().is_err()
    }

    fn append(&self, records: EncodedRecords) -> Durable {
        let entry = Entry { number: 0, part: records.part, records: records.bytes.into() };
        self.stored.shared.appended(entry.weight());
        self.submit(|done| Job::Append(entry, done))
    }

    async fn offload(&self) -> Result<()> {
        self.submit(Job::Offload).await.map_err(|_| closed())?.map(drop)
    }

    fn newest(&self) -> u64 {
        self.stored.newest()
    }

    fn keep_from(&self, bytes: u64, segments: usize) -> u64 {
        self.stored.shared.objects.keep_from(bytes, segments)
    }

    fn bytes(&self) -> u64 {
        self.stored.shared.objects.bytes()
    }

    fn reader(&self, from: u64) -> LogReader {
        self.stored.reader(from)
    }

    async fn trim(&self, needed: u64) -> Result<()> {
        self.stored.trim(needed).await
    }

    async fn close(&self) -> Result<()> {
        self.submit(Job::Close).await.map_or(Ok(()), |outcome| outcome.map(drop))
    }
}
