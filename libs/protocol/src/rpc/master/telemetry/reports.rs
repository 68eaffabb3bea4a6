//! The telemetry that tablet servers and gateways send. Every field has a default, so that releases can add fields.

use super::measures::{Activity, HexKey, Latency};
use common::ids::{TableId, TabletId};
use common::metrics::resources::Resources;
use common::objects::DamagedObject;
use common::time::Micros;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time between two [`ServerTelemetry`] messages, and the finest step of the heat map and the history.
pub const TELEMETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two [`GatewayReport`]s.
pub const GATEWAY_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A SQL query is slow from this many milliseconds on.
pub const SLOW_QUERY_MS: u64 = 1_000;
/// The longest key in telemetry. A longer key is cut, and then names a prefix.
pub const MAX_BOUND_BYTES: usize = 128;

/// The part of a heartbeat that a tablet server sends once per [`TELEMETRY_INTERVAL`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerTelemetry {
    /// The state of the whole server.
    pub stats: ServerStats,
    /// The tablets that had traffic in the interval. If there are too many, the coldest are left out.
    pub tablets: Vec<TabletHeat>,
}

/// The state of a tablet server, and its counts in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerStats {
    /// The release.
    pub version: String,
    /// When the incarnation started.
    pub started_at: Micros,
    /// The length of the interval, in milliseconds.
    pub interval_ms: u64,
    /// The number of the interval, from 1 in each incarnation. A message that is sent again has the same number. 0: unknown.
    pub sequence: u64,
    /// The traffic of all tablets in the interval.
    pub activity: Activity,
    /// Bytes in memtables.
    pub memtable_bytes: u64,
    /// The limit of `memtable_bytes`.
    pub memtable_limit_bytes: u64,
    /// Bytes in the block cache.
    pub cache_bytes: u64,
    /// The capacity of the block cache.
    pub cache_limit_bytes: u64,
    /// Block cache hits in the interval.
    pub cache_hits: u64,
    /// Block cache misses in the interval.
    pub cache_misses: u64,
    /// Bytes of the block cache in the pool of row reads.
    pub cache_row_read_bytes: u64,
    /// Times in the interval that a row read decoded only its own rows of a block.
    pub block_excerpts: u64,
    /// Times in the interval that row reads had a whole block decoded.
    pub block_promotions: u64,
    /// Bytes of WAL that have not been trimmed.
    pub wal_bytes: u64,
    /// Bytes appended to the WAL in the interval.
    pub wal_written_bytes: u64,
    /// Write stalls in the interval.
    pub write_stalls: u64,
    /// The resource usage of its process.
    pub resources: Option<Resources>,
}

/// The LSM tree of a tablet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TabletStorage {
    /// The number of SSTables.
    pub sstables: u64,
    /// The number of sorted runs that a read may have to merge.
    pub sorted_runs: u64,
    /// Bytes in memtables.
    pub memtable_bytes: u64,
    /// Bytes that the compaction strategy wants to rewrite now.
    pub compaction_debt_bytes: u64,
    /// The number of its objects that are missing or corrupt.
    pub damaged_objects: u64,
    /// The first of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_damaged: Option<DamagedObject>,
    /// When its last complete scrub began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrubbed_at: Option<Micros>,
    /// The timestamp that its writes get, if that is far ahead of its server's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub future_timestamp: Option<Micros>,
}

/// The traffic of one tablet in one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TabletHeat {
    /// The tablet.
    pub tablet: TabletId,
    /// Its table.
    pub table: TableId,
    /// Disjoint key ranges in key order. Their counts are estimated from a sample, and add up to the tablet's exact counts.
    pub buckets: Vec<KeyBucket>,
    /// The keys and leading key parts with the most traffic. Their traffic is also counted in `buckets`.
    pub hot_keys: Vec<HotKey>,
}

/// The traffic of a key range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyBucket {
    /// The first key.
    pub start: HexKey,
    /// The exclusive end, or `None` if unbounded.
    pub end: Option<HexKey>,
    /// The traffic.
    pub activity: Activity,
}

