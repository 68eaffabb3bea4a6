//! The [`Engine`]: opens tablets and owns the resources that they share. Each tablet server process has one.
//!
//! - `dead_wals`: finds and deletes the WALs of servers that have stopped.
//! - `integrity`: background loops that collect orphaned SSTables and scrub tablets.
//! - `maintenance`: background loops that trigger flushes, compactions and WAL trimming.
//! - `purge`: deletes old WAL segments and empties the disk cache, for erasures.
//! - `sstable_gc`: deletes obsolete SSTables.
//! - `wal_prefetch`: loads the indexes of a WAL before its takeover.
//! - `wal_recovery`: reads WALs back for replay, and deletes obsolete ones.

mod dead_wals;
mod integrity;
mod maintenance;
mod purge;
mod sstable_gc;
mod wal_prefetch;
mod wal_recovery;

pub use dead_wals::remove_dead_wals;

use crate::compaction::{Pool, RateLimiter};
use crate::format::LogName;
use crate::metrics::{Metrics, Sizes};
use crate::overlap::OverlapCache;
use crate::procedures::Procedures;
use crate::shared::{Budget, Shared};
use crate::sstable::{BlockCache, DiskCache, ReaderContext, RemoteLimits};
use crate::store::Counted;
use crate::tablet::{self, Inner};
use crate::wal::replicated::ReplicatedLog;
use crate::wal::{DiskLog, DiskLogConfig, Log, ObjectLog};
use crate::{EngineConfig, LogConfig, MetricsSnapshot, Tablet, TabletOpen};
use boxed::boxed;
use common::ids::TabletId;
use common::metrics::Samples;
use common::time::Micros;
use common::{Error, Result};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinSet;
use wal_recovery::WalRecovery;

/// Bytes that scrubs may read at once after a pause.
const SCRUB_BURST_BYTES: u64 = 8 << 20;

/// A tablet's place here.
#[derive(Clone, Debug)]
enum Slot {
    Opening,
    Open(Arc<Inner>),
}

/// The use of an engine's shared resources. Counts run from the engine's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineUsage {
    /// Bytes in memtables.
    pub memtable_bytes: u64,
    /// The limit of `memtable_bytes`.
    pub memtable_limit_bytes: u64,
    /// Bytes in the block cache.
    pub cache_bytes: u64,
    /// The capacity of the block cache.
    pub cache_limit_bytes: u64,
    /// Block cache hits, including those of indexes and filters.
    pub cache_hits: u64,
    /// Block cache misses, including those of indexes and filters.
    pub cache_misses: u64,
    /// Bytes of the block cache in the pool of row reads.
    pub cache_row_read_bytes: u64,
    /// Times that a row read decoded only its own rows of a block.
    pub block_excerpts: u64,
    /// Times that row reads had a whole block decoded.
    pub block_promotions: u64,
    /// Bytes of WAL that have not been trimmed.
    pub wal_bytes: u64,
    /// Bytes appended to the WAL.
    pub wal_written_bytes: u64,
    /// Times that backpressure delayed or rejected a write.
    pub write_stalls: u64,
}

/// One log, one memory budget, one block cache, many tablets.
#[derive(Debug)]
pub struct Engine {
    shared: Arc<Shared>,
    /// Held for map operations only.
    tablets: Arc<Mutex<HashMap<TabletId, Slot>>>,
    wal_recovery: Arc<WalRecovery>,
    /// Ends with the engine.
    tasks: Mutex<JoinSet<()>>,
}

