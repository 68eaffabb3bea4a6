//! WAL in the object store. Each group commit is one object, created at the next number with a conditional put (create-if-absent).
//!
//! - `writer`: the task that batches appends and pipelines puts.
//! - `put`: one conditional put, with retries.
//! - `shared`: the state that the writer publishes.
//! - `stored`: begins, reads and trims the objects, also for a replicated WAL.
//! - `fence`: fences the WAL of another incarnation.
//! - `trim`: the order of deletes.

mod fence;
mod put;
mod settings;
mod shared;
mod stored;
#[cfg(test)]
mod tests;
mod trim;
mod writer;

pub use fence::fence_log;
pub(crate) use fence::remove_objects;
pub(super) use put::{Objects, Put};
pub use settings::ObjectLogSettings;
pub(super) use stored::StoredLog;

use super::{Durable, EncodedRecords, Log, LogReader};
use crate::format::LogName;
use crate::metrics::Metrics;
use common::store::SharedStore;
use common::time::SharedClock;
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use writer::{Job, Writer};

/// Puts that fly at once at most: a fencer looks for the log's end among so many of its newest objects.
pub(crate) const MAX_PUTS_IN_FLIGHT: usize = 32;

fn check(settings: &ObjectLogSettings) -> Result<()> {
    let ObjectLogSettings { puts_in_flight, object_bytes, .. } = settings;
    if (1..=MAX_PUTS_IN_FLIGHT).contains(puts_in_flight) && *object_bytes > 0 {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "object log: {puts_in_flight} puts in flight of {object_bytes} bytes each: use 1 to {MAX_PUTS_IN_FLIGHT} puts and at least 1 byte"
    )))
}

/// A WAL whose segments are objects in the object store.
#[derive(Debug)]
pub(crate) struct ObjectLog {
    stored: StoredLog,
    config: ObjectLogSettings,
    jobs: mpsc::UnboundedSender<Job>,
    /// Aborted with the log: what it has not answered then is of unknown outcome.
    task: tokio::task::JoinHandle<()>,
}

impl ObjectLog {
    /// Begins the log of a new incarnation with an object without records, so that one that exists has begun.
    ///
    /// # Errors
    /// `AlreadyExists` if this incarnation has written a log before, `Fenced` if it was fenced, `InvalidArgument` for
    /// settings that contradict each other, `Unavailable`.
    pub(crate) async fn create(
        store: SharedStore,
        name: LogName,
        config: ObjectLogSettings,
        clock: SharedClock,
        metrics: Arc<Metrics>,
    ) -> Result<Self> {
        check(&config)?;
        let stored = StoredLog::create(Objects { store, name, attempt: config.attempt }, clock.clone(), metrics.clone()).await?;
        let (jobs, queue) = mpsc::unbounded_channel();
        let writer = Writer::new(stored.objects.clone(), config.clone(), clock, stored.shared.clone(), metrics);
        let task = tokio::spawn(writer.run(queue));
        Ok(Self { stored, config, jobs, task })
    }
}

impl Drop for ObjectLog {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[async_trait::async_trait]
impl Log for ObjectLog {
    fn name(&self) -> LogName {
        self.stored.objects.name
    }

    fn ready(&self) -> Result<()> {
        self.stored.admit(self.config.attempt, self.config.pending_bytes)
    }

    fn append(&self, records: EncodedRecords) -> Durable {
        let (done, durable) = oneshot::channel();
        self.stored.shared.appended(records.bytes.len());
        if let Err(mpsc::error::SendError(Job::Append(_, done))) = self.jobs.send(Job::Append(records, done)) {
            let closed = Error::unavailable("the log is closed: the server is shutting down");
            let _ = done.send(Err(self.stored.shared.check(Duration::MAX).err().unwrap_or(closed)));
        }
        durable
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
        let (done, closed) = oneshot::channel();
        if self.jobs.send(Job::Close(done)).is_err() {
            return Ok(());
        }
        closed.await.map_or(Ok(()), |r| r.map(|_| ()))
    }
}
