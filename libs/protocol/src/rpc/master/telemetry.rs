//! Telemetry: the statistics that tablet servers and gateways send to the leader, and the queries that operators run on them.
//!
//! Telemetry is soft state. It bypasses Raft, and only the reports on [links](crate::links) affect decisions of the master.
//!
//! - `measures`: counts, latencies and keys.
//! - `reports`: the messages of tablet servers and gateways.
//! - `queries`: requests to the leader, and its replies.

mod measures;
mod queries;
mod reports;

pub use measures::{Activity, HexKey, Latency, Load, Metric};
pub use queries::{
    DamagedTablet, DerivedSnapshot, GatewayView, HeatMap, HeatQuery, HeatRow, HistoryPoint, HotKeyQuery, HotKeyView, Percentiles,
    ServerView, TableOrder, TableQuery, TableSummary, TelemetryReply, TelemetryRequest,
};
pub use reports::{
    DerivedEntry, DerivedUpdate, FinishedQuery, GATEWAY_REPORT_INTERVAL, GatewayOrders, GatewayReport, HotKey, KeyBucket, MAX_BOUND_BYTES,
    QueryOutcome, RequestStats, RunningQuery, SLOW_QUERY_MS, ServerStats, ServerTelemetry, TELEMETRY_INTERVAL, TabletHeat, TabletStorage,
};
