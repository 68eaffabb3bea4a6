//! Engine statistics: atomic counters and gauges, which callers read as a [`MetricsSnapshot`] or as Prometheus metrics.
//!
//! The counters belong to one engine and are exported at each scrape. The histograms belong to the process.

use common::metrics::{Histogram, JOB_BUCKETS, LATENCY_BUCKETS, Samples, histogram};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) static WAL_COMMIT_SECONDS: LazyLock<Histogram> =
    LazyLock::new(|| histogram("stele_wal_commit_duration_seconds", "Time to make one WAL group commit durable", LATENCY_BUCKETS));
pub(crate) static OPEN_SECONDS: LazyLock<Histogram> =
    LazyLock::new(|| histogram("stele_tablet_open_duration_seconds", "Time to open a tablet, including WAL replay", JOB_BUCKETS));
pub(crate) static FLUSH_SECONDS: LazyLock<Histogram> =
    LazyLock::new(|| histogram("stele_flush_duration_seconds", "Duration of successful memtable flushes", JOB_BUCKETS));
pub(crate) static COMPACTION_SECONDS: LazyLock<Histogram> =
    LazyLock::new(|| histogram("stele_compaction_duration_seconds", "Duration of successful compactions", JOB_BUCKETS));

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// The engine's counters.
        #[derive(Debug, Default)]
        pub(crate) struct Metrics {
            $(pub(crate) $name: Counter,)*
        }

        /// The engine's counters at one moment; all grow from the engine's start on, but for bytes that are held now.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct MetricsSnapshot {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Metrics {
            pub(crate) fn snapshot(&self) -> MetricsSnapshot {
                MetricsSnapshot { $($name: self.$name.get(),)* }
            }
        }
    };
}

