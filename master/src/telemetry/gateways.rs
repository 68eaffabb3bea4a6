//! The gateway registry: the last report of each gateway, pending cancellations, and the gateway that reports derived tables.

use super::history::percentiles;
use super::text::{MAX_LABEL_BYTES, truncated};
use common::{Error, Result};
use protocol::rpc::master::telemetry::{GatewayReport, GatewayView, Latency, RequestStats, RunningQuery};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The most gateways that are listed.
pub(super) const MAX_GATEWAYS: usize = 256;
/// The limit on the running queries of all gateways.
pub(super) const MAX_QUERY_BYTES: usize = 4 << 20;
/// The most running queries of one gateway that are listed.
const MAX_QUERIES: usize = 1_000;
/// The longest SQL text that is kept.
const MAX_SQL_BYTES: usize = 8 << 10;
/// A gateway is live for this long after a report. Its rates cover the same time.
const LIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most reports of one gateway from which its rates are computed.
const MAX_RECENT_REPORTS: usize = 10;
/// A silent gateway is listed for this long.
const FORGET_TIMEOUT: Duration = Duration::from_secs(600);
/// After this silence, another gateway takes over the reports on derived tables.
const REPORTER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Gateway {
    /// Its identity and its queries. The other fields are computed on request.
    view: GatewayView,
    first_report: Duration,
    last_report: Duration,
    recent: VecDeque<(Duration, RequestStats)>,
    /// The ids of listed queries to cancel.
    cancel: BTreeSet<String>,
    /// The size of the listed queries.
    query_bytes: usize,
}

impl Gateway {
    fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last_report)
    }

    fn is_live(&self, now: Duration) -> bool {
        self.silence(now) <= LIVE_TIMEOUT
    }

    /// Takes a report, with as many of its queries as fit into `room` bytes.
    fn update(&mut self, report: &GatewayReport, room: usize, now: Duration) {
        self.view = GatewayView {
            id: report.id.clone(),
            name: truncated(&report.name, MAX_LABEL_BYTES),
            address: truncated(&report.address, MAX_LABEL_BYTES),
            version: truncated(&report.version, MAX_LABEL_BYTES),
            started_at: report.started_at,
            runs: report.runs,
            resources: report.resources,
            ..GatewayView::default()
        };
        (self.last_report, self.query_bytes) = (now, 0);
        for query in report.queries.iter().take(MAX_QUERIES) {
            let (id, user) = (truncated(&query.id, MAX_LABEL_BYTES), truncated(&query.user, MAX_LABEL_BYTES));
            let sql = truncated(&query.sql, MAX_SQL_BYTES);
            let bytes = size_of::<RunningQuery>() + id.len() + user.len() + sql.len();
            if self.query_bytes + bytes > room {
                break;
            }
            self.query_bytes += bytes;
            self.view.queries.push(RunningQuery { id, sql, user, started_at: query.started_at });
        }
        self.recent.retain(|(at, _)| now.saturating_sub(*at) < LIVE_TIMEOUT);
        if self.recent.len() >= MAX_RECENT_REPORTS {
            self.recent.pop_front();
        }
        self.recent.push_back((now, bounded(&report.requests)));
    }

    fn to_view(&self, now: Duration) -> GatewayView {
        let (mut reads, mut writes) = (Latency::default(), Latency::default());
        let (mut millis, mut requests, mut errors, mut throttled) = (0.0_f64, 0.0, 0.0, 0.0);
        for (_, stats) in &self.recent {
            reads.merge(&stats.reads);
            writes.merge(&stats.writes);
            millis += stats.interval_ms as f64;
            requests += stats.reads.count() as f64 + stats.writes.count() as f64 + stats.queries.count() as f64;
            errors += stats.errors as f64;
            throttled += stats.throttled as f64;
        }
        let rate = |count: f64| if millis > 0.0 { count * 1000.0 / millis } else { 0.0 };
        GatewayView {
            live: self.is_live(now),
            silent_ms: self.silence(now).as_millis() as u64,
            requests: rate(requests),
            errors: rate(errors),
            throttled: rate(throttled),
            read_latency: percentiles(&reads),
            write_latency: percentiles(&writes),
            ..self.view.clone()
        }
    }

    fn bytes(&self) -> usize {
        let labels = self.view.id.len() + self.view.name.len() + self.view.address.len() + self.view.version.len();
        size_of::<Self>() + labels + self.query_bytes + self.recent.iter().map(|(_, stats)| stats_bytes(stats)).sum::<usize>()
    }
}

/// A copy whose histograms have at most [`Latency::BUCKETS`] buckets.
pub(super) fn bounded(stats: &RequestStats) -> RequestStats {
    let cut = |latency: &Latency| Latency(latency.0[..latency.0.len().min(Latency::BUCKETS)].to_vec());
    RequestStats { reads: cut(&stats.reads), writes: cut(&stats.writes), queries: cut(&stats.queries), ..*stats }
}

/// The memory that `stats` takes.
pub(super) fn stats_bytes(stats: &RequestStats) -> usize {
    size_of::<RequestStats>() + (stats.reads.0.len() + stats.writes.0.len() + stats.queries.0.len()) * size_of::<u64>()
}

