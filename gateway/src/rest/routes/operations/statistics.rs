//! The statistics of processes, as the lists of masters, tablet servers and gateways show them.

use common::metrics::resources::{DiskSpace, Resources};
use protocol::catalog::StageWorkerStatus;
use protocol::rpc::master::telemetry::ServerStats;
use serde::Serialize;
use utoipa::ToSchema;

/// The state of a tablet server's stage worker.
#[derive(Debug, Serialize, ToSchema)]
pub struct StageWorkerState {
    /// The RPC address. Null while the worker is starting or has failed.
    address: Option<String>,
    /// The id of its executable. Gateways use only workers of their own build.
    build: String,
    /// Its resident memory, in bytes.
    memory_bytes: u64,
    /// Its hard memory limit, in bytes.
    memory_limit_bytes: u64,
    /// The number of restarts since the server's process started.
    restarts: u64,
    /// The reason for the latest restart.
    last_failure: Option<String>,
}

/// The statistics of a tablet server. Rates cover about five seconds.
#[derive(Debug, Serialize, ToSchema)]
pub struct ServerStatistics {
    /// The release.
    version: String,
    /// The start time of the incarnation.
    started_at: String,
    /// The size of all memtables, in bytes.
    memtable_bytes: u64,
    /// The limit of `memtable_bytes`.
    memtable_limit_bytes: u64,
    /// The size of the block cache, in bytes.
    cache_bytes: u64,
    /// The limit of `cache_bytes`.
    cache_limit_bytes: u64,
    /// The share of block cache lookups that were hits, from 0 to 1. Null without lookups.
    cache_hit_ratio: Option<f64>,
    /// The part of `cache_bytes` in the pool of row reads.
    cache_row_read_bytes: u64,
    /// Times per second that a row read decoded only its own rows of a block.
    block_excerpt_rate: f64,
    /// Times per second that row reads had a whole block decoded.
    block_promotion_rate: f64,
    /// The size of the WAL that has not been trimmed, in bytes.
    wal_bytes: u64,
    /// Bytes appended to the WAL per second.
    wal_write_rate: f64,
    /// Write stalls per second.
    write_stall_rate: f64,
    /// The resource usage of its process. Null if its release reports none.
    resources: Option<ProcessResources>,
}

impl From<StageWorkerStatus> for StageWorkerState {
    fn from(status: StageWorkerStatus) -> Self {
        let StageWorkerStatus { address, build, memory_bytes, memory_limit_bytes, restarts, last_failure } = status;
        Self { address, build, memory_bytes, memory_limit_bytes, restarts, last_failure }
    }
}

impl From<ServerStats> for ServerStatistics {
    fn from(stats: ServerStats) -> Self {
        let seconds = stats.interval_ms.max(1) as f64 / 1000.0;
        let lookups = stats.cache_hits.saturating_add(stats.cache_misses);
        Self {
            version: stats.version,
            started_at: stats.started_at.to_rfc3339(),
            memtable_bytes: stats.memtable_bytes,
            memtable_limit_bytes: stats.memtable_limit_bytes,
            cache_bytes: stats.cache_bytes,
            cache_limit_bytes: stats.cache_limit_bytes,
            cache_hit_ratio: (lookups > 0).then_some(stats.cache_hits as f64 / lookups as f64),
            cache_row_read_bytes: stats.cache_row_read_bytes,
            block_excerpt_rate: stats.block_excerpts as f64 / seconds,
            block_promotion_rate: stats.block_promotions as f64 / seconds,
            wal_bytes: stats.wal_bytes,
            wal_write_rate: stats.wal_written_bytes as f64 / seconds,
            write_stall_rate: stats.write_stalls as f64 / seconds,
            resources: stats.resources.map(Into::into),
        }
    }
}

/// The resource usage of a process, without its worker processes.
#[derive(Debug, Serialize, ToSchema)]
pub struct ProcessResources {
    /// Seconds since its start.
    uptime_seconds: u64,
    /// The cores that it has kept busy over the last seconds. Null if unknown.
    cpu_cores: Option<f64>,
    /// The number of cores that it may use.
    cpu_limit_cores: u64,
    /// Its resident memory, in bytes. Null if unknown.
    memory_bytes: Option<u64>,
    /// The memory limit of its container, or else the memory of its machine. Null if unknown.
    memory_limit_bytes: Option<u64>,
    /// The volume of its data folder. Null if it has none.
    disk: Option<VolumeSpace>,
    /// The volume of the object store. Null unless that is a local folder.
    store_disk: Option<VolumeSpace>,
}

/// The size of a volume.
#[derive(Debug, Serialize, ToSchema)]
pub struct VolumeSpace {
    /// The free space, in bytes.
    free_bytes: u64,
    /// The capacity, in bytes.
    total_bytes: u64,
}

impl From<Resources> for ProcessResources {
    fn from(resources: Resources) -> Self {
        let volume = |DiskSpace { free_bytes, total_bytes }| VolumeSpace { free_bytes, total_bytes };
        Self {
            uptime_seconds: resources.uptime_seconds,
            cpu_cores: resources.cpu_millicores.map(|millicores| millicores as f64 / 1000.0),
            cpu_limit_cores: resources.cores,
            memory_bytes: resources.memory_bytes,
            memory_limit_bytes: resources.memory_limit_bytes,
            disk: resources.data_disk.map(volume),
            store_disk: resources.store_disk.map(volume),
        }
    }
}