counters! {
    /// Row mutations acknowledged.
    rows_written,
    /// Bytes of row mutations acknowledged.
    bytes_written,
    /// Samples acknowledged in sample batches.
    samples_written,
    /// Rows returned by reads.
    rows_read,
    /// Rows of scans that went from pages to arrays without a look at single cells.
    rows_scanned_by_column,
    /// Rows that scans resolved under MVCC one by one, also to build a patch.
    rows_merged,
    /// Rows of blocks that scans masked, because another source has their visible state.
    rows_masked,
    /// Rows that scans converted to the columnar copies of memtables.
    memtable_rows_converted,
    /// Bytes appended to the log.
    log_bytes,
    /// Group commits: one write and one fdatasync, or one object each.
    log_groups,
    /// Tablets copied to the end of the log so that older segments can go.
    log_copies,
    /// Log segments deleted.
    log_segments_trimmed,
    /// Bytes of SSTables put.
    sstable_bytes_written,
    /// Bytes of SSTables read from the object store.
    sstable_bytes_read,
    /// Of these, bytes that were read on an estimate of where wide pages are.
    speculative_bytes_read,
    /// Requests to the object store that put an object or a part of one.
    store_puts,
    /// Requests to the object store that read.
    store_gets,
    /// Requests to the object store that delete.
    store_deletes,
    /// Requests to the object store that list.
    store_lists,
    /// Blocks, and pages of wide columns, found in memory.
    cache_hits,
    /// Blocks, and pages of wide columns, that were not in memory.
    cache_misses,
    /// Index partitions found in memory.
    cache_index_hits,
    /// Index partitions that were not in memory.
    cache_index_misses,
    /// Filter partitions found in memory.
    cache_filter_hits,
    /// Filter partitions that were not in memory.
    cache_filter_misses,
    /// Bytes of blocks, pages and partitions in memory now, about.
    cache_bytes,
    /// Of these, bytes of partitions of index and filters, which blocks and pages never displace.
    cache_partition_bytes,
    /// Of these, bytes in the pool of row reads.
    cache_reserved_bytes,
    /// Bytes of the cached masks and patches of scans, about.
    overlap_cache_bytes,
    /// Bytes of the columnar copies of memtables.
    memtable_copy_bytes,
    /// Times that a row read decoded only its own rows of a block.
    block_excerpts,
    /// Times that row reads had a whole block decoded, because it was hot or they wanted much of it.
    blocks_promoted,
    /// Blocks, pages and partitions found in the disk cache.
    disk_cache_hits,
    /// Blocks, pages and partitions that were neither in memory nor in the disk cache, if there is one.
    disk_cache_misses,
    /// Bytes read from the disk cache.
    disk_cache_bytes_read,
    /// Bytes given to the disk cache; it may leave some out when they come too fast.
    disk_cache_bytes_written,
    /// Bytes that the disk cache held when the engine started.
    disk_cache_bytes_kept,
    /// Times that the disk cache did not answer, or with damaged bytes.
    disk_cache_failures,
    /// Blocks that scans skipped by their index entries.
    blocks_skipped,
    /// Memtables flushed.
    flushes,
    /// Flushes that failed.
    flush_failures,
    /// Bytes of SSTables that flushes put.
    flush_bytes_written,
    /// SSTables that ingests brought.
    sstables_ingested,
    /// Bytes of them.
    ingest_bytes_written,
    /// Compactions done.
    compactions,
    /// Of these, by their strategy's sizes and levels.
    compactions_for_size,
    /// To join slices that have become old.
    compactions_for_slices,
    /// Because much was deletes.
    compactions_for_deletes,
    /// Because much was too old.
    compactions_for_age,
    /// Because someone asked.
    compactions_on_demand,
    /// Bytes of SSTables that compactions read.
    compaction_bytes_read,
    /// Bytes of SSTables that compactions put.
    compaction_bytes_written,
    /// Compactions that failed.
    compaction_failures,
    /// SSTables left out without reading them: no reader could see anything of them.
    sstables_dropped_whole,
    /// SSTables put on another level without reading them.
    sstables_moved,
    /// Writes that waited because compaction or flushes were behind.
    writes_delayed,
    /// Writes refused for load.
    writes_refused,
    /// Stored data that failed its checksum or did not decode.
    checksum_errors,
    /// Bytes that scrubs have read.
    scrub_bytes,
    /// Bytes of obsolete SSTables that garbage collection has deleted.
    sstable_bytes_deleted,
    /// Bytes of obsolete SSTables that pins keep now.
    pinned_bytes,
    /// Bytes of obsolete SSTables whose last deletion has failed.
    orphaned_bytes,
    /// Bytes of live SSTables of the open tablets now.
    stored_bytes,
    /// Of these, bytes that full compactions would keep, about: see [`TabletStats::kept_bytes`](crate::TabletStats::kept_bytes).
    kept_bytes,
}

/// The engine's current sizes that [`MetricsSnapshot`] does not hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    pub(crate) memtable_bytes: usize,
    pub(crate) memtable_limit_bytes: usize,
    pub(crate) series_memtable_bytes: usize,
    pub(crate) series_memtable_limit_bytes: usize,
    pub(crate) active_series: u64,
    pub(crate) sstables: usize,
    pub(crate) sorted_runs_max: usize,
    /// 0 without a disk cache.
    pub(crate) disk_cache_capacity: u64,
}

/// Adds one engine's metrics to a scrape.
pub(crate) fn export(stats: &MetricsSnapshot, sizes: &Sizes, samples: &mut Samples) {
    for histogram in [&WAL_COMMIT_SECONDS, &OPEN_SECONDS, &FLUSH_SECONDS, &COMPACTION_SECONDS] {
        LazyLock::force(histogram);
    }
    export_counters(stats, samples);
    export_sizes(stats, sizes, samples);
    export_caches(stats, sizes, samples);
}

