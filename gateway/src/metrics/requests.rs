//! Request statistics for the console: a latency histogram for each class of client request, and counts of failures.

use crate::timeseries::Api;
use axum::http::StatusCode;
use protocol::rpc::master::telemetry::{Latency, RequestStats};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The requests of this process since it started.
pub static REQUEST_TOTALS: RequestTotals = RequestTotals::new();

/// A kind of client request whose latency the console shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestClass {
    /// A row read.
    Read,
    /// A row write, through any protocol.
    Write,
    /// A SQL or PromQL query.
    Query,
}

impl RequestClass {
    /// The class of an endpoint. Routes that read or write no rows have none, so the console's own polling is not counted.
    pub fn of(route: &str, method: &str) -> Option<Self> {
        match (method, route) {
            ("GET", "/v1/tables/{table}/row" | "/v1/tables/{table}/rows") | ("POST", "/v1/rows:batchGet") => Some(Self::Read),
            ("POST" | "DELETE", "/v1/tables/{table}/rows")
            | ("POST", "/v1/tables/{table}/row/check" | "/v1/tables/{table}/row/modify" | "/v1/tables/{table}/ingest")
            | ("POST", "/v1/tables/{table}/ingest/packed")
            | ("POST", "/google.bigtable.v2.Bigtable/MutateRow" | "/google.bigtable.v2.Bigtable/MutateRows") => Some(Self::Write),
            ("POST", "/google.bigtable.v2.Bigtable/ReadRows") => Some(Self::Read),
            ("POST", "/google.bigtable.v2.Bigtable/CheckAndMutateRow" | "/google.bigtable.v2.Bigtable/ReadModifyWriteRow")
            | ("POST", "postgres/write" | "/arrow.flight.protocol.FlightService/DoPut") => Some(Self::Write),
            ("POST", "/v1/sql" | "postgres/query" | "/arrow.flight.protocol.FlightService/DoGet") => Some(Self::Query),
            _ => match Api::of(route)? {
                Api::RemoteWrite | Api::InfluxWrite => Some(Self::Write),
                Api::RemoteRead => Some(Self::Read),
                Api::Query => (route.ends_with("/query") || route.ends_with("/query_range")).then_some(Self::Query),
                Api::InfluxSetup => None,
            },
        }
    }
}

/// Counters that only grow. A reader subtracts two snapshots.
pub struct RequestTotals {
    /// By [`RequestClass`] and latency bucket.
    latencies: [[AtomicU64; Latency::BUCKETS]; 3],
    throttled: AtomicU64,
    errors: AtomicU64,
}

impl RequestTotals {
    const fn new() -> Self {
        Self {
            latencies: [const { [const { AtomicU64::new(0) }; Latency::BUCKETS] }; 3],
            throttled: AtomicU64::new(0),
            errors: AtomicU64::new(0),
        }
    }

    /// Counts a request that has ended.
    pub fn record(&self, class: RequestClass, status: StatusCode, duration: Duration) {
        self.latencies[class as usize][Latency::bucket(duration)].fetch_add(1, Ordering::Relaxed);
        if status == StatusCode::TOO_MANY_REQUESTS {
            self.throttled.fetch_add(1, Ordering::Relaxed);
        } else if status.is_server_error() {
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The current totals, without an interval.
    pub fn snapshot(&self) -> RequestStats {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let latency = |class: RequestClass| Latency(self.latencies[class as usize].iter().map(load).collect());
        RequestStats {
            interval_ms: 0,
            reads: latency(RequestClass::Read),
            writes: latency(RequestClass::Write),
            queries: latency(RequestClass::Query),
            throttled: load(&self.throttled),
            errors: load(&self.errors),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_row_and_sql_routes_have_a_class() {
        for (method, route, class) in [
            ("GET", "/v1/tables/{table}/rows", Some(RequestClass::Read)),
            ("POST", "/v1/rows:batchGet", Some(RequestClass::Read)),
            ("DELETE", "/v1/tables/{table}/rows", Some(RequestClass::Write)),
            ("POST", "/google.bigtable.v2.Bigtable/MutateRow", Some(RequestClass::Write)),
            ("POST", "/v1/sql", Some(RequestClass::Query)),
            ("POST", "/timeseries/{table}/api/v1/write", Some(RequestClass::Write)),
            ("GET", "/api/v1/query_range", Some(RequestClass::Query)),
            ("GET", "/v1/sql", None),
            ("GET", "/v1/tables/{table}", None),
            ("GET", "/v1/admin/queries", None),
        ] {
            assert_eq!(RequestClass::of(route, method), class, "{method} {route}");
        }
    }

    #[test]
    fn failures_are_counted_by_status() {
        let totals = RequestTotals::new();
        for status in [200, 404, 409, 429, 499, 500, 504] {
            totals.record(RequestClass::Write, StatusCode::from_u16(status).unwrap(), Duration::from_millis(3));
        }
        let stats = totals.snapshot();
        assert_eq!([stats.reads.count(), stats.writes.count(), stats.queries.count(), stats.throttled, stats.errors], [0, 7, 0, 1, 2]);
    }
}
