//! The heartbeat stream to the master leader: sends tablet reports, and receives the lease and the tablet assignments.
//!
//! - `assignments`: applies the leader's messages to the lease and the list of assigned tablets.
//! - `masters`: finds a master that answers, for registration and commands.

mod assignments;
mod masters;

pub use assignments::Mailbox;
pub use masters::{Masters, register};

use crate::host::Host;
use crate::identity::Identity;
use crate::registry::{BATCH_DELAY, Registry};
use common::delta_sync::VersionedMap;
use common::identity::tenure::Claim;
use common::threads::Threads;
use common::{Error, Reason, Result};
use futures::StreamExt;
use protocol::catalog::StageWorkerReport;
use protocol::config::LogKind;
use protocol::rpc::Json;
use protocol::rpc::master::telemetry::ServerTelemetry;
use protocol::rpc::master::{Report, TabletReport};
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::net::SharedNet;
use protocol::rpc::peer_check::{is_wrong_cluster, master_error};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::format::{LogName, SstableVersion};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

/// The longest interval between two reports. A lease lasts five intervals.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// A leader that sends nothing for this long is abandoned. The timeout is shorter than a lease, so another leader can be found in
/// time.
const LEADER_TIMEOUT: Duration = Duration::from_millis(1500);
/// The delay after all masters have been tried without success.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Reports that may queue for a slow stream. More would only be stale.
const MAX_QUEUED_REPORTS: usize = 2;

/// Who reports.
#[derive(Clone, Debug)]
pub struct Reporter {
    /// The server and its life.
    pub identity: Identity,
    /// Its first claim on that identity. A process that owns its store makes none.
    pub claim: Option<Claim>,
    /// Where its RPC listens, `host:port`.
    pub address: String,
    /// Where a takeover finds its log.
    pub log: LogKind,
    /// The masters' addresses.
    pub masters: Vec<String>,
    /// The way there.
    pub net: SharedNet,
    /// The state of the server's stage worker, if it has one.
    pub stage_worker: watch::Receiver<Option<StageWorkerReport>>,
}

/// The progress of [`Host::telemetry`] on the current stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// The master has not answered yet, and may not be the leader.
    Connecting,
    /// The next report may carry a message.
    Ready,
    /// The report with this sequence number carried the message, and is not answered yet.
    Sent(u64),
}

/// The heartbeat of one life.
pub struct Heartbeat {
    host: Arc<Host>,
    reporter: Reporter,
    mailbox: Mailbox,
    sequence: u64,
    /// The tablets as they were last reported; its versions are `sequence`.
    reports: VersionedMap<TabletReport>,
    delivery: Delivery,
    /// Why the last stream ended.
    last_error: Option<Error>,
    /// Masters that have rejected this server as one of another cluster, in their latest answer.
    rejected_by: BTreeSet<String>,
}

impl Heartbeat {
    /// Reports as `reporter`, and passes assignments to `mailbox`.
    #[must_use]
    pub fn new(host: Arc<Host>, reporter: Reporter, mailbox: Mailbox) -> Self {
        let (reports, delivery) = (VersionedMap::new(0), Delivery::Connecting);
        Self { host, reporter, mailbox, sequence: 0, reports, delivery, last_error: None, rejected_by: BTreeSet::new() }
    }

