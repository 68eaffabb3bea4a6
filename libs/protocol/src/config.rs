//! Settings of the master, the tablet server and the gateway.
//!
//! Each setting is defined only here. Its doc comment, type and default generate the command-line option, the environment variable,
//! the JSON schema and the commented YAML. Unknown keys are rejected.

mod auth;
mod backup;
mod connectors;
mod master;
mod postgres;

pub use auth::AuthConfig;
pub use backup::BackupConfig;
pub use connectors::ConnectorConfig;
pub use master::MasterConfig;
pub use postgres::{PgListen, PostgresConfig};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use tls::TlsSettings;

/// Where a tablet server stores its write-ahead log (WAL).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LogKind {
    /// In the object store. A commit costs one put, and any server can take over the tablets after a failure.
    #[default]
    Object,
    /// In the server's data folder. A commit costs one fdatasync, but the tablets are unavailable while that server is down.
    Disk,
    /// On three tablet servers, and a second later in the object store. A commit costs one fdatasync on two of them.
    Replicated,
}

/// Settings of a tablet server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TabletServerConfig {
    /// Address on which the RPC server listens. Port 0 picks a free port.
    #[serde(default = "tabletserver_listen")]
    pub listen: SocketAddr,
    /// The `host:port` at which other processes reach this server. Default: the listen address, which must then not be a wildcard
    /// address.
    #[serde(default)]
    #[schemars(example = "tabletserver-0.stele:7710")]
    pub advertise: Option<String>,
    /// Folder for the server id and the disk cache. With `log: disk` or `replicated` it also holds WAL files, so the server must keep
    /// this volume.
    #[schemars(example = "/var/lib/stele/server")]
    pub data_dir: PathBuf,
    /// The cluster's object store, the same as on the masters: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`
    /// or a folder.
    #[schemars(example = "s3://bucket/prefix")]
    pub store: String,
    /// RPC addresses of the masters, as `host:port`. List all of them, so that one can be reached when another is down.
    #[schemars(example = ["master-0.stele:7700", "master-1.stele:7700", "master-2.stele:7700"])]
    pub masters: Vec<String>,
    /// Where the write-ahead log (WAL) is stored. With `object`, a commit costs one put and any server can take over. With `disk`,
    /// a commit costs one fdatasync, but tablets are unavailable while their server is down. With `replicated`, a commit costs one
    /// fdatasync on two of three servers, and any server can take over. A restart may change the kind.
    #[serde(default)]
    pub log: LogKind,
    /// The server's failure domain, such as an availability zone or a rack. WAL replicas go to different zones if possible.
    #[serde(default)]
    #[schemars(example = "eu-west-1a")]
    pub zone: Option<String>,
    /// Memory in bytes for all memtables together. More memory gives fewer and larger SSTables.
    #[serde(default = "default_memtable_bytes")]
    pub memtable_bytes: usize,
    /// Memory in bytes for the memtables of metrics tables, in addition to `memtable_bytes`. More memory saves CPU and storage with many
    /// series, and lengthens recovery. With less than 8 GiB of memory, the default is 1/8 of it.
    #[serde(default = "default_series_memtable_bytes")]
    pub series_memtable_bytes: usize,
    /// Memory in bytes for the memtables of read replicas, in addition to `memtable_bytes`. Default: half of `memtable_bytes`.
    #[schemars(example = 1_u64 << 27)]
    pub replica_memtable_bytes: Option<usize>,
    /// Memory in bytes for the cache of decoded blocks. More memory means fewer reads from disk and from the object store. With 16 GiB
    /// of memory or more, the default is 1/16 of it, up to 4 GiB.
    #[serde(default = "default_cache_bytes")]
    pub cache_bytes: u64,
    /// Disk space in bytes for caching object store reads. More space means fewer object store requests. Use 0 to
    /// disable the cache, or at least 64 MiB. Default: 1 GiB, or 0 if the store is a local folder.
    #[serde(default)]
    #[schemars(example = 1_u64 << 30)]
    pub disk_cache_bytes: Option<u64>,
    /// Folder for the disk cache, which may be a volume that is lost at a restart. Default: a folder in `data_dir`.
    #[serde(default)]
    #[schemars(example = "/var/cache/stele")]
    pub cache_dir: Option<PathBuf>,
    /// Seconds between two background scrubs of a tablet. A scrub reads the tablet's objects from the object store and verifies their
    /// checksums. A lower value finds damage sooner, at the cost of more reads. 0 disables background scrubs.
    #[serde(default = "default_scrub_interval_seconds")]
    pub scrub_interval_seconds: u64,
    /// Bytes per second that all scrubs of this server may read, including those of `stele admin scrub`. It should exceed the size of
    /// the server's tablets divided by `scrub_interval_seconds`. A higher value takes more CPU and bandwidth from requests.
    #[serde(default = "default_scrub_bytes_per_second")]
    pub scrub_bytes_per_second: u64,
    /// The most WAL objects per second that this server writes with `log: object`, unless they are full. Above that rate, writes wait
    /// to share an object. An object that many writes share counts up to twice. 0 sets no limit.
    #[serde(default = "default_wal_puts_per_second")]
    pub wal_puts_per_second: u32,
    /// Seconds for which open tablets keep serving while no master leader answers. Revoked tokens, changed policies and erasures do
    /// not arrive in that time. With 0, the server stops when its lease ends, after 2.5 s.
    #[serde(default = "default_serve_without_masters_seconds")]
    pub serve_without_masters_seconds: u64,
    /// Whether the server runs a stage worker: a child process with a low CPU priority that executes the stages of large queries and
    /// runs. Without any reachable stage worker, each query and each run executes in one process.
    #[serde(default = "yes")]
    pub stage_worker: bool,
    /// Address on which the stage worker listens. Others reach its port at the host of `advertise`, if that is set. Set a fixed port
    /// if a firewall has to admit it. Default: a free port on the IP address of `listen`.
    #[serde(default)]
    #[schemars(example = "0.0.0.0:7711")]
    pub stage_listen: Option<SocketAddr>,
    /// Hard memory limit in bytes of the stage worker, at least 64 MiB. A higher limit means less spilling. A worker that exceeds it
    /// is restarted. Default: 2 GiB, or what the other settings leave of the container's memory limit if that is less.
    #[serde(default)]
    #[schemars(example = 2_u64 << 30)]
    pub stage_memory_bytes: Option<u64>,
    /// Folder to which the stage worker spills sorts, joins and aggregates that exceed its memory. It is checked at startup.
    /// Default: the system's temporary folder.
    #[serde(default)]
    #[schemars(example = "/var/spill/stele")]
    pub spill_dir: Option<PathBuf>,
    /// Disk space in bytes that the stage worker may use in `spill_dir`. A query or run that needs more fails.
    #[serde(default = "default_spill_bytes")]
    pub spill_bytes: u64,
    /// Whether this process stores its own metrics in the metrics table `metrics.stele`, every 15 seconds.
    #[serde(default)]
    pub self_metrics: bool,
    /// Certificates.
    #[serde(flatten)]
    pub tls: TlsSettings,
}

