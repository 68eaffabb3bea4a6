//! Telemetry requests to the leader, and its replies. Rates are per second.

use super::measures::{HexKey, Load, Metric};
use super::reports::{DerivedEntry, FinishedQuery, GatewayOrders, GatewayReport, RunningQuery, ServerStats};
use crate::catalog::StageWorkerStatus;
use crate::links::{Fault, GatewayLinks};
use common::ids::{Incarnation, ServerId, TableId, TabletId};
use common::metrics::resources::Resources;
use common::objects::DamagedObject;
use common::schema::TableKind;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// A request that the leader answers from its memory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub enum TelemetryRequest {
    /// A gateway's heartbeat. The reply is [`TelemetryReply::Orders`].
    ReportGateway(Box<GatewayReport>),
    /// Lists gateways with their running queries, including gateways that fell silent recently.
    Gateways,
    /// Cancels a query with its gateway's next heartbeat. Fails with `NotFound` if no gateway has reported it.
    CancelQuery {
        /// [`RunningQuery::id`].
        id: String,
    },
    /// Gets the cluster's rates, latencies and size over time.
    History {
        /// How far back from now.
        window_seconds: u64,
    },
    /// Gets a heat map.
    HeatMap(HeatQuery),
    /// Lists the hottest keys.
    HotKeys(HotKeyQuery),
    /// Lists tables with their size and load.
    Tables(TableQuery),
    /// Gets the last reported status of derived tables.
    Derived {
        /// One table with its whole status. `None`: all tables, without [`DerivedEntry::status`].
        table: Option<String>,
    },
    /// Gets history for a follower, so that it survives a change of leader. The reply is [`TelemetryReply::Exported`].
    Export {
        /// The follower's position, in a format that only masters know.
        position: serde_json::Value,
        /// The follower's node id and resource usage.
        #[serde(default)]
        follower: Option<(u64, Box<Resources>)>,
    },
    /// Lists the tablet servers that died in the last hour without a graceful stop, and that `ListServers` leaves out.
    DeadServers,
    /// Lists recent and slow SQL queries.
    QueryHistory,
    /// The tablet servers that a gateway reaches. The reply is [`TelemetryReply::Fitness`].
    ReportLinks(GatewayLinks),
    /// Lists broken links and wrong clocks.
    Faults,
}

/// The reply to a [`TelemetryRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum TelemetryReply {
    /// The request has no result.
    Accepted,
    /// Instructions for a gateway.
    Orders(GatewayOrders),
    /// The leader's verdict on a gateway's links.
    Fitness {
        /// What the gateway lacks although its peers have it. It is then not ready, and starts no runs.
        unfit: Option<String>,
    },
    /// The partial failures that the leader knows of.
    Faults {
        /// Those of masters first.
        faults: Vec<Fault>,
    },
    /// The gateways.
    Gateways {
        /// Ordered by name.
        gateways: Vec<GatewayView>,
    },
    /// The history.
    History {
        /// The time that one point covers.
        step_seconds: u64,
        /// Oldest first. Steps without data are missing.
        points: Vec<HistoryPoint>,
    },
    /// A heat map.
    HeatMap(HeatMap),
    /// The hottest keys.
    HotKeys {
        /// Hottest first.
        keys: Vec<HotKeyView>,
    },
    /// A page of tables.
    Tables {
        /// The number of tables that match.
        total: u64,
        /// The page.
        tables: Vec<TableSummary>,
    },
    /// The status of derived tables.
    Derived(DerivedSnapshot),
    /// History for a follower.
    Exported {
        /// In a format that only masters know.
        history: serde_json::Value,
    },
    /// The tablet servers that died recently.
    DeadServers {
        /// Ordered by id.
        servers: Vec<ServerView>,
    },
    /// Finished SQL queries, newest first.
    QueryHistory {
        /// The last ones.
        recent: Vec<FinishedQuery>,
        /// The last slow ones.
        slow: Vec<FinishedQuery>,
    },
}

/// The median and the 99th percentile of a latency, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
}

/// A server as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerView {
    /// Its id.
    pub id: ServerId,
    /// Its newest life.
    pub incarnation: Incarnation,
    /// Whether that goes on.
    pub live: bool,
    /// Where its RPC listens.
    pub address: String,
    /// Whether it is being emptied, or kept empty.
    pub draining: bool,
    /// Tablets that it owns.
    pub tablets: u64,
    /// Bytes in their SSTables and memtables.
    pub bytes: u64,
    /// What clients do to them.
    pub load: Load,
    /// Requests that this life has made to the object store.
    #[serde(default)]
    pub requests: u64,
    /// Milliseconds since its last report came; `None`: the leader has heard none.
    pub silent_ms: Option<u64>,
    /// Unassigned tablets whose WAL is on its volume, or is its replicated one and cannot be sealed.
    #[serde(default)]
    pub waiting_tablets: u64,
    /// Its last reported statistics, which are kept after it has died.
    #[serde(default)]
    pub stats: Option<ServerStats>,
    /// Its stage worker, if it is live and has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_worker: Option<StageWorkerStatus>,
    /// Its tablets that have missing or corrupt objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<DamagedTablet>,
    /// Its failure domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The servers that hold its WAL, if that is replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_replicas: Option<Vec<ServerId>>,
}

/// A tablet with missing or corrupt objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedTablet {
    /// Its table.
    pub table: TableId,
    /// The tablet.
    pub tablet: TabletId,
    /// The number of those objects.
    pub objects: u64,
    /// The first of them.
    pub first: DamagedObject,
}