fn export_counters(stats: &MetricsSnapshot, samples: &mut Samples) {
    for (name, help, value) in [
        ("stele_rows_written", "Row mutations acknowledged", stats.rows_written),
        ("stele_samples_written", "Samples acknowledged in sample batches", stats.samples_written),
        ("stele_rows_read", "Rows returned by reads and scans", stats.rows_read),
        ("stele_scan_rows_merged", "Rows that scans resolved one by one", stats.rows_merged),
        ("stele_scan_rows_masked", "Rows that scans masked because another source has them", stats.rows_masked),
        ("stele_scan_rows_converted", "Memtable rows that scans converted to columns", stats.memtable_rows_converted),
        ("stele_wal_commits", "WAL group commits", stats.log_groups),
        ("stele_wal_bytes", "Bytes appended to the WAL", stats.log_bytes),
        ("stele_write_stalls", "Times that backpressure delayed or rejected a write", stats.writes_delayed + stats.writes_refused),
        ("stele_compaction_bytes", "Bytes of SSTables written by compactions", stats.compaction_bytes_written),
    ] {
        samples.counter(name, help, &[], value as f64);
    }
    for (name, help, ok, error) in [
        ("stele_flushes", "Memtable flushes", stats.flushes, stats.flush_failures),
        ("stele_compactions", "Compactions", stats.compactions, stats.compaction_failures),
    ] {
        samples.counter(name, help, &[("outcome", "ok")], ok as f64);
        samples.counter(name, help, &[("outcome", "error")], error as f64);
    }
}

fn export_sizes(stats: &MetricsSnapshot, sizes: &Sizes, samples: &mut Samples) {
    for (name, help, value) in [
        ("stele_memtable_bytes", "Bytes in memtables", sizes.memtable_bytes as f64),
        ("stele_memtable_limit_bytes", "Memtable bytes at which writes wait", sizes.memtable_limit_bytes as f64),
        ("stele_series_memtable_bytes", "Bytes in memtables of metrics tables", sizes.series_memtable_bytes as f64),
        ("stele_series_memtable_limit_bytes", "Bytes in those memtables at which writes wait", sizes.series_memtable_limit_bytes as f64),
        ("stele_active_series", "Series that count towards series limits", sizes.active_series as f64),
        ("stele_sstables", "Live SSTables of open tablets", sizes.sstables as f64),
        ("stele_sstable_bytes", "Bytes of live SSTables of open tablets", stats.stored_bytes as f64),
        ("stele_sorted_runs_max", "Read amplification of the worst tablet, in overlapping SSTables", sizes.sorted_runs_max as f64),
    ] {
        samples.gauge(name, help, &[], value);
    }
}

fn export_caches(stats: &MetricsSnapshot, sizes: &Sizes, samples: &mut Samples) {
    let block_hits = stats.cache_hits + stats.cache_index_hits + stats.cache_filter_hits;
    let block_misses = stats.cache_misses + stats.cache_index_misses + stats.cache_filter_misses;
    // foyer does not report its usage. The disk cache evicts only when it is full.
    let disk_bytes = (stats.disk_cache_bytes_kept + stats.disk_cache_bytes_written).min(sizes.disk_cache_capacity);
    for (cache, hits, misses) in [("block", block_hits, block_misses), ("disk", stats.disk_cache_hits, stats.disk_cache_misses)] {
        for (outcome, count) in [("hit", hits), ("miss", misses)] {
            samples.counter("stele_cache_requests", "Cache lookups", &[("cache", cache), ("outcome", outcome)], count as f64);
        }
    }
    for (cache, bytes) in [
        ("block", stats.cache_bytes),
        ("disk", disk_bytes),
        ("overlap", stats.overlap_cache_bytes),
        ("memtable_copy", stats.memtable_copy_bytes),
    ] {
        samples.gauge("stele_cache_bytes", "Approximate bytes in a cache", &[("cache", cache)], bytes as f64);
    }
    samples.gauge(
        "stele_cache_row_read_bytes",
        "Bytes of the block cache in the pool of row reads",
        &[],
        stats.cache_reserved_bytes as f64,
    );
    samples.counter("stele_block_excerpts", "Times that a row read decoded only its own rows of a block", &[], stats.block_excerpts as f64);
    samples.counter("stele_block_promotions", "Times that row reads had a whole block decoded", &[], stats.blocks_promoted as f64);
}

/// A number that only grows, or one that is held now.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// For what is held now.
    pub(crate) fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
