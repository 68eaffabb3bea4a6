//! Lost WALs: makes a tablet's manifest independent of a WAL that is gone or damaged.

use super::Procedures;
use crate::format::{LogName, LogPart, Manifest, NO_SEGMENT};
use crate::manifest::ManifestStore;
use crate::wal::LogReader;
use common::ids::{Epoch, Incarnation, Seq, ServerId, TabletId};
use common::store::SharedStore;
use common::{Error, ErrorKind, Result};
use futures::TryStreamExt;
use std::sync::Arc;

/// A raw tablet continues this far above its flushed seq. No WAL holds as many writes, so no lost seq is used again.
const SEQ_GAP: u64 = 1 << 40;
/// The owner of a manifest whose WAL was given up.
const WITHOUT_WAL: LogName = LogName { server: ServerId(0), incarnation: Incarnation(u64::MAX) };
/// Marks a manifest whose WAL lacks its last writes. It is in `requests_from`, which lasts until an owner has recovered the tablet.
const LOST_TAIL: LogPart = LogPart { log: WITHOUT_WAL, tablet: TabletId(0), epoch: Epoch(0) };
/// A WAL counts as damaged if so many reads fail. A single one may get bad bytes, or race with a dead server's trimming.
const DAMAGED_READS: usize = 3;

/// Whether the WAL of a manifest, which is in the object store and ends at `fence`, cannot be replayed.
///
/// # Errors
/// `Unavailable`.
pub async fn is_wal_damaged(store: &SharedStore, manifest: &Manifest, fence: u64) -> Result<bool> {
    for _ in 0..DAMAGED_READS {
        match read_wal(store, manifest, fence).await {
            Err(e) if e.kind == ErrorKind::Corrupt => {}
            read => return read.map(|()| false),
        }
    }
    Ok(true)
}

async fn read_wal(store: &SharedStore, manifest: &Manifest, fence: u64) -> Result<()> {
    let reader = Arc::new(LogReader::objects(store.clone(), manifest.log, fence).await?);
    reader.require(manifest.tablet, manifest.log_from)?;
    reader.records((manifest.tablet, manifest.log_epoch)).try_for_each(|_| std::future::ready(Ok(()))).await
}

impl Manifest {
    /// The WAL that may hold writes which the SSTables lack. `None` after a clean close.
    #[must_use]
    pub fn needed_wal(&self) -> Option<LogName> {
        (self.had_owner() && self.log_from != NO_SEGMENT).then_some(self.log)
    }

    /// The seq at which the tablet continues after it has replayed a WAL whose last writes are lost. `None` for a whole WAL.
    pub(crate) fn seq_after_lost_tail(&self, replayed: Seq) -> Option<Seq> {
        self.requests_from.contains(&LOST_TAIL).then(|| Seq(replayed.0 + SEQ_GAP))
    }
}

impl Procedures {
    /// Fences a tablet's owners at `epoch`, and gives up its WAL if `is_lost`. Returns whether writes may have been lost.
    ///
    /// The tablet then continues at a seq above all lost ones, and no earlier seq stays readable. Every reader of its changes
    /// therefore fails with `ChangesLost`. `published` is the version of a derived table, which has no seqs above that.
    ///
    /// # Errors
    /// `Fenced` if the tablet has a later owner; `Corrupt`; `Unavailable`, after which the call can be repeated.
    pub async fn abandon_wal(
        &self,
        tablet: TabletId,
        epoch: Epoch,
        is_lost: impl FnOnce(LogName) -> bool,
        published: Option<Seq>,
    ) -> Result<bool> {
        self.replace_lost(tablet, epoch, is_lost, |found| without_wal(found, published)).await
    }

    /// As [`Self::abandon_wal`], for a raw tablet whose replicated WAL has lost only its tail. The next owner replays the rest.
    ///
    /// # Errors
    /// As there.
    pub async fn abandon_wal_tail(&self, tablet: TabletId, epoch: Epoch, is_lost: impl FnOnce(LogName) -> bool) -> Result<bool> {
        let mark = |mut found: Manifest| {
            found.requests_from.push(LOST_TAIL);
            Manifest { owner: WITHOUT_WAL, ..found }
        };
        self.replace_lost(tablet, epoch, is_lost, mark).await
    }

    async fn replace_lost(
        &self,
        tablet: TabletId,
        epoch: Epoch,
        is_lost: impl FnOnce(LogName) -> bool,
        replace: impl FnOnce(Manifest) -> Manifest,
    ) -> Result<bool> {
        let Some((number, found)) = ManifestStore::newest(self.store.clone(), tablet).await? else { return Ok(false) };
        if found.epoch > epoch {
            return Err(Error::fenced(format!("tablet {tablet}: epoch {epoch} is not above {}", found.epoch)));
        }
        if found.epoch == epoch {
            return Ok(found.owner == WITHOUT_WAL);
        }
        let next = if found.needed_wal().is_some_and(is_lost) { replace(found) } else { found };
        let has_lost = next.owner == WITHOUT_WAL;
        ManifestStore::take(self.store.clone(), number, Manifest { epoch, ..next }).await?;
        Ok(has_lost)
    }
}

fn without_wal(found: Manifest, published: Option<Seq>) -> Manifest {
    let closed = Manifest { log_from: NO_SEGMENT, staged: Vec::new(), ..found };
    let (flushed, applied) = match published {
        Some(version) if closed.applied == version => return closed,
        Some(version) => (version.next().max(closed.flushed), version.next().max(closed.flushed)),
        None => (Seq(closed.flushed.0 + SEQ_GAP), closed.applied),
    };
    let kept = common::version::VersionMap::whole(closed.flushed);
    let history = closed.history.as_ref().map(|history| history.up_to(&kept, closed.highest_timestamp, flushed));
    Manifest { owner: WITHOUT_WAL, history, flushed, applied, floor: flushed, points: Vec::new(), ..closed }
}
