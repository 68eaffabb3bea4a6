//! The gateway's heartbeat: reports requests, running queries and derived tables to the leader, and cancels the queries it names.

use super::leader::{ask, unexpected_reply};
use super::request_window::{RequestWindow, Sample};
use crate::app::App;
use crate::metrics::REQUEST_TOTALS;
use common::Result;
use common::metrics::resources::{ResourceMonitor, Volumes};
use common::threads::Threads;
use protocol::rpc::master::telemetry::{
    DerivedUpdate, GATEWAY_REPORT_INTERVAL, GatewayOrders, GatewayReport, TelemetryReply, TelemetryRequest,
};
use runner::StatusFeed;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// The number of running queries in one report. The oldest are reported.
const MAX_REPORTED_QUERIES: usize = 100;
/// How long a shutdown waits for the last report.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Reports this gateway to the leader until it leaves or is dropped.
pub struct Reporter {
    leaving: CancellationToken,
    left: CancellationToken,
    _task: AbortOnDropHandle<()>,
    _links: AbortOnDropHandle<()>,
}

impl Reporter {
    /// Starts reporting, with the first report at once. `address` is where the gateway listens.
    #[must_use]
    pub fn start(app: Arc<App>, name: String, address: SocketAddr, threads: Threads) -> Self {
        let name = display_name(name, address, host_name);
        app.queries.set_gateway_name(name.clone());
        let links = AbortOnDropHandle::new(tokio::spawn(app.cluster.clone().monitor_links(name.clone())));
        let identity = GatewayReport {
            id: app.queries.gateway_id().to_owned(),
            name,
            address: address.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_at: app.cluster.clock().now(),
            runs: app.runner.is_some(),
            ..GatewayReport::default()
        };
        let monitor = (threads == Threads::Own).then(|| ResourceMonitor::new(Volumes::default()));
        let heartbeat = Heartbeat { requests: RequestWindow::new(sample(&app)), app, identity, feed: None, monitor };
        let (leaving, left) = (CancellationToken::new(), CancellationToken::new());
        let task = AbortOnDropHandle::new(tokio::spawn(heartbeat.run(leaving.clone(), left.clone())));
        Self { leaving, left, _task: task, _links: links }
    }

    /// Sends a last report, after which the leader forgets this gateway. Waits for a second at most.
    pub async fn leave(&self) {
        self.leaving.cancel();
        if tokio::time::timeout(LEAVE_TIMEOUT, self.left.cancelled()).await.is_err() {
            tracing::debug!("the master leader has not acknowledged this gateway's shutdown");
        }
    }
}

struct Heartbeat {
    app: Arc<App>,
    /// The fields that every report repeats.
    identity: GatewayReport,
    requests: RequestWindow,
    /// Present while the leader wants the status of derived tables from this gateway.
    feed: Option<StatusFeed>,
    /// Absent in a simulation.
    monitor: Option<ResourceMonitor>,
}

impl Heartbeat {
    /// Reports are sent one at a time, so that none overtakes the last.
    async fn run(mut self, leaving: CancellationToken, left: CancellationToken) {
        let mut ticks = tokio::time::interval(GATEWAY_REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while leaving.run_until_cancelled(ticks.tick()).await.is_some() {
            self.report().await;
        }
        self.identity.leaving = true;
        self.feed = None;
        self.report().await;
        left.cancel();
    }

    async fn report(&mut self) {
        let derived = self.derived_update().await;
        let end = sample(&self.app);
        let (requests, queries) = (self.requests.until(&end), self.app.queries.oldest(MAX_REPORTED_QUERIES));
        let (finished, resources) = (self.app.queries.take_finished(), self.monitor.as_mut().map(ResourceMonitor::sample));
        let orders = send(&self.app, GatewayReport { requests, queries, finished, resources, derived, ..self.identity.clone() }).await;
        self.requests.reported(end, orders.is_ok());
        match orders {
            Ok(orders) => self.carry_out(&orders),
            // Readiness already shows an unreachable leader.
            Err(e) => tracing::debug!(error = %e, "cannot report to the master leader"),
        }
    }

    fn carry_out(&mut self, orders: &GatewayOrders) {
        for id in &orders.cancel {
            self.app.queries.cancel(id);
        }
        match orders.derived_version {
            Some(version) => self.feed.get_or_insert_default().acknowledge(version),
            None => self.feed = None,
        }
    }

    /// Serializes on the blocking pool, because an update can hold thousands of tables.
    async fn derived_update(&mut self) -> Option<DerivedUpdate> {
        let mut feed = self.feed.take()?;
        let view = self.app.runner.as_ref()?.status_view();
        let built = tokio::task::spawn_blocking(move || (feed.next_update(view), feed)).await;
        let (update, feed) = built.inspect_err(|e| tracing::debug!(error = %e, "cannot report derived tables")).ok()?;
        self.feed = Some(feed);
        Some(update)
    }
}

async fn send(app: &App, report: GatewayReport) -> Result<GatewayOrders> {
    match ask(&app.cluster, TelemetryRequest::ReportGateway(Box::new(report))).await? {
        TelemetryReply::Orders(orders) => Ok(orders),
        _ => Err(unexpected_reply()),
    }
}

fn sample(app: &App) -> Sample {
    Sample { at: app.cluster.clock().monotonic(), totals: REQUEST_TOTALS.snapshot() }
}

/// The default name is the listening address. All gateways on `0.0.0.0` would share it, so they are named after their hosts.
fn display_name(name: String, address: SocketAddr, host: impl FnOnce() -> Option<String>) -> String {
    if !address.ip().is_unspecified() || name != address.to_string() {
        return name;
    }
    host().map_or(name, |host| format!("{host}:{}", address.port()))
}

/// The name of this machine or container.
#[must_use]
pub fn host_name() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok().or_else(|| std::env::var("HOSTNAME").ok())?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unnamed_gateway_on_all_interfaces_is_named_after_its_host() {
        for (name, address, host, shown) in [
            ("0.0.0.0:8080", "0.0.0.0:8080", Some("pod-1"), "pod-1:8080"),
            ("[::]:8080", "[::]:8080", Some("pod-1"), "pod-1:8080"),
            ("0.0.0.0:8080", "0.0.0.0:8080", None, "0.0.0.0:8080"),
            ("east", "0.0.0.0:8080", Some("pod-1"), "east"),
            ("127.0.0.1:8080", "127.0.0.1:8080", Some("pod-1"), "127.0.0.1:8080"),
        ] {
            assert_eq!(display_name(name.to_owned(), address.parse().unwrap(), || host.map(str::to_owned)), shown);
        }
    }
}