/// The gateways that have reported to this leader. All times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Gateways {
    term: u64,
    by_id: BTreeMap<String, Gateway>,
    /// The last gateways that have left. A report that was still in flight must not list them again.
    departed: VecDeque<String>,
    /// The gateway that reports derived tables.
    reporter: Option<String>,
}

impl Gateways {
    /// Forgets all gateways if `term` is new, because some may have left under another leader. Otherwise it forgets those that
    /// have been silent for too long, and the queries of those that are not live.
    pub(super) fn expire(&mut self, term: u64, now: Duration) {
        if term > self.term {
            *self = Self { term, ..Self::default() };
        }
        self.by_id.retain(|_, gateway| gateway.silence(now) <= FORGET_TIMEOUT);
        for gateway in self.by_id.values_mut().filter(|gateway| !gateway.is_live(now)) {
            (gateway.view.queries, gateway.query_bytes) = (Vec::new(), 0);
        }
    }

    /// Records a report, and returns the ids of the queries to cancel. An id is repeated until its query has ended, because a reply
    /// may be lost.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed id; `FailedPrecondition` if [`MAX_GATEWAYS`] others are live.
    pub(super) fn report(&mut self, report: &GatewayReport, now: Duration) -> Result<Vec<String>> {
        if report.id.is_empty() || report.id.len() > MAX_LABEL_BYTES {
            return Err(Error::invalid(format!("a gateway id has {} bytes: send one of 1 to {MAX_LABEL_BYTES} bytes", report.id.len())));
        }
        if report.leaving || self.departed.contains(&report.id) {
            self.remove(&report.id);
            return Ok(Vec::new());
        }
        let mut gateway = match self.by_id.remove(&report.id) {
            Some(gateway) => gateway,
            None => self.admit(now)?,
        };
        let used: usize = self.by_id.values().map(|other| other.query_bytes).sum();
        gateway.update(report, MAX_QUERY_BYTES.saturating_sub(used), now);
        // A gateway that has reported since this one started is a peer with the same name, not its predecessor.
        self.by_id
            .retain(|_, other| other.is_live(now) || other.view.name != gateway.view.name || other.last_report > gateway.first_report);
        let cancel: Vec<String> = gateway.cancel.iter().cloned().collect();
        gateway.cancel.retain(|id| gateway.view.queries.iter().any(|query| query.id == *id));
        self.by_id.insert(report.id.clone(), gateway);
        Ok(cancel)
    }

    /// Whether gateway `id`, which has just reported, is to report derived tables. It takes over if no other gateway does that.
    pub(super) fn elect_reporter(&mut self, id: &str, now: Duration) -> bool {
        let can_report = |id: &str| self.by_id.get(id).is_some_and(|gateway| gateway.view.runs && gateway.silence(now) <= REPORTER_TIMEOUT);
        if !self.reporter.as_deref().is_some_and(can_report) {
            self.reporter = can_report(id).then(|| id.to_owned());
        }
        self.reporter.as_deref() == Some(id)
    }

    /// Cancels a query with its gateway's next report.
    ///
    /// # Errors
    /// `NotFound` if no live gateway lists it.
    pub(super) fn cancel(&mut self, id: &str) -> Result<()> {
        let Some(gateway) = self.by_id.values_mut().find(|gateway| gateway.view.queries.iter().any(|query| query.id == id)) else {
            let id = truncated(id, MAX_LABEL_BYTES);
            return Err(Error::not_found(format!("query '{id}' is not running: `stele admin queries` lists the running queries")));
        };
        gateway.cancel.insert(id.to_owned());
        Ok(())
    }

    pub(super) fn live(&self, now: Duration) -> impl Iterator<Item = &GatewayView> {
        self.by_id.values().filter(move |gateway| gateway.is_live(now)).map(|gateway| &gateway.view)
    }

    /// All gateways, ordered by name.
    pub(super) fn views(&self, now: Duration) -> Vec<GatewayView> {
        let mut views: Vec<GatewayView> = self.by_id.values().map(|gateway| gateway.to_view(now)).collect();
        views.sort_by(|a, b| a.name.cmp(&b.name));
        views
    }

    pub(super) fn bytes(&self) -> usize {
        self.by_id.values().map(Gateway::bytes).sum()
    }

    /// A new entry. In a full registry it replaces the gateway that has been silent longest.
    fn admit(&mut self, now: Duration) -> Result<Gateway> {
        if self.by_id.len() >= MAX_GATEWAYS {
            let silent = self.by_id.values().filter(|gateway| !gateway.is_live(now)).min_by_key(|gateway| gateway.last_report);
            let Some(id) = silent.map(|gateway| gateway.view.id.clone()) else {
                return Err(Error::refused(format!("the master lists at most {MAX_GATEWAYS} gateways: this one works, but is not listed")));
            };
            self.by_id.remove(&id);
        }
        Ok(Gateway { first_report: now, ..Gateway::default() })
    }

    fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
        if !self.departed.iter().any(|departed| departed == id) {
            self.departed.push_front(id.to_owned());
            self.departed.truncate(MAX_GATEWAYS);
        }
    }
}
