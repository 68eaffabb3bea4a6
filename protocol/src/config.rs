//! Settings of the three roles, as they are defined, once: the comments, types and defaults here make the options of the
//! binary, their environment variables, the JSON schema and the commented YAML. Unknown keys are refused.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// A master node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MasterConfig {
    /// Where its RPC listens. Port 0 takes a free one.
    #[serde(default = "master_listen")]
    pub listen: SocketAddr,
    /// The `host:port` that the other masters reach it at; default: the listening address.
    #[serde(default)]
    #[schemars(example = "master-0.stele:7700")]
    pub advertise: Option<String>,
    /// RPC addresses of other masters, `host:port`: with an empty data folder it joins their cluster. None: its
    /// folder is that of a member, or the one that the cluster was founded with.
    #[serde(default)]
    pub masters: Vec<String>,
    /// Folder of its Raft log, snapshots and node id. Never wiped under a running cluster.
    #[schemars(example = "/var/lib/stele/master")]
    pub data_dir: PathBuf,
    /// The object store of the cluster: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or a folder. Endpoint and credentials
    /// come from the usual environment variables (`AWS_…`, `GOOGLE_…`). A cluster has a prefix of its own.
    #[schemars(example = "s3://bucket/prefix")]
    pub store: String,
    /// Whether it splits, merges and moves tablets unasked. Tablets of dead and drained servers go on elsewhere in any case.
    #[serde(default = "yes")]
    pub automatic: bool,
    /// A tablet is split above this many bytes; in tables with few tablets earlier.
    #[serde(default = "default_split_bytes")]
    pub split_bytes: u64,
    /// A tablet is split above this many rows read and written a second, where several servers can share them.
    #[serde(default = "default_split_rows")]
    pub split_rows_per_second: u64,
    /// Moves a minute at most that only even servers out.
    #[serde(default = "default_moves")]
    pub moves_per_minute: usize,
    /// Moves, splits and merges at once, at most.
    #[serde(default = "default_procedures")]
    pub procedures_at_once: usize,
}

fn default_split_bytes() -> u64 {
    8 << 30
}

fn default_split_rows() -> u64 {
    50_000
}

fn default_moves() -> usize {
    20
}

fn default_procedures() -> usize {
    16
}

impl MasterConfig {
    /// A master that founds a cluster, with every other setting at its default.
    #[must_use]
    pub fn new(listen: SocketAddr, data_dir: PathBuf, store: String) -> Self {
        Self {
            listen,
            advertise: None,
            masters: Vec::new(),
            data_dir,
            store,
            automatic: true,
            split_bytes: default_split_bytes(),
            split_rows_per_second: default_split_rows(),
            moves_per_minute: default_moves(),
            procedures_at_once: default_procedures(),
        }
    }
}

/// Where a tablet server writes its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LogKind {
    /// Objects in the store: a commit costs one put, and any server can take over.
    #[default]
    Object,
    /// Files in its data folder: a commit costs one fdatasync, and tablets wait for that server when it is away.
    Disk,
}

/// A tablet server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TabletServerConfig {
    /// Where its RPC listens. Port 0 takes a free one.
    #[serde(default = "tabletserver_listen")]
    pub listen: SocketAddr,
    /// The `host:port` that others reach it at; default: the listening address.
    #[serde(default)]
    #[schemars(example = "tabletserver-0.stele:7710")]
    pub advertise: Option<String>,
    /// Folder of its id and its cache; with a log on disk, of its log, which belongs to this volume.
    #[schemars(example = "/var/lib/stele/server")]
    pub data_dir: PathBuf,
    /// The object store of the cluster, as the masters have it: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or a folder.
    #[schemars(example = "s3://bucket/prefix")]
    pub store: String,
    /// RPC addresses of the master nodes, `host:port`.
    #[schemars(example = ["master-0.stele:7700", "master-1.stele:7700", "master-2.stele:7700"])]
    pub masters: Vec<String>,
    /// Where it writes its log. A server keeps the kind that it began with.
    #[serde(default)]
    pub log: LogKind,
    /// Bytes that all memtables may hold together: more memory, fewer and larger SSTables.
    #[serde(default = "default_memtable_bytes")]
    pub memtable_bytes: usize,
    /// Bytes of decoded blocks kept in memory: more memory, fewer reads from disk and object store.
    #[serde(default = "default_cache_bytes")]
    pub cache_bytes: u64,
    /// Bytes under `data_dir` that keep what was read from the object store; 0 for none, else at least 64 MiB. Default:
    /// 1 GiB, but none if the store is a folder, which is as near.
    #[serde(default)]
    #[schemars(example = 1_u64 << 30)]
    pub disk_cache_bytes: Option<u64>,
}

const fn local(port: u16) -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

fn master_listen() -> SocketAddr {
    local(7700)
}

fn tabletserver_listen() -> SocketAddr {
    local(7710)
}

fn gateway_listen() -> SocketAddr {
    local(8080)
}

const DEFAULT_DISK_CACHE_BYTES: u64 = 1 << 30;

