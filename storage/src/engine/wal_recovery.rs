//! WAL recovery: supplies the records that an opening tablet replays.
//!
//! The WAL may belong to an earlier incarnation of this server or to another server that died. For a tablet that was closed here, it is
//! the engine's own WAL. One reader per WAL serves all its tablets. A dead WAL is deleted when no manifest references it.

use super::dead_wals::{referenced_wals, stored_wals, unrecovered_wals};
use super::wal_prefetch::WalPrefetch;
use crate::LogConfig;
use crate::format::{LogBody, LogName, LogRecord, NO_SEGMENT};
use crate::shared::Shared;
use crate::tablet::{LogNeed, LogSource};
use crate::wal::replicated::{WalEnd, check_end, wal_end};
use crate::wal::{
    LastCommit, LogReader, Part, RecordStream, ReplayCache, fence_log, incarnations, log_exists, remove_log, remove_objects, saved_requests,
};
use common::store::{DurableLocal, SharedStore};
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::OnceCell;

type Cell = Arc<OnceCell<Arc<LogReader>>>;

/// Opens WALs for replay, shares their readers between tablets, and deletes dead WALs that are no longer referenced.
#[derive(Debug)]
pub(super) struct WalRecovery {
    shared: Arc<Shared>,
    /// This server's folder of logs, also as a store of their files.
    files: Option<(PathBuf, SharedStore)>,
    /// Dead logs that may still exist. Held for map operations only.
    logs: Mutex<HashMap<LogName, Cell>>,
    /// Where logs in the object store were ended, as the master has said.
    fences: Mutex<HashMap<LogName, u64>>,
    /// Whether a manifest may have ceased to name a dead log since the last sweep.
    due: AtomicBool,
    /// Held while dead WALs are deleted.
    deleting: tokio::sync::Mutex<()>,
    pub(super) prefetch: Arc<WalPrefetch>,
    /// Emptied when no tablet is opening.
    pub(super) replay_cache: Arc<ReplayCache>,
}

impl WalRecovery {
    pub(super) async fn new(shared: Arc<Shared>) -> Result<Self> {
        let dir = match &shared.config.log {
            LogConfig::Disk { dir } => Some(dir),
            _ => shared.config.former_log_dir.as_ref().filter(|dir| dir.is_dir()),
        };
        let files = match dir {
            Some(dir) => Some((dir.clone(), Arc::new(DurableLocal::open(dir)?) as SharedStore)),
            None => None,
        };
        let this = Self {
            replay_cache: Arc::new(ReplayCache::new(shared.config.log_bytes.min(shared.config.memtable_bytes as u64))),
            shared,
            files,
            logs: Mutex::default(),
            fences: Mutex::default(),
            due: AtomicBool::new(true),
            prefetch: Arc::default(),
            deleting: tokio::sync::Mutex::default(),
        };
        let found = this.earlier().await.unwrap_or_else(|e| {
            tracing::warn!(error = %e, "failed to list this server's earlier WALs");
            Vec::new()
        });
        this.logs.lock().extend(found.into_iter().map(|log| (log, Cell::default())));
        Ok(this)
    }

    fn own(&self) -> LogName {
        self.shared.log.name()
    }

    fn store(&self) -> &SharedStore {
        &self.shared.config.store
    }

    /// Logs of earlier incarnations of this server.
    async fn earlier(&self) -> Result<Vec<LogName>> {
        let own = self.own();
        let mut logs = self.files.as_ref().map_or(Ok(Vec::new()), |(dir, _)| incarnations(dir, own))?;
        if self.files.is_none() || self.shared.config.former_log_dir.is_some() {
            match stored_wals(self.store(), own.server).await {
                Ok(stored) => logs.extend(stored.into_iter().filter(|log| log.incarnation < own.incarnation)),
                Err(e) => tracing::warn!(error = %e, "failed to list this server's earlier WALs in the object store"),
            }
        }
        Ok(logs)
    }

    /// The folder of a log that lies on this server's volume.
    fn folder(&self, log: LogName) -> Option<&(PathBuf, SharedStore)> {
        self.files.as_ref().filter(|(dir, _)| log_exists(dir, log))
    }