impl Engine {
    /// Begins this incarnation's log and finds those of earlier incarnations.
    ///
    /// # Errors
    /// `AlreadyExists` if this incarnation has a log already, `Unavailable` if its folder or the store cannot be written,
    /// `InvalidArgument` for settings of the log that contradict each other.
    pub async fn open(config: EngineConfig) -> Result<Arc<Self>> {
        let metrics = Arc::new(Metrics::default());
        let config = EngineConfig { store: Counted::wrap(config.store.clone(), metrics.clone()), ..config };
        let name = LogName { server: config.server, incarnation: config.incarnation };
        let log = begin_log(&config, name, metrics.clone()).await?;
        let disk = match &config.disk_cache {
            Some(disk) => Some(DiskCache::open(disk, name, metrics.clone()).await?),
            None => None,
        };
        let cache = Arc::new(BlockCache::new(config.cache_bytes, config.block_bytes).with_disk(disk));
        let remote = config.remote_store.then(|| Arc::new(RemoteLimits::default()));
        let (gc_queue, dead) = mpsc::unbounded_channel();
        let reader = ReaderContext { store: config.store.clone(), cache, metrics: metrics.clone(), remote };
        let shared = Arc::new(Shared {
            log,
            overlap: Arc::new(OverlapCache::new(&config, &reader)),
            reader,
            metrics,
            memory: Budget::new("memtables", config.memtable_bytes),
            series_memory: Budget::new("memtables of metrics tables", config.series_memtable_bytes),
            staged: Budget::new("staged rows of unpublished runs", config.staged_bytes),
            loads: Budget::new("bulk loads", config.memtable_bytes),
            load_pool: Pool::for_loads(config.threads, config.threads.all_but_one(2))?,
            wake: Notify::new(),
            master_time: AtomicI64::new(i64::MAX),
            compactions: Semaphore::new(config.compaction.concurrent.max(1)),
            rate_limiter: RateLimiter::new(config.compaction.bytes_per_second, config.compaction.burst_bytes),
            scrub_limiter: RateLimiter::new(config.scrub.bytes_per_second, SCRUB_BURST_BYTES),
            // One more for flushes. While there is none, it runs the reading task of a compaction.
            pool: Pool::new(config.threads, config.compaction.concurrent.max(1) + 1)?,
            gc_queue,
            config,
        });
        let tablets: Arc<Mutex<HashMap<TabletId, Slot>>> = Arc::default();
        let wal_recovery = Arc::new(WalRecovery::new(shared.clone()).await?);
        let mut tasks = JoinSet::new();
        let (store, pins) = (shared.config.store.clone(), shared.config.pins.clone());
        tasks.spawn(sstable_gc::Collector { store, pins, metrics: shared.metrics.clone() }.run(dead));
        if shared.config.background {
            tasks.spawn(maintenance::run(shared.clone(), Arc::clone(&tablets)));
            tasks.spawn(maintenance::trim_log(shared.clone(), Arc::clone(&tablets)));
            tasks.spawn(maintenance::measure_tablets(Arc::clone(&tablets)));
            tasks.spawn(maintenance::delete_obsolete_wals(Arc::clone(&tablets), wal_recovery.clone()));
            tasks.spawn(wal_recovery.prefetch.clone().run(shared.config.store.clone()));
            let slots = Arc::clone(&tablets);
            let open = move || open_tablets(&slots);
            tasks.spawn(integrity::collect_orphans(open.clone()));
            tasks.spawn(integrity::watch_damage(open.clone()));
            if let Some(interval) = shared.config.scrub.interval {
                tasks.spawn(integrity::scrub(shared.clone(), open, interval));
            }
        }
        Ok(Arc::new(Self { shared, tablets, wal_recovery, tasks: Mutex::new(tasks) }))
    }

    /// Takes note of where the logs of dead lives were ended ([`crate::fence_log`]), so that opening a tablet need not ask the store.
    pub fn note_fences(&self, fences: impl IntoIterator<Item = (LogName, u64)>) {
        self.wal_recovery.note_fences(fences);
    }

    /// Begins to load the indexes of another server's WAL, whose tablets may soon be opened here. It changes nothing in the store.
    pub fn prefetch_wal(&self, log: LogName) {
        if self.shared.config.remote_store && log != self.shared.log.name() {
            self.wal_recovery.prefetch.request(log);
        }
    }

    /// Takes over a tablet: recovers what its last owner logged and did not flush.
    ///
    /// # Errors
    /// `Fenced` if the tablet has an owner of the same or a higher epoch, `AlreadyExists` if it is open here,
    /// `Corrupt` if its log or manifest is damaged, `Unavailable` if the store or the log is out of reach.
    pub async fn open_tablet(&self, open: TabletOpen) -> Result<Tablet> {
        self.open_tablet_checked(open, None).await
    }

    /// As [`Self::open_tablet`]. With `manifest_epoch`, the store must hold a manifest of at least that epoch.
    ///
    /// # Errors
    /// As there; `Corrupt` if the manifest is missing or older. Nothing is written then, and no pin is released.
    #[boxed]
    pub async fn open_tablet_checked(&self, open: TabletOpen, manifest_epoch: Option<common::ids::Epoch>) -> Result<Tablet> {
        let id = open.tablet;
        self.begin_opening(id)?;
        let opened = tablet::open(self.shared.clone(), self.wal_recovery.as_ref(), open, manifest_epoch).await;
        let mut tablets = self.tablets.lock();
        match &opened {
            Ok(inner) => tablets.insert(id, Slot::Open(inner.clone())),
            Err(_) => tablets.remove(&id),
        };
        drop(tablets);
        self.wal_recovery.request_sweep();
        let inner = opened?;
        if self.shared.config.remote_store && self.shared.config.background {
            self.start_loading_indexes(inner.clone());
        }
        Ok(Tablet::new(inner))
    }

