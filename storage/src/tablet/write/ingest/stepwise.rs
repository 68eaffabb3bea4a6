//! An ingest of any mutations, in steps between which a test can write, flush or close the tablet.

use crate::memtable::Batch;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::request_dedup::{PendingResult, answered, result};
use crate::tablet::state::validate::check_rising;
use crate::tablet::write::external_sstables::{Builder, ExternalSstables};
use crate::tablet::{RequestId, Tablet};
use bytes::Bytes;
use common::row::{Committed, RowMutation};
use common::time::Micros;
use common::{Error, Result};
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot};

/// Maximum batches of rows that are queued for the writer.
const MAX_QUEUED_BATCHES: usize = 2;

/// Rows on their way into a tablet. Without [`Self::commit`], nothing of it stays.
#[derive(Debug)]
pub(crate) struct Ingest {
    inner: Arc<Inner>,
    request: Option<RequestId>,
    /// The answer to an earlier one of this request.
    repeated: Option<PendingResult>,
    timestamp: Micros,
    last: Option<Bytes>,
    work: mpsc::Sender<WriterCommand>,
    failed: Arc<OnceLock<Error>>,
}

/// A command for the writer.
enum WriterCommand {
    Rows(Batch),
    Finish(oneshot::Sender<ExternalSstables>),
}

impl Tablet {
    pub(crate) async fn ingest(&self, request: Option<RequestId>) -> Result<Ingest> {
        let inner = &self.inner;
        inner.check_open()?;
        let repeated = inner.repeated(request);
        if repeated.is_none() {
            inner.apply_write_stall().await?;
        }
        let timestamp = inner.timestamp(&mut inner.numbering.lock());
        let (work, todo) = mpsc::channel(MAX_QUEUED_BATCHES);
        let failed = Arc::default();
        inner.shared.pool.spawn(build(Builder::new(inner, None), todo, Arc::clone(&failed)));
        Ok(Ingest { inner: inner.clone(), request, repeated, timestamp, last: None, work, failed })
    }
}

impl Ingest {
    /// Adds rows, each with a key above the one before.
    pub(crate) async fn add(&mut self, rows: Vec<RowMutation>) -> Result<()> {
        if let Some(e) = self.failed.get() {
            return Err(e.clone());
        }
        check_rising(self.last.as_deref(), &rows, &self.inner.range, &self.inner.table())?;
        let last = rows.last().map(|row| row.key.clone());
        if last.is_none() || self.repeated.is_some() {
            return Ok(());
        }
        let batch = self.inner.unnumbered(rows, self.timestamp);
        self.work.send(WriterCommand::Rows(batch)).await.map_err(|_| self.failure())?;
        self.last = last;
        Ok(())
    }

    fn failure(&self) -> Error {
        self.failed.get().cloned().unwrap_or_else(|| Error::unavailable("the engine is shutting down"))
    }

    /// Makes all rows durable and visible, at one seq.
    pub(crate) async fn commit(self) -> Result<Committed> {
        if let Some(answer) = self.repeated {
            return result(&*answered(answer).await?);
        }
        if self.last.is_none() {
            return Err(Error::invalid("an ingest without rows"));
        }
        let (answer, made) = oneshot::channel();
        self.work.send(WriterCommand::Finish(answer)).await.map_err(|_| self.failure())?;
        let made = made.await.map_err(|_| self.failure())?;
        let _unlocked = self.inner.pass_locks(&|locks| locks.may_meet(&self.inner.range)).await?;
        let landed = self.inner.land_if(made, self.timestamp, self.request, |_| true).await?;
        landed.ok_or_else(|| Error::internal("an unconditional ingest was declined"))
    }
}

/// Writes the rows until the ingest is finished or dropped, or has failed.
async fn build(mut builder: Builder, mut todo: mpsc::Receiver<WriterCommand>, failed: Arc<OnceLock<Error>>) {
    while let Some(next) = todo.recv().await {
        match next {
            WriterCommand::Rows(batch) => {
                if let Err(e) = builder.add(batch).await {
                    let _ = failed.set(e);
                    break;
                }
            }
            WriterCommand::Finish(answer) => {
                match builder.finish().await {
                    Ok(made) => drop(answer.send(made)),
                    Err(e) => drop(failed.set(e)),
                }
                return;
            }
        }
    }
    builder.abort().await;
}