    /// [`Self::run`] on a thread of its own, so that a process whose other threads are all busy keeps its lease.
    ///
    /// # Errors
    /// `Unavailable` if there is no thread for it.
    pub fn spawn(self, threads: Threads, stop: CancellationToken) -> Result<oneshot::Receiver<Result<()>>> {
        let (tell, ended) = oneshot::channel();
        if threads == Threads::Callers {
            // Nobody may wait any more for how it ended.
            tokio::spawn(async { tell.send(self.run(stop).await) });
            return Ok(ended);
        }
        let no_thread = |e| Error::unavailable(format!("cannot start the heartbeat thread: {e}"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_thread)?;
        let beat = move || {
            // Nobody may wait any more for how it ended.
            let _ = tell.send(runtime.block_on(self.run(stop)));
        };
        std::thread::Builder::new().name("heartbeat".into()).spawn(beat).map_err(no_thread)?;
        Ok(ended)
    }

    /// Keeps a stream to whichever master leads, until `stop` or until this life is over.
    ///
    /// # Errors
    /// `Fenced` once the leader has ended this life, `FailedPrecondition` if the masters have another cluster or store.
    async fn run(mut self, stop: CancellationToken) -> Result<()> {
        let masters = self.reporter.masters.clone();
        let mut first = 0;
        loop {
            let next = tokio::select! {
                () = stop.cancelled() => return Ok(()),
                next = self.follow_next_master(&masters, first) => next?,
            };
            if next <= first {
                tokio::select! {
                    () = stop.cancelled() => return Ok(()),
                    () = tokio::time::sleep(RETRY_DELAY) => {}
                }
            }
            first = next;
        }
    }

    /// Runs one stream to the first reachable master from index `first` on. Returns the index to try next.
    async fn follow_next_master(&mut self, addresses: &[String], first: usize) -> Result<usize> {
        let connected = masters::connect_any(&self.reporter.net, addresses, first).await;
        let (at, client) = match connected {
            Ok(found) => found,
            Err(e) => {
                self.rejected_by.clear();
                self.log_once(&addresses.join(","), e);
                return Ok(first);
            }
        };
        let address = &addresses[at];
        self.rejected_by.remove(address);
        if let Err(e) = self.session(address, client).await {
            let is_foreign = e.has_reason(Reason::CopiedStore) || addresses.iter().all(|address| self.rejected_by.contains(address));
            if self.mailbox.is_fenced() || is_foreign {
                return Err(e);
            }
            self.log_once(address, e);
        }
        Ok((at + 1) % addresses.len())
    }

    /// Logs why a stream ended, unless the reason is the same as last time.
    fn log_once(&mut self, address: &str, e: Error) {
        if self.last_error.as_ref() != Some(&e) {
            tracing::warn!(master = address, error = %e, "heartbeat stream ended");
            self.last_error = Some(e);
        }
    }

    /// One stream to one master, until it fails.
    async fn session(&mut self, address: &str, mut client: MasterClient<Channel>) -> Result<()> {
        let (reports, outbound) = mpsc::channel(MAX_QUEUED_REPORTS);
        // What another stream's master has heard says nothing of this one.
        self.mailbox.begin_stream();
        self.delivery = Delivery::Connecting;
        self.report(&reports, Registry::report)?;
        // A master that accepts but never answers must not hold up the search for the leader.
        let opened = tokio::time::timeout(LEADER_TIMEOUT, client.heartbeat(ReceiverStream::new(outbound))).await;
        let opened = opened.map_err(|_| leader_timeout(address))?;
        if opened.as_ref().is_err_and(is_wrong_cluster) {
            self.rejected_by.insert(address.to_owned());
        }
        let mut inbound = opened.map_err(|status| master_error(address, status))?.into_inner();
        let mut ticks = interval(REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut deadline = Instant::now() + LEADER_TIMEOUT;
        let host = self.host.clone();
        let mut next_news = Instant::now();
        loop {
            tokio::select! {
                _ = ticks.tick() => self.report(&reports, Registry::report)?,
                () = news(&host, next_news) => {
                    next_news = Instant::now() + BATCH_DELAY;
                    self.report(&reports, Registry::report_changes)?;
                }
                message = inbound.next() => {
                    let message = message.ok_or_else(|| Error::unavailable(format!("master {address} closed the stream")))??;
                    self.take(&message)?;
                    deadline = Instant::now() + LEADER_TIMEOUT;
                }
                () = tokio::time::sleep_until(deadline) => return Err(leader_timeout(address)),
            }
        }
    }

    /// Sends a report of what `look` sees, unless unsent ones wait already: then a later tick sends newer ones.
    fn report(&mut self, reports: &mpsc::Sender<Json>, look: fn(&Registry, &mut VersionedMap<TabletReport>, Duration)) -> Result<()> {
        let Ok(slot) = reports.try_reserve() else {
            return if reports.is_closed() { Err(Error::unavailable("the stream has ended")) } else { Ok(()) };
        };
        self.sequence += 1;
        // The lease runs from here, whatever time the report takes to be made and sent.
        let now = self.host.clock.monotonic();
        self.mailbox.sent(self.sequence, now);
        self.reports.begin(self.sequence);
        look(&self.host.registry, &mut self.reports, now);
        let heard = self.mailbox.heard();
        self.reports.acknowledge(heard.unwrap_or(0));
        let telemetry = self.unsent_telemetry();
        slot.send(Json::of(&Report {
            server: self.reporter.identity.server,
            incarnation: self.reporter.identity.incarnation,
            address: self.reporter.address.clone(),
            log: self.reporter.log,
            sequence: self.sequence,
            order_version: self.mailbox.order_version(),
            tablets: self.reports.since(heard),
            requests: self.host.engine.store_requests(),
            wall: self.host.clock.now(),
            leaving: self.host.leaving.load(Ordering::Acquire),
            telemetry,
            rpc_version: protocol::rpc::version::RPC_VERSION,
            keeps_history: true,
            holds_ages: true,
            scrubs: true,
            sstable_version: SstableVersion::NEWEST.number(),
            stage_worker: self.reporter.stage_worker.borrow().clone(),
            store: self.host.store_probe.reach(),
            wal: self.host.replication.report(),
            claim: self.reporter.claim.clone(),
        })?);
        Ok(())
    }

    /// The telemetry for the current report. A message is sent once per stream, until the leader answers the report that carried it.
    /// The leader recognizes a repeated message by its sequence number.
    fn unsent_telemetry(&mut self) -> Option<Box<ServerTelemetry>> {
        if self.delivery != Delivery::Ready {
            return None;
        }
        let message = self.host.telemetry.lock().clone()?;
        self.delivery = Delivery::Sent(self.sequence);
        Some(message)
    }

    fn acknowledge_telemetry(&mut self, answered: u64) {
        match self.delivery {
            Delivery::Sent(sequence) if answered < sequence => return,
            Delivery::Sent(_) => *self.host.telemetry.lock() = None,
            Delivery::Connecting | Delivery::Ready => {}
        }
        self.delivery = Delivery::Ready;
    }

    fn take(&mut self, message: &Json) -> Result<()> {
        let assignments = message.to_assignments()?;
        if assignments.fenced {
            self.host.lease.revoke();
            self.mailbox.fence();
            return Err(Error::fenced(format!(
                "incarnation {} of tablet server {} was declared dead or replaced",
                self.reporter.identity.incarnation, self.reporter.identity.server
            )));
        }
        self.last_error = None;
        self.acknowledge_telemetry(assignments.answers);
        self.host.replication.follow(&assignments.wal);
        self.host.read_replicas.follow(assignments.read_replicas.as_ref());
        for &(server, incarnation) in &assignments.wal.prefetch {
            self.host.engine.prefetch_wal(LogName { server, incarnation });
        }
        self.host.others.store(assignments.others, Ordering::Release);
        if let Some(time) = assignments.assessment.time {
            self.host.engine.set_master_time(time);
        }
        let (assigning, assessment) = (assignments.assigning, assignments.assessment.clone());
        if let Some(until) = self.mailbox.take(assignments) {
            self.host.assigning.store(assigning, Ordering::Release);
            *self.host.assessment.lock() = assessment;
            self.host.lease.extend(until);
        }
        Ok(())
    }
}

/// Something changed, but not before `at`: what changes in a moment goes in one report.
async fn news(host: &Host, at: Instant) {
    tokio::time::sleep_until(at).await;
    host.registry.reportable.notified().await;
}

fn leader_timeout(address: &str) -> Error {
    Error::deadline(format!("master {address} is silent for {} ms", LEADER_TIMEOUT.as_millis()))
}
