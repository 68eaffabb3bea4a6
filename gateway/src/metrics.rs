//! The gateway's Prometheus metrics.
//!
//! Labels come from the router and from fixed lists, never from a request, so a client cannot add series without bound.
//! `requests` keeps the request statistics that the gateway reports to the master leader.

mod requests;

use axum::http::{Method, StatusCode};
use common::metrics::{Counter, Counters, Gauge, Histogram, Histograms, LATENCY_BUCKETS, counter, counters, gauge, histograms};
use file_reader::Format;
use parking_lot::RwLock;
pub use requests::REQUEST_TOTALS;
use requests::RequestClass;
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

/// The label of unknown routes and methods.
const OTHER: &str = "other";
const METHODS: [&str; 6] = ["GET", "POST", "PUT", "DELETE", "HEAD", OTHER];
/// The main data routes. Their series exist from the start, so that the first failure shows as an increase.
const MAIN_ROUTES: [(&str, Method); 6] = [
    ("/v1/tables/{table}/row", Method::GET),
    ("/v1/tables/{table}/rows", Method::GET),
    ("/v1/tables/{table}/rows", Method::POST),
    ("/v1/tables/{table}/ingest", Method::POST),
    ("/v1/sql", Method::POST),
    ("/google.bigtable.v2.Bigtable/MutateRows", Method::POST),
];

static REQUESTS: LazyLock<Counters<3>> =
    LazyLock::new(|| counters("stele_http_requests", "Client requests of all protocols, by route, method and status"));
static DURATIONS: LazyLock<Histograms<2>> =
    LazyLock::new(|| histograms("stele_http_request_duration_seconds", "Time from a request to the end of its response", LATENCY_BUCKETS));
/// Requests whose response has not ended.
pub static IN_FLIGHT: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_http_requests_in_flight", "Requests whose response has not ended"));
/// Set at each scrape.
pub static WRITE_BUFFER: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_write_buffer_bytes", "Bytes of writes that the gateway holds"));
/// Set at each scrape.
pub static WRITE_BUFFER_LIMIT: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_write_buffer_limit_bytes", "The size of the write buffer"));
/// Set at each scrape.
pub static READY: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_gateway_ready", "1 if the gateway is ready, else 0"));
/// SQL queries that are queued, computing or sending their result.
pub static QUERIES_RUNNING: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_queries_running", "SQL queries whose response has not ended"));
/// SQL queries that were cancelled by id.
pub static QUERY_CANCELLATIONS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_query_cancellations", "SQL queries that an operator has cancelled"));
/// Rows of bulk loads that tablets have attached as SSTables.
pub static ATTACHED_ROWS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_ingest_attached_rows", "Rows of bulk loads that skipped the WAL and the memtable"));
static INGEST_ROWS: LazyLock<Counters<2>> =
    LazyLock::new(|| counters("stele_ingest_rows", "Rows of ingest requests, by body format and outcome"));

/// The routes that have been used, by template. An entry is never freed. The lock is held for one lookup or insertion.
static ROUTES: RwLock<BTreeMap<&'static str, &'static Route>> = RwLock::new(BTreeMap::new());

struct Route {
    template: &'static str,
    by_method: [OnceLock<Endpoint>; METHODS.len()],
}

/// A route and a method, with their series.
pub struct Endpoint {
    /// The route template, or `other`.
    pub route: &'static str,
    /// The HTTP method, or `other`.
    pub method: &'static str,
    class: Option<RequestClass>,
    succeeded: Counter,
    duration: Histogram,
}

