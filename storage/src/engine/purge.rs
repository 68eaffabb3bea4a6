//! Server purge: deletes all WAL segments and disk cache entries that were written before it.

use super::{Engine, open_tablets};
use crate::format::{LogBody, LogRecord, names};
use crate::wal::EncodedRecords;
use boxed::boxed;
use common::ids::{Epoch, Seq, TabletId};
use common::time::Timing;
use common::{Error, Result};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a purge fails if a tablet still needs an old WAL segment.
const TRIM_TIMEOUT: Duration = Duration::from_secs(600);

impl Engine {
    /// Deletes the present WAL segments and dead WALs, and empties the disk cache. Returns the dead WALs that a tablet still needs.
    ///
    /// It takes up to a minute, because the WAL deduplicates requests for that long.
    ///
    /// # Errors
    /// `Unavailable`. The call can be repeated.
    #[boxed]
    pub async fn purge(&self) -> Result<Vec<String>> {
        let clock = &self.shared.config.clock;
        let (started, dead) = (clock.monotonic(), self.wal_recovery.dead_wals());
        let first_kept = self.roll_wal().await?;
        let blocked = |_| Error::unavailable("a tablet or an unpublished run still needs old WAL segments");
        tokio::time::timeout(TRIM_TIMEOUT, self.release_wal_before(first_kept)).await.map_err(blocked)??;
        if let Some(disk) = self.shared.reader.cache.disk() {
            disk.wipe().await?;
        }
        if dead.is_empty() {
            return Ok(Vec::new());
        }
        tokio::time::sleep((started + Timing::current().wal_retention).saturating_sub(clock.monotonic())).await;
        let needed = self.wal_recovery.remove_recovered(dead).await?;
        Ok(needed.into_iter().map(|log| names::log_prefix(log).to_string()).collect())
    }

    /// Begins a new segment with a record of no tablet, and returns its number.
    async fn roll_wal(&self) -> Result<u64> {
        let filler =
            LogRecord { tablet: TabletId(0), epoch: Epoch(0), first: Seq::ZERO, last: Seq::ZERO, body: LogBody::Requests(Vec::new()) };
        self.shared.log.offload().await?;
        self.shared.log.roll();
        self.shared.log.append(EncodedRecords::one(&filler)?).await.map_err(|_| Error::unavailable("the log has ended"))?
    }

    /// Flushes the tablets that need earlier segments, and waits until those are trimmed.
    async fn release_wal_before(&self, segment: u64) -> Result<()> {
        while self.shared.log.keep_from(u64::MAX, usize::MAX) < segment {
            for tablet in open_tablets(&self.tablets) {
                if tablet.log_from() < segment {
                    tablet.flush().await?;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
