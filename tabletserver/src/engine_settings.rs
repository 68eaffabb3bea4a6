//! The storage engine's settings, derived from those of the tablet server.

use crate::cache_folder::CacheFolder;
use crate::identity::{DataDir, Identity};
use crate::pins::ClusterPins;
use common::identity::ClusterId;
use common::store::SharedStore;
use protocol::config::{LogKind, TabletServerConfig};
use protocol::runtime::RuntimeEnv;
use std::sync::Arc;
use std::time::Duration;
use storage::{CompactionConfig, DiskCacheConfig, EngineConfig, LogConfig, ScrubConfig};

/// In a spike, a write waits this long for a flush to free memory. The gateways' write buffers bound the bytes that wait.
const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(4);
/// From eight writes a second on, runs add no puts to the WAL.
const PIGGYBACK: Duration = Duration::from_millis(125);

/// The settings of one incarnation, without WAL replication.
pub fn engine_settings(
    config: &TabletServerConfig,
    identity: &Identity,
    cluster: &ClusterId,
    store: SharedStore,
    data: &DataDir,
    cache: Option<&CacheFolder>,
    env: &RuntimeEnv,
) -> EngineConfig {
    let (clock, threads) = (env.clock.clone(), env.threads);
    let mut defaults = match config.log {
        LogKind::Disk => EngineConfig::new(identity.server, identity.incarnation, store, data.log_dir(), clock),
        LogKind::Object | LogKind::Replicated => EngineConfig::with_object_log(identity.server, identity.incarnation, store, clock),
    };
    if let LogConfig::Object(log) = &mut defaults.log
        && let Some(interval) = Duration::from_secs(1).checked_div(config.wal_puts_per_second)
    {
        (log.put_interval, log.piggyback) = (interval, PIGGYBACK);
    }
    let folder = cache.map_or_else(|| data.cache_dir(), |cache| cache.path().to_owned());
    let disk_cache = config.disk_cache().map(|bytes| DiskCacheConfig { folder, bytes, cluster: cluster.as_str().to_owned() });
    if cache.is_some() && disk_cache.is_none() {
        tracing::info!("`cache_dir` is unused because the disk cache is off; set `disk_cache_bytes` to turn it on");
    }
    let (memtable_bytes, cache_bytes) = (config.memtable_bytes, config.cache_bytes);
    let compaction = CompactionConfig { concurrent: threads.half(1), ..CompactionConfig::default() };
    let interval = (config.scrub_interval_seconds > 0).then_some(Duration::from_secs(config.scrub_interval_seconds));
    let pins = Arc::new(ClusterPins::new(env.net.clone(), config.masters.clone()));
    EngineConfig {
        remote_store: config.has_remote_store(),
        former_log_dir: Some(data.log_dir()),
        memtable_bytes,
        series_memtable_bytes: config.series_memtable_bytes,
        cache_bytes,
        disk_cache,
        pins,
        write_stall_timeout: WRITE_STALL_TIMEOUT,
        compaction,
        scrub: ScrubConfig { interval, bytes_per_second: config.scrub_bytes_per_second },
        threads,
        ..defaults
    }
}