impl Endpoint {
    /// The endpoint of a request. `template` must be one of the router's; `None` if no route has matched.
    pub fn of(template: Option<&str>, method: &Method) -> &'static Self {
        let route = route(template.unwrap_or(OTHER));
        let known = template.and_then(|_| METHODS.iter().position(|name| *name == method.as_str()));
        let index = known.unwrap_or(METHODS.len() - 1);
        route.by_method[index].get_or_init(|| Self::new(route.template, METHODS[index]))
    }

    fn new(route: &'static str, method: &'static str) -> Self {
        let duration = DURATIONS.get_or_create_owned(&[("route", route), ("method", method)]);
        let succeeded = REQUESTS.get_or_create_owned(&[("route", route), ("method", method), ("status", "200")]);
        Self { route, method, class: RequestClass::of(route, method), succeeded, duration }
    }

    /// Records a request that has ended.
    pub fn record(&self, status: StatusCode, duration: Duration) {
        if status == StatusCode::OK {
            self.succeeded.inc();
        } else {
            self.counter(status).inc();
        }
        self.duration.observe(duration.as_secs_f64());
        if let Some(class) = self.class {
            REQUEST_TOTALS.record(class, status, duration);
        }
    }

    /// The counter of requests with this status.
    pub fn counter(&self, status: StatusCode) -> Counter {
        REQUESTS.get_or_create_owned(&[("route", self.route), ("method", self.method), ("status", status_label(status))])
    }
}

/// The row counters of one ingest format.
pub struct IngestCounters {
    /// Rows that are stored durably.
    pub stored: Counter,
    /// Rows that are invalid.
    pub rejected: Counter,
}

impl IngestCounters {
    /// The counters of `format`.
    pub fn of(format: Format) -> Self {
        Self::named(match format {
            Format::Ndjson => "ndjson",
            Format::Json => "json",
            Format::Csv => "csv",
            Format::Tsv => "tsv",
            Format::Copy => "copy",
            Format::Parquet => "parquet",
            Format::Arrow => "arrow",
        })
    }

    /// The counters of the packed and columnar rows that `stele ingest` sends.
    pub fn packed() -> Self {
        Self::named("packed")
    }

    fn named(name: &'static str) -> Self {
        let series = |outcome: &'static str| INGEST_ROWS.get_or_create_owned(&[("format", name), ("outcome", outcome)]);
        Self { stored: series("stored"), rejected: series("rejected") }
    }
}

fn route(template: &str) -> &'static Route {
    let known = ROUTES.read().get(template).copied();
    known.unwrap_or_else(|| {
        let mut routes = ROUTES.write();
        if let Some(route) = routes.get(template).copied() {
            return route;
        }
        let template: &'static str = template.to_owned().leak();
        let route: &'static Route = Box::leak(Box::new(Route { template, by_method: Default::default() }));
        routes.insert(template, route);
        route
    })
}

fn status_label(status: StatusCode) -> &'static str {
    static LABELS: LazyLock<Vec<String>> = LazyLock::new(|| (0..600).map(|code: u16| code.to_string()).collect());
    LABELS.get(usize::from(status.as_u16())).map_or(OTHER, String::as_str)
}

/// Creates the known series with the value 0.
pub fn register() {
    cluster_client::cdc::register_metrics();
    sql_dml::metrics::register();
    LazyLock::force(&IN_FLIGHT);
    LazyLock::force(&QUERIES_RUNNING);
    LazyLock::force(&QUERY_CANCELLATIONS);
    LazyLock::force(&ATTACHED_ROWS);
    for format in [Format::Ndjson, Format::Json, Format::Csv, Format::Tsv, Format::Copy, Format::Arrow] {
        IngestCounters::of(format);
    }
    IngestCounters::packed();
    Endpoint::of(None, &Method::GET).counter(StatusCode::NOT_FOUND);
    for (template, method) in MAIN_ROUTES {
        for status in [StatusCode::TOO_MANY_REQUESTS, StatusCode::INTERNAL_SERVER_ERROR, StatusCode::SERVICE_UNAVAILABLE] {
            Endpoint::of(Some(template), &method).counter(status);
        }
    }
}

/// Counts a request that was rejected with 429 before it was routed.
pub fn count_unrouted_rejection() {
    Endpoint::of(None, &Method::GET).counter(StatusCode::TOO_MANY_REQUESTS).inc();
}
