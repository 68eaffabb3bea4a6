//! A gateway's link monitor: probes all tablet servers, reports the results to the master leader, and keeps its verdict.
//!
//! Without a leader, the servers' answers show whether the masters are gone for all, or only for this gateway.

use crate::Cluster;
use common::ids::ServerId;
use futures::future::join_all;
use parking_lot::Mutex;
use protocol::catalog::Server;
use protocol::links::{Contact, GatewayLinks, LeaseStatus};
use protocol::rpc::Json;
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::peer_probe::{PROBE_TIMEOUT, probe_peer};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// A connection to a closed port fails within this time.
const PROMPT_FAILURE: Duration = Duration::from_millis(250);
/// A gateway without a leader is unready after this many rounds in which servers had one, or in which none served.
const MAX_ISOLATED_ROUNDS: u32 = 3;
/// A gateway trusts its catalog at least this long, so that no setting makes an election fail requests.
const MIN_CATALOG_TRUST: Duration = Duration::from_secs(30);

/// The findings of the monitor. They keep their defaults in a process that runs none.
#[derive(Debug, Default)]
pub(crate) struct LinkState {
    /// What this gateway lacks although others have it.
    pub(super) unfit: watch::Sender<Option<String>>,
    /// Whether it may be ready without a leader.
    pub(super) rides_out: AtomicBool,
    /// Whether it has had no leader for longer than `limit`.
    pub(super) is_outdated: AtomicBool,
    /// The lowest `serve_without_masters_seconds` of the servers that answered last.
    pub(super) limit: Mutex<Option<Duration>>,
}

type Probed = (ServerId, Contact, Option<LeaseStatus>);

impl Cluster {
    /// Monitors the links of the gateway `name` until the future is dropped. A process with all roles has no links.
    pub async fn monitor_links(self: Arc<Self>, name: String) {
        if self.channels.net().local_services().is_some() {
            return;
        }
        let (id, mut suspects, mut isolated_rounds) = (rand::random(), BTreeSet::new(), 0_u32);
        loop {
            let (began, catalog) = (Instant::now(), self.catalog());
            let probes: Vec<_> = catalog.servers.values().map(|server| self.probe(server, suspects.contains(&server.id))).collect();
            let probed = join_all(probes).await;
            suspects = probed.iter().filter(|(_, contact, _)| *contact != Contact::Answered).map(|(id, ..)| *id).collect();
            let leases: Vec<LeaseStatus> = probed.iter().filter_map(|(.., lease)| *lease).collect();
            let is_shared = leases.iter().any(|lease| lease.serving) && !leases.iter().any(|lease| lease.leased);
            isolated_rounds = if is_shared || self.check_masters().is_ok() { 0 } else { isolated_rounds.saturating_add(1) };
            self.links.rides_out.store(isolated_rounds < MAX_ISOLATED_ROUNDS, Ordering::Relaxed);
            self.limit_catalog_age(&leases);
            let servers = probed.into_iter().map(|(id, contact, _)| (id, contact)).collect();
            self.report_links(GatewayLinks { id, name: name.clone(), wall: self.clock.now(), servers }).await;
            sleep_until(began + ROUND_INTERVAL).await;
        }
    }

    async fn probe(&self, server: &Server, is_suspect: bool) -> Probed {
        let began = Instant::now();
        let call = async {
            let answer = self.channels.tablets(&server.address, false).ok()?.probe(Json::of(&()).ok()?).await.ok()?;
            answer.into_inner().parse::<LeaseStatus>().ok()
        };
        let (contact, answer) = probe_peer(self.channels.net(), &server.address, is_suspect, call).await;
        if answer.is_none() && !is_suspect && began.elapsed() < PROMPT_FAILURE {
            // The process may have exited. The leader can begin its failover a round earlier if the port is closed.
            let handshake = probe_peer(self.channels.net(), &server.address, true, std::future::ready(None::<()>));
            return (server.id, timeout(PROMPT_FAILURE, handshake).await.map_or(contact, |(contact, _)| contact), None);
        }
        if answer.is_some_and(|lease| lease.server != server.id) {
            return (server.id, Contact::Refused, None);
        }
        let is_idle = answer.is_some_and(|lease| !lease.serving);
        (server.id, if is_idle { Contact::Slow } else { contact }, answer)
    }

    fn limit_catalog_age(&self, leases: &[LeaseStatus]) {
        let mut limit = self.links.limit.lock();
        *limit = leases.iter().map(|lease| Duration::from_secs(lease.limit_seconds).max(MIN_CATALOG_TRUST)).min().or(*limit);
        let is_outdated = limit.zip(self.contact.borrow().silence()).is_some_and(|(limit, silence)| silence > limit);
        self.links.is_outdated.store(is_outdated, Ordering::Relaxed);
    }

    async fn report_links(&self, report: GatewayLinks) {
        let is_whole = !report.servers.iter().any(|(_, contact)| contact.is_broken());
        let unfit = match timeout(PROBE_TIMEOUT, self.submit(Command::Telemetry(TelemetryRequest::ReportLinks(report)))).await {
            Ok(Ok(Reply::Telemetry(TelemetryReply::Fitness { unfit }))) => unfit,
            _ if is_whole => None,
            _ => return,
        };
        if let (None, Some(problem)) = (self.links.unfit.send_replace(unfit.clone()), unfit) {
            tracing::warn!("this gateway {problem}: it is not ready, and leaves derived tables to the others");
        }
    }
}