    /// The reader of a dead log, whose objects end at `fence`; fenced here if nobody has done so.
    async fn dead(&self, log: LogName, fence: Option<u64>) -> Result<Arc<LogReader>> {
        let cell = self.logs.lock().entry(log).or_default().clone();
        let reader = cell.get_or_try_init(|| async {
            if let Some((dir, files)) = self.folder(log) {
                return Ok(Arc::new(LogReader::files(files.clone(), log).await?.reaching(LastCommit::read(dir, log))));
            }
            let fence = match fence {
                Some(fence) => fence,
                None => match wal_end(self.store(), log, self.fence(log).await?).await? {
                    WalEnd::At(end) => end,
                    WalEnd::Unsealed(_) => {
                        return Err(Error::unavailable(format!("the WAL replicas of server {} are not sealed", log.server)));
                    }
                },
            };
            let (listing, check) = (LogReader::objects(self.store().clone(), log, fence), Box::pin(check_end(self.store(), log, fence)));
            let (listed, ()) = futures::future::try_join(listing, check).await?;
            Ok::<_, Error>(Arc::new(listed.with_cache(self.replay_cache.clone()).with_indexes_of(self.prefetch.take(log).as_deref())))
        });
        reader.await.cloned()
    }

    /// Takes note of where logs were ended.
    pub(super) fn note_fences(&self, fences: impl IntoIterator<Item = (LogName, u64)>) {
        self.fences.lock().extend(fences);
    }

    /// The reader of a log that holds what a tablet has not flushed.
    async fn reader(&self, log: LogName, part: Part, fence: Option<u64>) -> Result<Arc<LogReader>> {
        let fence = fence.or_else(|| self.fences.lock().get(&log).copied());
        if log == self.own() {
            self.shared.log.offload().await?;
            return Ok(Arc::new(self.shared.log.reader(0)));
        }
        // A stored manifest of a closed tablet may leave its staged rows in the log of a server that goes on.
        if fence.is_none() && self.folder(log).is_none() {
            let reader = self.as_it_is(log).await?;
            let mut records = reader.records(part);
            let mut closed = false;
            while let Some((_, record)) = records.try_next().await? {
                closed = matches!(record.body, LogBody::ClosedTablet);
            }
            if closed {
                return Ok(reader);
            }
        }
        self.dead(log, fence).await
    }

    async fn fence(&self, log: LogName) -> Result<u64> {
        // A log that was ever named has begun: one without objects lies elsewhere.
        if LogReader::objects_as_listed(self.store().clone(), log).await?.oldest().is_none() {
            return Err(self.out_of_reach(log));
        }
        let position = fence_log(self.store(), log, common::store::nonce()).await?;
        tracing::info!(server = %log.server, incarnation = %log.incarnation, position, "fenced a dead WAL");
        Ok(position)
    }

    /// A log as it is now, which may go on growing.
    async fn as_it_is(&self, log: LogName) -> Result<Arc<LogReader>> {
        if log == self.own() {
            self.shared.log.offload().await?;
            return Ok(Arc::new(self.shared.log.reader(0)));
        }
        match self.folder(log) {
            Some(_) => self.dead(log, None).await,
            None => LogReader::objects_as_listed(self.store().clone(), log).await.map(Arc::new),
        }
    }

    /// Of a tablet that was closed with everything flushed only remembered requests count. A log that is gone, and what is
    /// damaged, has none; one that does not answer now may have some.
    async fn requests(&self, log: LogName, part: Part) -> Result<RecordStream> {
        let reader = self.as_it_is(log).await?;
        if reader.oldest().is_none() {
            // The WAL is on another server's disk, or was deleted.
            let saved = saved_requests::load(self.store(), part).await?;
            return Ok(futures::stream::iter(saved.map(|record| Ok((NO_SEGMENT, record)))).boxed());
        }
        // A tablet that was closed has put them at its end: a large log is not read for them.
        let newest = reader.newest(part).await;
        match newest {
            Ok(newest) if is_farewell(&newest) => Ok(futures::stream::iter(newest.into_iter().map(Ok)).boxed()),
            Err(e) if e.kind == ErrorKind::Unavailable => Err(e),
            _ => Ok(reader.records(part).filter(|found| std::future::ready(found.is_ok() || is_passing(found))).boxed()),
        }
    }

    fn out_of_reach(&self, log: LogName) -> Error {
        let place = match &self.files {
            Some((dir, _)) => format!("in '{}'", dir.display()),
            None => "in the object store".to_owned(),
        };
        Error::unavailable(format!(
            "the log of server {} incarnation {} is not {place}: its unflushed rows are on the volume of that server",
            log.server, log.incarnation
        ))
    }