const fn local(port: u16) -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

fn tabletserver_listen() -> SocketAddr {
    local(7710)
}

fn gateway_listen() -> SocketAddr {
    local(8080)
}

const DEFAULT_DISK_CACHE_BYTES: u64 = 1 << 30;

impl TabletServerConfig {
    /// Whether the object store is a cloud store, and not a folder.
    #[must_use]
    pub fn has_remote_store(&self) -> bool {
        is_remote_store(&self.store)
    }

    /// The size of the disk cache in bytes, or `None` if it is disabled.
    #[must_use]
    pub fn disk_cache(&self) -> Option<u64> {
        let default = if self.has_remote_store() { DEFAULT_DISK_CACHE_BYTES } else { 0 };
        Some(self.disk_cache_bytes.unwrap_or(default)).filter(|bytes| *bytes > 0)
    }
}

fn default_memtable_bytes() -> usize {
    256 << 20
}

fn default_series_memtable_bytes() -> usize {
    1 << 30
}

fn default_scrub_interval_seconds() -> u64 {
    7 * 86_400
}

pub(crate) fn is_remote_store(url: &str) -> bool {
    url.contains("://") && !url.starts_with("file://")
}

fn default_serve_without_masters_seconds() -> u64 {
    300
}

fn default_scrub_bytes_per_second() -> u64 {
    16 << 20
}