    /// An empty read replica of the tablet's owner at `open.epoch`. It shares the caches, and nothing else.
    #[must_use]
    pub fn read_replica(&self, open: &TabletOpen) -> crate::ReadReplica {
        crate::ReadReplica::new(&self.shared, open)
    }

    /// Warms the caches in the background. The tablet serves meanwhile.
    fn start_loading_indexes(&self, inner: Arc<Inner>) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            if let Err(e) = inner.load_indexes().await {
                tracing::warn!(tablet = %inner.id, error = %e, "failed to preload indexes; reads will load them on demand");
            }
        });
    }

    fn begin_opening(&self, id: TabletId) -> Result<()> {
        let mut tablets = self.tablets.lock();
        match tablets.get(&id) {
            Some(Slot::Opening) => return Err(Error::already_exists(format!("tablet {id} is being opened here"))),
            Some(Slot::Open(inner)) if !inner.has_ended() => return Err(Error::already_exists(format!("tablet {id} is open here"))),
            _ => {}
        }
        tablets.insert(id, Slot::Opening);
        Ok(())
    }

    /// Ends a tablet here: waits for its writes, flushes, refuses everything after. Not open: done already.
    ///
    /// # Errors
    /// `Unavailable` if the store does not answer; the tablet then stays closed for writes, and the call can be repeated.
    #[boxed]
    pub async fn close_tablet(&self, id: TabletId) -> Result<()> {
        let inner = match self.tablets.lock().get(&id) {
            Some(Slot::Open(inner)) => inner.clone(),
            _ => return Ok(()),
        };
        inner.close().await?;
        self.tablets.lock().remove(&id);
        Ok(())
    }

    /// Ends the tablet of a table that no longer exists, without a flush.
    pub async fn discard_tablet(&self, id: TabletId) {
        let inner = match self.tablets.lock().get(&id) {
            Some(Slot::Open(inner)) => inner.clone(),
            _ => return,
        };
        inner.stop().await;
        self.tablets.lock().remove(&id);
    }

    /// Ends cleanly: waits for writes and closes the log. Unflushed rows stay in the log.
    ///
    /// # Errors
    /// `Unavailable` if the log cannot be closed.
    pub async fn shutdown(&self) -> Result<()> {
        self.tasks.lock().abort_all();
        self.shared.compactions.close();
        for inner in open_tablets(&self.tablets) {
            inner.stop().await;
        }
        if let Some(disk) = self.shared.reader.cache.disk() {
            disk.close().await;
        }
        self.shared.log.close().await
    }

    /// Snapshots, clones, splits and merges in this engine's store.
    #[must_use]
    pub fn procedures(&self) -> Procedures {
        Procedures::new(self.shared.config.store.clone(), self.shared.config.pins.clone())
    }

    /// Takes the master's time, as the last message from it said. Removal by age goes by the lower of it and the own time.
    pub fn set_master_time(&self, now: Micros) {
        self.shared.master_time.store(now.0, Ordering::Release);
    }

    /// Trims the log as far as it is not needed.
    #[cfg(test)]
    pub(crate) async fn trim_needed_for_tests(&self) {
        if let Some(needed) = maintenance::needed_segment(&self.shared, &self.tablets) {
            // A store may fail here: then later.
            let _ = self.shared.log.trim(needed).await;
        }
    }

    #[cfg(test)]
    pub(crate) async fn trim_for_tests(&self, needed: u64) {
        self.shared.log.trim(needed).await.expect("the folder is writable");
    }

    #[cfg(test)]
    pub(crate) fn reader_for_tests(&self) -> ReaderContext {
        self.shared.reader.clone()
    }

    #[cfg(test)]
    pub(crate) async fn sweep_for_tests(&self) {
        self.wal_recovery.sweep().await;
    }

    /// The error that has ended the WAL for good, if any. Backpressure from a slow store is not a failure.
    #[must_use]
    pub fn log_failure(&self) -> Option<Error> {
        self.shared.log.ready().err().filter(|e| e.kind != common::ErrorKind::ResourceExhausted)
    }

    /// Whether the WAL's storage is overdue or has failed.
    #[must_use]
    pub fn is_log_stalled(&self) -> bool {
        self.shared.log.is_stalled()
    }

    /// The WAL segment that appends go to. In the object store, each commit raises it.
    #[must_use]
    pub fn log_position(&self) -> u64 {
        self.shared.log.newest()
    }

    /// Requests of all kinds to the object store so far.
    #[must_use]
    pub fn store_requests(&self) -> u64 {
        let MetricsSnapshot { store_puts, store_gets, store_deletes, store_lists, .. } = self.shared.metrics.snapshot();
        store_puts + store_gets + store_deletes + store_lists
    }

    /// See [`common::store::keeps_deleted_objects`].
    ///
    /// # Errors
    /// As there.
    pub async fn keeps_deleted_objects(&self) -> Result<bool> {
        common::store::keeps_deleted_objects(&self.shared.config.store).await
    }

    /// The counters now.
    #[must_use]
    pub fn metrics(&self) -> MetricsSnapshot {
        let (metrics, cache) = (&self.shared.metrics, &self.shared.reader.cache);
        let space = open_tablets(&self.tablets).iter().map(|inner| inner.space()).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
        metrics.stored_bytes.set(space.0);
        metrics.kept_bytes.set(space.1);
        metrics.memtable_copy_bytes.set(open_tablets(&self.tablets).iter().map(|inner| inner.memtable_copy_bytes()).sum());
        metrics.cache_bytes.set(cache.bytes());
        metrics.cache_partition_bytes.set(cache.partition_bytes());
        metrics.cache_reserved_bytes.set(cache.reserved_bytes());
        metrics.snapshot()
    }

    /// The use of the shared resources. Unlike [`Self::metrics`], it visits no tablet.
    #[must_use]
    pub fn usage(&self) -> EngineUsage {
        let (shared, counts) = (&self.shared, self.shared.metrics.snapshot());
        EngineUsage {
            memtable_bytes: shared.memory.used() as u64,
            memtable_limit_bytes: shared.memory.limit() as u64,
            cache_bytes: shared.reader.cache.bytes(),
            cache_limit_bytes: shared.config.cache_bytes,
            cache_hits: counts.cache_hits + counts.cache_index_hits + counts.cache_filter_hits,
            cache_misses: counts.cache_misses + counts.cache_index_misses + counts.cache_filter_misses,
            cache_row_read_bytes: shared.reader.cache.reserved_bytes(),
            block_excerpts: counts.block_excerpts,
            block_promotions: counts.blocks_promoted,
            wal_bytes: shared.log.bytes(),
            wal_written_bytes: counts.log_bytes,
            write_stalls: counts.writes_delayed + counts.writes_refused,
        }
    }

    /// Adds this engine's Prometheus metrics to a scrape. It does no I/O.
    pub fn export_metrics(&self, samples: &mut Samples) {
        let tablets = open_tablets(&self.tablets);
        let sizes = Sizes {
            memtable_bytes: self.shared.memory.used(),
            memtable_limit_bytes: self.shared.memory.limit(),
            series_memtable_bytes: self.shared.series_memory.used(),
            series_memtable_limit_bytes: self.shared.series_memory.limit(),
            active_series: tablets.iter().map(|inner| inner.active_series_count()).sum(),
            sstables: tablets.iter().map(|inner| inner.state().sstables.len()).sum(),
            sorted_runs_max: tablets.iter().map(|inner| inner.sorted_runs.load(Ordering::Relaxed)).max().unwrap_or(0),
            disk_cache_capacity: self.shared.config.disk_cache.as_ref().map_or(0, |disk| disk.bytes),
        };
        crate::metrics::export(&self.metrics(), &sizes, samples);
        for inner in tablets.iter().filter(|inner| inner.table().is_metrics() && inner.table().is_listed()) {
            let (table, series) = (inner.table(), inner.active_series_count() as f64);
            samples.gauge("stele_table_active_series", "Active series of a metrics table", &[("table", table.name.as_str())], series);
        }
        integrity::export_metrics(&self.shared, &tablets, samples);
    }
}

async fn begin_log(config: &EngineConfig, name: LogName, metrics: Arc<Metrics>) -> Result<Arc<dyn Log>> {
    let clock = config.clock.clone();
    Ok(match &config.log {
        LogConfig::Disk { dir } => {
            let (log_dir, segment_bytes) = (dir.clone(), config.log_segment_bytes);
            Arc::new(DiskLog::create(DiskLogConfig { log_dir, name, segment_bytes, clock }, metrics)?)
        }
        LogConfig::Object(settings) => Arc::new(ObjectLog::create(config.store.clone(), name, settings.clone(), clock, metrics).await?),
        LogConfig::Replicated(replication) => {
            Arc::new(ReplicatedLog::create(&config.store, name, replication.clone(), clock, metrics).await?)
        }
    })
}

fn open_tablets(tablets: &Mutex<HashMap<TabletId, Slot>>) -> Vec<Arc<Inner>> {
    let open = |slot: &Slot| match slot {
        Slot::Open(inner) if !inner.has_ended() => Some(inner.clone()),
        _ => None,
    };
    tablets.lock().values().filter_map(open).collect()
}
