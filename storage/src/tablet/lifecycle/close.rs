//! Graceful close of a tablet.

use crate::LogConfig;
use crate::format::{LogBody, NO_SEGMENT};
use crate::memtable::{Batch, Memtable};
use crate::sstable::UNNUMBERED;
use crate::tablet::state::inner::{Inner, Status};
use crate::tablet::state::sstable_handle::reference;
use crate::wal::{EncodedRecords, saved_requests};
use common::ids::Seq;
use common::{Error, Result};

impl Inner {
    /// Refuses writes, waits for those in flight, flushes, then refuses everything. Compactions are given up: the next owner
    /// begins them anew, writers need not wait for them.
    pub(crate) async fn close(&self) -> Result<()> {
        if !self.begin_closing() {
            return Ok(());
        }
        // An ingest that writes now is waited for; later ones find it closing.
        drop(self.building.write().await);
        self.drain().await;
        self.seal_staged().await?;
        self.flush().await?;
        fail::fail_point!("close-flushed", |_| Err(Error::unavailable("failpoint: close-flushed")));
        let _compacting = self.compacting.write().await;
        if let Some(farewell) = self.farewell()? {
            self.shared.log.append(farewell).await.map_err(|_| Error::unavailable("the log has ended"))??;
            // The next owner reads the request ids from the object store.
            self.shared.log.offload().await?;
        }
        self.save_requests().await?;
        self.end(Error::not_mine(format!("tablet {} is closed here", self.id)));
        Ok(())
    }

    /// Copies the recent request ids of a WAL on disk to the object store, where any next owner can read them.
    async fn save_requests(&self) -> Result<()> {
        let config = &self.shared.config;
        if !matches!(config.log, LogConfig::Disk { .. }) {
            return Ok(());
        }
        let remembered = self.numbering.lock().requests.remembered(config.clock.monotonic());
        if remembered.is_empty() {
            return Ok(());
        }
        saved_requests::save(&config.store, &self.record(Seq::ZERO, Seq::ZERO, LogBody::Requests(remembered))).await
    }

    /// What the log keeps of a closed tablet: the requests that are remembered, so that nobody has to read all of it for them.
    /// `None` if the log takes nothing more.
    fn farewell(&self) -> Result<Option<EncodedRecords>> {
        let numbering = self.numbering.lock();
        if numbering.broken.is_some() {
            return Ok(None);
        }
        let mut records = EncodedRecords::default();
        let remembered = numbering.requests.remembered(self.shared.config.clock.monotonic());
        records.push(&self.record(Seq::ZERO, Seq::ZERO, LogBody::Requests(remembered)))?;
        records.push(&self.record(Seq::ZERO, Seq::ZERO, LogBody::ClosedTablet))?;
        Ok(Some(records))
    }

    /// False if it has ended already.
    fn begin_closing(&self) -> bool {
        // Whoever numbers checks the status under this lock, so nothing is numbered after.
        let _numbering = self.numbering.lock();
        let mut status = self.status.write();
        match *status {
            Status::Open | Status::Closing => {
                *status = Status::Closing;
                self.leaving.notify_waiters();
                true
            }
            Status::Ended(_) => false,
        }
    }

    /// Whether it takes no more writes but still serves.
    pub(crate) fn is_closing(&self) -> bool {
        matches!(*self.status.read(), Status::Closing)
    }

    /// Waits until the tablet closes.
    pub(crate) async fn until_leaving(&self) {
        let leaving = self.leaving.notified();
        tokio::pin!(leaving);
        // Before the look: who begins to close after it is heard.
        leaving.as_mut().enable();
        if matches!(*self.status.read(), Status::Open) {
            leaving.await;
        }
    }

    /// Waits until what was numbered has taken effect or failed.
    pub(crate) async fn drain(&self) {
        let mut changes = self.visible.subscribe();
        while !self.queue.lock().is_empty() {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Brings what runs have staged into SSTables: it then goes with the manifest, to the next owner or to the parts of a split.
    async fn seal_staged(&self) -> Result<()> {
        let _one = self.flushing.lock().await;
        loop {
            let Some((run, taken)) = self.queue.lock().staged.unsealed() else { return Ok(()) };
            let rows = Memtable::new();
            rows.insert(Batch::at(UNNUMBERED, &taken.rows), NO_SEGMENT);
            let made = self.write_table(&rows, self.target(u64::MAX, None)).await?;
            let mut queue = self.queue.lock();
            // One that has ended has given its memory back.
            self.check_serving()?;
            queue.staged.seal(run, made.iter().map(|output| reference(output, 0, &self.range)).chain(taken.sstables).collect());
            queue.staged_bytes -= taken.weight;
            self.shared.staged.release(taken.weight);
        }
    }

    /// Stops taking writes and waits for those in flight: what is not flushed stays in the log.
    pub(crate) async fn stop(&self) {
        if self.begin_closing() {
            self.drain().await;
            self.end(Error::not_mine(format!("the server of tablet {} is shutting down", self.id)));
        }
    }
}