fn default_wal_puts_per_second() -> u32 {
    40
}

fn default_cache_bytes() -> u64 {
    256 << 20
}

/// Settings of a gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GatewayConfig {
    /// Address on which the gateway serves REST, the Bigtable API and Flight SQL. Port 0 picks a free port.
    #[serde(default = "gateway_listen")]
    pub listen: SocketAddr,
    /// RPC addresses of the masters, as `host:port`. List all of them, so that one can be reached when another is down.
    #[schemars(example = ["master-0.stele:7700", "master-1.stele:7700", "master-2.stele:7700"])]
    pub masters: Vec<String>,
    /// Whether this gateway refreshes derived tables. Set it to false to keep its CPU and memory for client requests.
    #[serde(default = "yes")]
    pub runs: bool,
    /// Maximum worker processes for runs of derived tables, one run each at a time. Workers start on demand and exit when idle. A
    /// run that crashes ends only its own worker. With 0, runs execute inside the gateway, without isolation or a memory limit.
    #[serde(default = "default_workers")]
    pub workers: usize,
    /// Memory limit in bytes for a run whose definition sets none (`memory: 4GiB`). Sorts, joins and aggregates spill to disk at
    /// half of the limit, so a higher limit means less spilling. A run that still exceeds the limit fails.
    #[serde(default = "default_run_memory_bytes")]
    pub run_memory_bytes: u64,
    /// Path of a writable cgroup v2 that has the memory controller and no processes of its own. Each run's process gets a child
    /// cgroup, which limits the memory that it uses. Without this setting, `RLIMIT_DATA` limits the memory that it allocates.
    #[serde(default)]
    #[schemars(example = "/sys/fs/cgroup/system.slice/stele.service")]
    pub run_cgroup: Option<PathBuf>,
    /// Name of this gateway in run records. Default: the listen address.
    #[serde(default)]
    #[schemars(example = "gateway-0")]
    pub name: Option<String>,
    /// Memory in bytes for rows that are received but not yet stored. Writes beyond it are rejected with 429 (gRPC: `UNAVAILABLE`),
    /// as are writes that queue for more than 5 s. A larger buffer admits larger requests, and absorbs larger spikes.
    /// It does not lengthen the queue timeout.
    #[serde(default = "default_write_buffer_bytes")]
    pub write_buffer_bytes: usize,
    /// Milliseconds after which an unanswered row read is sent a second time. At most one read in ten is hedged. A lower value
    /// reduces tail latency at the cost of extra reads. Default: no hedging.
    #[serde(default)]
    #[schemars(example = 50_u64)]
    pub hedge_reads_after_ms: Option<u64>,
    /// URL that receives a JSON POST when a derived table fails, exceeds its `freshness`, or recovers. Each event is posted once,
    /// even if several gateways have the same URL. Default: no webhook.
    #[serde(default)]
    #[schemars(example = "https://hooks.example.com/stele")]
    pub webhook: Option<String>,
    /// Maximum worker processes for SQL queries and project compilation, one request each at a time. Workers start on demand and
    /// exit when idle. Further requests queue for up to 30 s and are then rejected with 429. More workers mean less queueing, but
    /// they share `query_memory_bytes`.
    #[serde(default = "default_query_workers")]
    pub query_workers: usize,
    /// Memory limit in bytes for all query workers together. Sorts, joins and aggregates spill to disk at two thirds of the limit,
    /// so a higher limit means less spilling. At the limit, the request that uses the most memory fails with 429.
    #[serde(default = "default_query_memory_bytes")]
    pub query_memory_bytes: u64,
    /// Seconds after which a query or a compilation is stopped, unless its `stele-timeout` header sets another deadline. A lower
    /// value frees workers sooner, but fails long queries. 0 disables the timeout.
    #[serde(default = "default_query_timeout_seconds")]
    pub query_timeout_seconds: u64,
    /// Host names that requests may carry in the `Host` and `Origin` headers, such as the name of a reverse proxy. A gateway that
    /// listens on loopback otherwise accepts only `localhost` and loopback addresses.
    #[serde(default)]
    #[schemars(example = ["stele.example.com"])]
    pub allowed_hosts: Vec<String>,
    /// Folder to which queries and runs spill sorts, joins and aggregates that exceed their memory. It is checked at startup.
    /// Default: the system's temporary folder.
    #[serde(default)]
    #[schemars(example = "/var/spill/stele")]
    pub spill_dir: Option<PathBuf>,
    /// Disk space in bytes that one query or run may use in `spill_dir`. A query or run that needs more fails.
    #[serde(default = "default_spill_bytes")]
    pub spill_bytes: u64,
    /// Seconds for which the gateway keeps serving after SIGTERM while `/readyz` fails, so that a load balancer can stop sending
    /// requests first. At most 3600.
    #[serde(default)]
    pub shutdown_delay_seconds: u64,
    /// Whether a `stele controller` runs the derived tables that have `runner: pod`. If false, this gateway runs them as it does
    /// all others.
    #[serde(default)]
    pub pod_runners: bool,
    /// The PostgreSQL port.
    #[serde(flatten)]
    pub postgres: PostgresConfig,
    /// Sources and exports.
    #[serde(flatten)]
    pub connector: ConnectorConfig,
    /// Authentication of clients.
    #[serde(flatten)]
    pub auth: AuthConfig,
    /// Whether this process stores its own metrics in the metrics table `metrics.stele`, every 15 seconds.
    #[serde(default)]
    pub self_metrics: bool,
    /// Certificates.
    #[serde(flatten)]
    pub tls: TlsSettings,
}