/// The traffic of the rows whose keys start with `key`: one row, or the rows of one value of the leading key part.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HotKey {
    /// The key or prefix.
    pub key: HexKey,
    /// The estimated traffic.
    pub activity: Activity,
}

/// A gateway's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayReport {
    /// A random id of this process. It is the part of a query id before the `-`.
    pub id: String,
    /// The `name` setting. A new process replaces a silent one of the same name.
    pub name: String,
    /// The listening address.
    pub address: String,
    /// The release.
    pub version: String,
    /// When the process started.
    pub started_at: Micros,
    /// Whether it runs derived tables.
    pub runs: bool,
    /// Whether it is shutting down. The leader then forgets it.
    pub leaving: bool,
    /// The requests since the previous report.
    pub requests: RequestStats,
    /// The oldest of the running queries.
    pub queries: Vec<RunningQuery>,
    /// Some of the queries that have ended since the previous report, oldest first.
    pub finished: Vec<FinishedQuery>,
    /// The resource usage of its process.
    pub resources: Option<Resources>,
    /// The status of derived tables, if the leader asked for it.
    pub derived: Option<DerivedUpdate>,
}

/// The client requests that a gateway completed in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestStats {
    /// The length of the interval, in milliseconds.
    pub interval_ms: u64,
    /// Row reads.
    pub reads: Latency,
    /// Row writes.
    pub writes: Latency,
    /// SQL queries.
    pub queries: Latency,
    /// How many of those requests ended with status 429.
    pub throttled: u64,
    /// How many ended with status 500 or above.
    pub errors: u64,
}

/// A SQL query in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunningQuery {
    /// `GATEWAY-NUMBER`, where `GATEWAY` is [`GatewayReport::id`].
    pub id: String,
    /// The start of the SQL text.
    pub sql: String,
    /// The `stele-user` header, or empty.
    pub user: String,
    /// When the request arrived.
    pub started_at: Micros,
}

/// A SQL query that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FinishedQuery {
    /// [`RunningQuery::id`].
    pub id: String,
    /// The name of its gateway. The leader sets it.
    pub gateway: String,
    /// The start of the SQL text, without literals and comments.
    pub sql: String,
    /// [`RunningQuery::user`].
    pub user: String,
    /// When the request arrived.
    pub started_at: Micros,
    /// Milliseconds until its response ended.
    pub duration_ms: u64,
    /// How it ended.
    pub outcome: QueryOutcome,
}

/// How a SQL query has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueryOutcome {
    /// It has returned a result, as far as its client has read.
    #[default]
    Completed,
    /// It has returned an error.
    Failed,
    /// An operator or its client has stopped it.
    Cancelled,
}

/// Changes to the leader's copy of the status of derived tables.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DerivedUpdate {
    /// The version that this update applies to. With 0, it starts a new copy. The leader ignores an update of another version.
    pub base: u64,
    /// The version after this update. It is never 0.
    pub version: u64,
    /// New and changed tables.
    pub put: Vec<DerivedEntry>,
    /// Whether the copy is current after this update. A large change takes several updates.
    pub complete: bool,
}

/// The status of one derived table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DerivedEntry {
    /// The table's name, including its environment.
    pub table: String,
    /// The state, as in `GET /v1/derived`.
    pub state: String,
    /// The lag, as in `GET /v1/derived`.
    pub lag_ms: Option<u64>,
    /// The runner's whole `TableStatus` as JSON, which the master does not parse. Its `lag_ms` may be outdated. In an update,
    /// `None` keeps the stored one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
}

/// The leader's reply to a [`GatewayReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayOrders {
    /// The ids of queries to cancel.
    pub cancel: Vec<String>,
    /// If this gateway is the one that reports derived tables, the version of the leader's copy. 0 asks for a new copy.
    pub derived_version: Option<u64>,
}
