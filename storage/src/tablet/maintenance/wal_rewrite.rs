//! WAL rewrite: copies a small tablet's records to the WAL tail. A cold tablet then neither blocks trimming nor flushes tiny SSTables.
//!
//! All records that recovery needs are copied with their original seqs, after a marker that invalidates the earlier records.
//! The copy is one atomic append. A manifest references the new position before the old one may be trimmed.

use crate::format::{LogBody, LogRecord};
use crate::tablet::state::inner::Inner;
use crate::wal::EncodedRecords;
use common::ids::Seq;
use common::{Error, Result};
use futures::TryStreamExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A rewrite reads each segment that has records of the tablet. More reads than this cost as much as the puts of a flush.
const MAX_READ_SEGMENTS: usize = 32;

impl Inner {
    /// Releases the tablet's old WAL segments: by a WAL rewrite if that suffices, otherwise by a flush.
    /// Does nothing if either is running. The next maintenance round retries after a failure.
    pub(crate) fn release_old_wal(self: &Arc<Self>) {
        if self.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            let copied = this.copy_to_tail().await;
            this.busy.store(false, Ordering::Release);
            match copied {
                Ok(true) => this.shared.wake.notify_one(),
                Ok(false) => this.maintain(),
                Err(e) if this.has_ended() => tracing::debug!(tablet = %this.id, error = %e, "the tablet has ended"),
                Err(e) => tracing::warn!(tablet = %this.id, error = %e, "failed to copy records to the WAL tail; will retry"),
            }
        });
    }

    /// Copies what is not flushed to the log's end, and moves the manifest's position there. False: it is too much,
    /// the tablet is being written, or too many tablets are being rewritten.
    ///
    /// # Errors
    /// `Fenced`, `NotMine`, `Unavailable`, `Corrupt` if the log is damaged: nothing has changed then.
    pub(crate) async fn copy_to_tail(&self) -> Result<bool> {
        let _one = self.flushing.lock().await;
        self.check_open()?;
        let Some(quiet) = self.quiet().filter(|_| !self.is_scattered()) else { return Ok(false) };
        let flushed = self.manifest.lock().await.current().flushed;
        let records = self.unflushed(flushed).await?;
        if records.bytes.len() > self.shared.config.log_copy_bytes {
            return Ok(false);
        }
        if records.count == 1 {
            self.note_position().await?;
            return Ok(true);
        }
        if self.is_displaced_by_rewrites() {
            self.rewritten_at.store(u64::MAX, Ordering::Relaxed);
            return Ok(false);
        }
        fail::fail_point!("log-copy", |_| Err(Error::unavailable("failpoint: log-copy")));
        let (from, durable) = {
            let _numbering = self.begin_numbering()?;
            if self.quiet() != Some(quiet) {
                return Ok(false);
            }
            (self.shared.log.newest(), self.shared.log.append(records))
        };
        durable.await.map_err(|_| Error::unavailable("the log has ended"))??;
        // The originals are in the object store, and must not give way to a copy that only replicas have.
        self.shared.log.offload().await?;
        self.shared.metrics.log_copies.add(1);
        self.rewritten_at.store(self.shared.metrics.log_copies.get(), Ordering::Relaxed);
        fail::fail_point!("log-copy-done", |_| Err(Error::unavailable("failpoint: log-copy-done")));
        {
            // What was written meanwhile lies behind the copy.
            let mut queue = self.queue.lock();
            let state = self.state();
            if state.frozen.is_empty() {
                state.active.moved_to(from);
                queue.staged.moved_to(from);
            }
        }
        self.note_position().await?;
        Ok(true)
    }

    /// Whether a flush is cheaper than reading the tablet's records back. A flush does not release the segments of staged rows.
    fn is_scattered(&self) -> bool {
        let segments = || self.shared.log.reader(self.log_from()).segments_of((self.id, self.epoch), ..).len();
        self.shared.config.remote_store && self.queue.lock().staged.references().is_empty() && segments() > MAX_READ_SEGMENTS
    }

    /// Whether the rewrites of other tablets may have filled the WAL since this tablet's last one. Each can add a log object, so
    /// hundreds of cold tablets would make each other due forever, even on an idle server.
    fn is_displaced_by_rewrites(&self) -> bool {
        let since = self.shared.metrics.log_copies.get().saturating_sub(self.rewritten_at.load(Ordering::Relaxed));
        since >= self.shared.config.log_segments.div_ceil(4) as u64
    }

    /// The last ticket, if all that was numbered has taken effect and little of it is not flushed.
    fn quiet(&self) -> Option<u64> {
        let queue = self.queue.lock();
        let state = self.state();
        let bytes = state.active.bytes() + queue.staged_weight();
        // Of runs applied and not flushed the stagings would be needed too.
        let derived = self.check_kind(true).is_ok() && !state.active.is_empty();
        let quiet = queue.is_empty() && state.frozen.is_empty() && !derived && bytes <= self.shared.config.log_copy_bytes;
        quiet.then(|| queue.last_ticket())
    }

    /// The records that recovery would need, behind their mark.
    async fn unflushed(&self, flushed: Seq) -> Result<EncodedRecords> {
        let mut needed = EncodedRecords::one(&self.record(Seq::ZERO, Seq::ZERO, LogBody::Restart))?;
        self.shared.log.offload().await?;
        let reader = Arc::new(self.shared.log.reader(self.log_from()));
        let mut records = reader.records((self.id, self.epoch));
        while let Some((_, record)) = records.try_next().await? {
            if self.is_needed(&record, flushed) {
                needed.push(&record)?;
            }
            if needed.bytes.len() > self.shared.config.log_copy_bytes {
                break;
            }
        }
        Ok(needed)
    }

    fn is_needed(&self, record: &LogRecord, flushed: Seq) -> bool {
        match &record.body {
            LogBody::Stage { run, .. } | LogBody::StageSstables { run, .. } | LogBody::DropStaged { run } => {
                self.queue.lock().staged.has_run(*run)
            }
            _ => record.last > flushed,
        }
    }
}