/// Enough that a few long queries leave workers for the short ones. An idle worker holds about 20 MiB.
fn default_query_workers() -> usize {
    32
}

fn default_query_memory_bytes() -> u64 {
    3 << 30
}

fn default_spill_bytes() -> u64 {
    100 << 30
}

fn default_query_timeout_seconds() -> u64 {
    3600
}

/// Matches the number of concurrent runs. Only two of those may be large, so small runs never wait for large ones.
fn default_workers() -> usize {
    8
}

fn default_run_memory_bytes() -> u64 {
    2 << 30
}

fn default_write_buffer_bytes() -> usize {
    256 << 20
}

fn yes() -> bool {
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_cache(store: &str, disk_cache_bytes: Option<u64>) -> Option<u64> {
        let settings = serde_json::json!({"data_dir": "data", "store": store, "masters": [], "disk_cache_bytes": disk_cache_bytes});
        serde_json::from_value::<TabletServerConfig>(settings).unwrap().disk_cache()
    }

    #[test]
    fn the_disk_cache_is_on_by_default_only_for_a_cloud_store() {
        for store in ["s3://bucket/prefix", "gs://bucket/prefix", "az://container/prefix"] {
            assert_eq!(disk_cache(store, None), Some(1 << 30), "{store}");
        }
        for store in ["bucket", "/var/lib/stele/bucket", "file:///var/lib/stele/bucket"] {
            assert_eq!(disk_cache(store, None), None, "{store}");
        }
    }

    #[test]
    fn a_given_size_overrides_the_default_of_the_disk_cache() {
        assert_eq!(disk_cache("s3://bucket/prefix", Some(0)), None);
        assert_eq!(disk_cache("bucket", Some(64 << 20)), Some(64 << 20));
    }
}