/// A gateway, as of its last report. Rates and latencies cover its last ten seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayView {
    /// [`GatewayReport::id`].
    pub id: String,
    /// The `name` setting.
    pub name: String,
    /// The listening address.
    pub address: String,
    /// The release.
    pub version: String,
    /// When the process started.
    pub started_at: Micros,
    /// Whether it runs derived tables.
    pub runs: bool,
    /// Whether it has reported in the last ten seconds.
    pub live: bool,
    /// Milliseconds since its last report.
    pub silent_ms: u64,
    /// Read, write and SQL requests.
    pub requests: f64,
    /// Requests that ended with status 500 or above.
    pub errors: f64,
    /// Requests that ended with status 429.
    pub throttled: f64,
    /// The latency of row reads.
    pub read_latency: Option<Percentiles>,
    /// The latency of row writes.
    pub write_latency: Option<Percentiles>,
    /// Its running queries. Empty unless it is live.
    pub queries: Vec<RunningQuery>,
    /// The resource usage of its process.
    pub resources: Option<Resources>,
}

/// The cluster during one step of the history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryPoint {
    /// The start of the step.
    pub at: Micros,
    /// Rows read.
    pub reads: f64,
    /// Rows written.
    pub writes: f64,
    /// Bytes read.
    pub read_bytes: f64,
    /// Bytes written.
    pub written_bytes: f64,
    /// Requests that ended with status 500 or above.
    pub errors: f64,
    /// Requests that ended with status 429.
    pub throttled: f64,
    /// The latency of row reads at the gateways.
    pub read_latency: Option<Percentiles>,
    /// The latency of row writes.
    pub write_latency: Option<Percentiles>,
    /// The latency of SQL queries.
    pub query_latency: Option<Percentiles>,
    /// Bytes in SSTables and memtables.
    pub storage_bytes: u64,
}

/// The part of the heat map to return.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeatQuery {
    /// One table. `None`: all tables, ordered by name.
    pub table: Option<TableId>,
    /// With `table`, the first key to show.
    pub start: Option<HexKey>,
    /// With `table`, the exclusive end of the keys to show.
    pub end: Option<HexKey>,
    /// The count to show.
    pub metric: Metric,
    /// How far back from now.
    pub window_seconds: u64,
    /// The maximum number of rows. Cold neighbours are merged first.
    pub rows: u32,
}

/// Traffic by key range and time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeatMap {
    /// The start of the first column.
    pub from: Micros,
    /// The time that one column covers.
    pub step_seconds: u64,
    /// For each column, whether the masters have data for its time.
    pub recorded: Vec<bool>,
    /// Ordered by table name and key.
    pub rows: Vec<HeatRow>,
}

/// One key range of a heat map.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeatRow {
    /// The table.
    pub table: TableId,
    /// The first key.
    pub start: HexKey,
    /// The exclusive end, or `None` if unbounded.
    pub end: Option<HexKey>,
    /// The rate in each column.
    pub values: Vec<f32>,
}

/// The hot keys to return.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HotKeyQuery {
    /// One table, or all.
    pub table: Option<TableId>,
    /// The count to rank by.
    pub metric: Metric,
    /// How far back from now.
    pub window_seconds: u64,
    /// The maximum number of keys.
    pub limit: u32,
}

/// A hot key or key prefix, with its mean rates over the recorded part of the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HotKeyView {
    /// The table.
    pub table: TableId,
    /// The key or prefix.
    pub key: HexKey,
    /// Rows read.
    pub reads: f64,
    /// Rows written.
    pub writes: f64,
    /// Bytes read.
    pub read_bytes: f64,
    /// Bytes written.
    pub written_bytes: f64,
    /// Its share of the table's traffic by the requested metric, from 0 to 1.
    pub share: f64,
}

/// The page of tables to return.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableQuery {
    /// Only this table.
    pub table: Option<TableId>,
    /// Only names that contain this text, ignoring case.
    pub search: String,
    /// Only tables of this kind.
    pub kind: Option<TableKind>,
    /// The order.
    pub order: TableOrder,
    /// The number of tables to skip.
    pub offset: u32,
    /// The maximum number of tables.
    pub limit: u32,
}

/// The order of a list of tables: by name, or largest first and then by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableOrder {
    /// By name.
    #[default]
    Name,
    /// By size.
    Bytes,
    /// By rows read.
    Reads,
    /// By rows written.
    Writes,
    /// By the number of tablets.
    Tablets,
    /// By the number of unavailable tablets.
    Unavailable,
    /// By compaction debt.
    Debt,
}

/// The totals of a table's tablets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableSummary {
    /// The table.
    pub table: TableId,
    /// Its name.
    pub name: String,
    /// The number of tablets.
    pub tablets: u64,
    /// The number of tablets that are not open, except those that a procedure is operating on.
    pub unavailable_tablets: u64,
    /// Bytes in SSTables and memtables.
    pub bytes: u64,
    /// Rows read.
    pub reads: u64,
    /// Rows written.
    pub writes: u64,
    /// The number of SSTables.
    pub sstables: u64,
    /// Bytes that the compaction strategies want to rewrite now.
    pub compaction_debt_bytes: u64,
}

/// The leader's copy of the status of derived tables. It is kept while no gateway runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DerivedSnapshot {
    /// Milliseconds since the copy was last current. `None`: no gateway has reported to this leader.
    pub age_ms: Option<u64>,
    /// The tables that still have a definition, by name.
    pub tables: Vec<DerivedEntry>,
}