    /// Schedules a sweep. After a tablet is opened, a dead WAL may be unreferenced.
    pub(super) fn request_sweep(&self) {
        self.due.store(true, Ordering::Release);
    }

    /// Deletes the dead logs that no manifest names. Called by one task only.
    pub(super) async fn sweep(&self) {
        if !self.due.swap(false, Ordering::AcqRel) || self.logs.lock().is_empty() {
            return;
        }
        if let Err(e) = self.sweep_all().await {
            tracing::debug!(error = %e, "failed to delete dead WALs; keeping them for now");
            self.request_sweep();
        }
    }

    async fn sweep_all(&self) -> Result<()> {
        // Candidates first: a log that dies during the sweep may be named by a manifest newer than the one that was read.
        let mut logs = self.dead_wals();
        let named = referenced_wals(self.store()).await?;
        logs.retain(|log| !named.contains(log));
        self.remove_all(logs).await
    }

    /// The dead WALs that may still exist.
    pub(super) fn dead_wals(&self) -> Vec<LogName> {
        self.logs.lock().keys().copied().collect()
    }

    /// Deletes dead WALs whose request ids have expired, and returns those that still have unflushed rows.
    pub(super) async fn remove_recovered(&self, logs: Vec<LogName>) -> Result<Vec<LogName>> {
        let unrecovered = unrecovered_wals(self.store()).await?;
        let (needed, free) = logs.into_iter().partition(|log| unrecovered.contains(log));
        self.remove_all(free).await?;
        Ok(needed)
    }

    async fn remove_all(&self, mut logs: Vec<LogName>) -> Result<()> {
        let _one = self.deleting.lock().await;
        logs.retain(|log| self.logs.lock().contains_key(log));
        for log in logs {
            self.remove(log).await?;
            self.logs.lock().remove(&log);
            self.fences.lock().remove(&log);
            tracing::info!(server = %log.server, incarnation = %log.incarnation, "deleted a dead WAL");
        }
        Ok(())
    }

    async fn remove(&self, log: LogName) -> Result<()> {
        if let Some((dir, _)) = self.folder(log).cloned() {
            let removed = tokio::task::spawn_blocking(move || remove_log(&dir, log)).await;
            return removed.map_err(|e| Error::internal(format!("deleting a log ended early: {e}")))?;
        }
        match self.fence(log).await {
            Ok(position) => remove_objects(self.store(), log, position).await,
            Err(_) if LogReader::objects_as_listed(self.store().clone(), log).await?.oldest().is_none() => Ok(()),
            Err(e) => Err(e),
        }
    }
}

/// Whether somebody may still be told what was not readable now.
fn is_passing<T>(found: &Result<T>) -> bool {
    found.as_ref().is_err_and(|e| e.kind == ErrorKind::Unavailable)
}

/// Whether these records end with those that closing a tablet leaves.
fn is_farewell(records: &[(u64, LogRecord)]) -> bool {
    matches!(records, [.., (_, requests), (_, closed)]
        if matches!(requests.body, LogBody::Requests(_)) && matches!(closed.body, LogBody::ClosedTablet))
}

#[async_trait::async_trait]
impl LogSource for WalRecovery {
    async fn records(&self, need: LogNeed) -> Result<(RecordStream, RecordStream)> {
        let LogNeed { log, part, from, fence } = need;
        if from == NO_SEGMENT {
            return Ok((futures::stream::empty().boxed(), self.requests(log, part).await?));
        }
        let reader = self.reader(log, part, fence).await?;
        // What the store lists may have been stale: the next attempt lists anew.
        reader.require(part.0, from).inspect_err(|_| self.forget_listing(log))?;
        Ok((reader.records_in(part, ..from), reader.records_in(part, from..)))
    }

    fn is_fenced(&self, log: LogName) -> bool {
        self.fences.lock().contains_key(&log)
    }

    fn forget_listing(&self, log: LogName) {
        // A read may have delivered damaged bytes.
        self.replay_cache.clear();
        // Never inserts: the sweep treats every entry as a dead WAL.
        if let Some(cell) = self.logs.lock().get_mut(&log) {
            *cell = Cell::default();
        }
    }
}