impl TabletServerConfig {
    /// Bytes of the cache on disk; `None` for no such cache.
    #[must_use]
    pub fn disk_cache(&self) -> Option<u64> {
        let is_remote = self.store.contains("://") && !self.store.starts_with("file://");
        let default = if is_remote { DEFAULT_DISK_CACHE_BYTES } else { 0 };
        Some(self.disk_cache_bytes.unwrap_or(default)).filter(|bytes| *bytes > 0)
    }
}

fn default_memtable_bytes() -> usize {
    256 << 20
}

fn default_cache_bytes() -> u64 {
    256 << 20
}

/// A gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GatewayConfig {
    /// Where it listens, for REST and the Bigtable API alike. Port 0 takes a free one.
    #[serde(default = "gateway_listen")]
    pub listen: SocketAddr,
    /// RPC addresses of the master nodes, `host:port`.
    #[schemars(example = ["master-0.stele:7700", "master-1.stele:7700", "master-2.stele:7700"])]
    pub masters: Vec<String>,
    /// Whether it runs derived tables.
    #[serde(default = "yes")]
    pub runs: bool,
    /// Processes that compute runs of derived tables, one run each at a time: started when first needed, ended when idle. Whatever
    /// a run does, only its own process ends. 0: runs are computed by the gateway itself, with no limit of memory.
    #[serde(default = "default_workers")]
    pub workers: usize,
    /// Bytes of memory of the process of a run whose definition does not say it (`memory: 4GiB`). Sorts, joins and groups spill to disk
    /// at half of it; a run that needs more all the same fails.
    #[serde(default = "default_run_memory_bytes")]
    pub run_memory_bytes: u64,
    /// Folder of a cgroup (v2) with the memory controller that it may write and that has no process itself. Each process of a run gets a
    /// cgroup in it, which limits the memory that it uses; without, `RLIMIT_DATA` limits what it asks for.
    #[serde(default)]
    #[schemars(example = "/sys/fs/cgroup/system.slice/stele.service")]
    pub run_cgroup: Option<PathBuf>,
    /// Its name in run records; default: its listening address.
    #[serde(default)]
    #[schemars(example = "gateway-0")]
    pub name: Option<String>,
    /// Bytes of rows that it may hold together, from when they come until they are stored; more are refused with 429 (gRPC: `UNAVAILABLE`), as are
    /// requests that cannot go on to tablets within about a second. More: larger requests, and more of them while tablets are slow; no longer waits.
    #[serde(default = "default_write_buffer_bytes")]
    pub write_buffer_bytes: usize,
    /// Milliseconds after which a read of rows that is not answered is sent a second time, for one read in ten at most.
    /// Less: rare slow answers are hidden, at the cost of some more work. Default: never.
    #[serde(default)]
    #[schemars(example = 50_u64)]
    pub hedge_reads_after_ms: Option<u64>,
    /// Where it posts a JSON document when a derived table has failed, is staler than its `freshness`, and is well again: once, however many
    /// gateways have the same address. Default: nowhere.
    #[serde(default)]
    #[schemars(example = "https://hooks.example.com/stele")]
    pub webhook: Option<String>,
    /// Worker processes that run SQL queries and compile projects, one request each at a time. They start on demand and exit when idle.
    /// Further requests queue for up to 30 s and are then rejected with 429.
    #[serde(default = "default_query_workers")]
    pub query_workers: usize,
    /// Bytes of memory that all query workers may use together. Sorts, joins and aggregates spill to disk at two thirds of it. At the limit,
    /// the request that uses the most fails with 429.
    #[serde(default = "default_query_memory_bytes")]
    pub query_memory_bytes: u64,
    /// Seconds after which a query or a compilation is stopped, unless its `stele-timeout` header sets another deadline. 0: never.
    #[serde(default = "default_query_timeout_seconds")]
    pub query_timeout_seconds: u64,
    /// Host names that requests may carry in `Host` and `Origin`, such as that of a reverse proxy. A gateway that listens on loopback
    /// otherwise accepts only `localhost` and loopback addresses.
    #[serde(default)]
    #[schemars(example = ["stele.example.com"])]
    pub allowed_hosts: Vec<String>,
}

impl GatewayConfig {
    /// A gateway with every other setting at its default.
    #[must_use]
    pub fn new(listen: SocketAddr, masters: Vec<String>) -> Self {
        Self {
            listen,
            masters,
            runs: true,
            workers: default_workers(),
            run_memory_bytes: default_run_memory_bytes(),
            run_cgroup: None,
            name: None,
            write_buffer_bytes: default_write_buffer_bytes(),
            hedge_reads_after_ms: None,
            webhook: None,
            query_workers: default_query_workers(),
            query_memory_bytes: default_query_memory_bytes(),
            query_timeout_seconds: default_query_timeout_seconds(),
            allowed_hosts: Vec::new(),
        }
    }
}

/// Enough that a few long queries leave workers for the short ones. An idle worker holds about 20 MiB.
fn default_query_workers() -> usize {
    32
}

fn default_query_memory_bytes() -> u64 {
    3 << 30
}

fn default_query_timeout_seconds() -> u64 {
    3600
}

/// As many as runs are under way at once, of which only two may be large: small ones never wait for them.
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
