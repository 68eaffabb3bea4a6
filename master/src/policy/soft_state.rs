//! Leader soft state: the latest report of each tablet server, and the keep-alives of claims and bulk ingests.
//!
//! None of it is in Raft. A new leader starts empty and counts every timeout from the start of its leadership.

use super::carried_load::{CarriedLoad, TabletLoad};
use super::links::{Links, Member, Members};
use super::load_history::LoadHistory;
use super::{Index, Now};
use crate::state::{ClusterState, Tablet};
use crate::timing::{CONTACT_TIMEOUT, LEASE, LEASE_MARGIN, MAX_TICK_GAP, REBALANCE_INTERVAL};
use common::delta_sync::{Changes, Replica};
use common::ids::{ClaimId, Incarnation, ServerId, TableId, TabletId};
use protocol::catalog::StageWorker;
use protocol::config::LogKind;
use protocol::links::GatewayLinks;
use protocol::rpc::master::{Report, TabletReport, TabletState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The leader's soft state. It is lost with leadership, so the next leader restarts every timeout.
#[derive(Debug, Default)]
pub struct SoftState {
    /// The term it leads in.
    term: u64,
    /// When it began to lead, or woke from a pause: silence before then proves nothing.
    pub(super) since: Duration,
    last_tick: Duration,
    /// Whether sizes and loads are to be looked at now, and when that was last so.
    pub(super) rebalance_due: bool,
    last_rebalance: Duration,
    /// Whether the leader has just written to the object store, so that it could fence a WAL.
    pub can_fence: bool,
    pub(super) links: Links,
    /// The last tick at which no server was in contact.
    pub(super) isolated_at: Duration,
    /// Live incarnations that get no further lease, and since when.
    revoked: BTreeMap<(ServerId, Incarnation), Duration>,
    /// Ingests that an earlier leader knew: open until whoever holds them has had time to say so here.
    inherited: BTreeSet<TableId>,
    servers: BTreeMap<ServerId, LatestReport>,
    /// Of the state at the newest look.
    pub(super) index: Index,
    pub(super) carried_load: CarriedLoad,
    pub(super) load_history: LoadHistory,
    claims: BTreeMap<ClaimId, Duration>,
    ingests: BTreeMap<String, Ingest>,
}

/// The latest report of a tablet server.
#[derive(Clone, Debug)]
pub struct LatestReport {
    /// As sent, but for the tablets: those are gathered over reports.
    pub report: Report,
    /// When it came.
    pub at: Now,
    /// Whether a tick has seen that the server is shutting down. No later decision gives it a tablet.
    pub(super) departure_noticed: bool,
    tablets: Replica<TabletReport>,
    sums: ReportTotals,
}

/// Running totals over the tablets that a server reports.
#[derive(Clone, Debug, Default)]
pub(super) struct ReportTotals {
    pub(super) bytes: u64,
    pub(super) rows: u64,
    /// Tablets that it does not have open.
    pub(super) not_open: BTreeSet<TabletId>,
    /// The number of open tablets, and their bytes. A tablet that moves is reported by two servers, but open on only one.
    open: usize,
    open_bytes: u64,
}

/// The size of all tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageTotal {
    /// Bytes in the SSTables and memtables of open tablets.
    pub bytes: u64,
    /// Whether every tablet is open and has been reported.
    pub complete: bool,
}

impl ReportTotals {
    fn see(&mut self, was: Option<&TabletReport>, is: Option<&TabletReport>) {
        if let Some(was) = was {
            self.bytes = self.bytes.saturating_sub(was.bytes);
            self.rows = self.rows.saturating_sub(was.load.rows());
            self.not_open.remove(&was.tablet);
            if was.state == TabletState::Open {
                (self.open, self.open_bytes) = (self.open.saturating_sub(1), self.open_bytes.saturating_sub(was.bytes));
            }
        }
        if let Some(is) = is {
            self.bytes = self.bytes.saturating_add(is.bytes);
            self.rows = self.rows.saturating_add(is.load.rows());
            if is.state == TabletState::Open {
                (self.open, self.open_bytes) = (self.open + 1, self.open_bytes.saturating_add(is.bytes));
            } else {
                self.not_open.insert(is.tablet);
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Ingest {
    table: TableId,
    kept: Duration,
}

impl LatestReport {
    /// How far the server's wall clock is from the cluster's time.
    pub(super) fn skew(&self) -> Duration {
        Duration::from_micros(self.report.wall.0.abs_diff(self.at.wall.0))
    }

    /// Whether the server has closed all its tablets.
    pub(super) fn has_closed_all(&self) -> bool {
        !self.sums.not_open.is_empty() && self.tablets.iter().all(|tablet| tablet.state == TabletState::Closed)
    }

    /// What the server says about a tablet.
    pub(super) fn tablet(&self, id: TabletId) -> Option<&TabletReport> {
        self.tablets.get(&id)
    }

    /// Of an incarnation's first report.
    fn of(report: Report, at: Now) -> Self {
        let bare = Report { order_version: 0, tablets: Changes::whole(0, Vec::new()), ..report.clone() };
        let mut seen = Self { report: bare, at, departure_noticed: false, tablets: Replica::default(), sums: ReportTotals::default() };
        seen.follow(report, at);
        seen
    }

    /// Of all its tablets.
    pub(super) fn sums(&self) -> &ReportTotals {
        &self.sums
    }

    /// Takes a newer report of the same incarnation. If its tablets say only what changed since a report that was lost, what was
    /// known of them stays, and so does what the server knew when it reported that.
    fn follow(&mut self, mut report: Report, at: Now) {
        let changes = std::mem::replace(&mut report.tablets, Changes::whole(0, Vec::new()));
        let Self { tablets, sums, .. } = self;
        if tablets.take_with_observer(changes, |was, is| sums.see(was, is)).is_err() {
            report.order_version = self.report.order_version;
        }
        (self.report, self.at) = (report, at);
    }
}

impl SoftState {
    /// Notes that this node leads in `term`: a new term starts with empty soft state.
    pub fn lead(&mut self, term: u64, state: &ClusterState, now: Now) {
        if self.term != term {
            let inherited = state.ingesting.clone();
            *self = Self { term, since: now.monotonic, last_tick: now.monotonic, inherited, ..Self::default() };
        }
    }

    /// Called at each look at everything. If the leader itself was stopped for long, all silences count from now.
    pub(super) fn tick(&mut self, state: &ClusterState, now: Now) {
        if now.monotonic.saturating_sub(self.last_tick) > MAX_TICK_GAP {
            self.since = now.monotonic;
        }
        self.last_tick = now.monotonic;
        self.index.follow(state);
        self.servers.retain(|id, _| !state.has_forgotten(*id));
        for seen in self.servers.values_mut() {
            seen.departure_noticed = seen.report.leaving;
        }
        self.judge_links(state, now);
        let mut carried_load = std::mem::take(&mut self.carried_load);
        carried_load.update(state, |id| state.tablets.get(&id).map(|t| self.load_of(id, t)).unwrap_or_default(), now.monotonic);
        self.carried_load = carried_load;
        self.rebalance_due = now.monotonic.saturating_sub(self.last_rebalance) >= REBALANCE_INTERVAL;
        if self.rebalance_due {
            self.last_rebalance = now.monotonic;
        }
        self.claims.retain(|id, _| state.claims.contains_key(id));
        for id in state.claims.keys() {
            self.claims.entry(*id).or_insert(now.monotonic);
        }
        self.ingests.retain(|_, i| state.tables.contains_key(&i.table));
    }

    fn judge_links(&mut self, state: &ClusterState, now: Now) {
        let members = self.members(state, now);
        if members.is_empty() {
            self.isolated_at = now.monotonic;
        }
        self.links.update(&members, self.can_fence, now.monotonic);
        for evicted in self.links.evicted() {
            self.revoked.entry(evicted).or_insert(now.monotonic);
        }
        self.revoked.retain(|(id, incarnation), _| state.servers.get(id).is_some_and(|s| s.live && s.incarnation == *incarnation));
    }

    /// The live servers that are in contact with the leader, and are not shutting down.
    fn members(&self, state: &ClusterState, now: Now) -> Members {
        let in_contact = self.servers.iter().filter(|(_, seen)| now.monotonic.saturating_sub(seen.at.monotonic) <= CONTACT_TIMEOUT);
        let member = |(id, seen): (&ServerId, &LatestReport)| {
            let Report { incarnation, store, log, leaving, .. } = seen.report;
            let server = state.servers.get(id).filter(|server| server.live && server.incarnation == incarnation && !leaving)?;
            let (takes_tablets, has_tablets) = (!server.draining, self.index.owned(*id, incarnation) > 0);
            Some((*id, Member { incarnation, store, is_movable: log == LogKind::Object, takes_tablets, has_tablets }))
        };
        in_contact.filter_map(member).collect()
    }

    /// Records a gateway's probes. If the gateway is unfit, returns the servers that it misses.
    pub fn record_links(&mut self, state: &ClusterState, report: GatewayLinks, now: Now) -> Vec<ServerId> {
        let members = self.members(state, now);
        self.links.record(report, &members, now.monotonic)
    }

    /// Whether some tablet server has trouble with the object store.
    #[must_use]
    pub fn suspects_store(&self) -> bool {
        self.links.suspects_store
    }

    /// Gives an incarnation no further lease. It is declared dead once its last one has expired.
    pub fn revoke_lease(&mut self, server: ServerId, incarnation: Incarnation, now: Now) {
        self.revoked.entry((server, incarnation)).or_insert(now.monotonic);
    }

    /// Since when an incarnation has had no further lease.
    #[must_use]
    pub fn revoked_at(&self, server: ServerId, incarnation: Incarnation) -> Option<Duration> {
        self.revoked.get(&(server, incarnation)).copied()
    }

    /// Records a report, unless a newer one from the server has arrived. Returns the newest report whose tablets are known.
    pub fn record_report(&mut self, report: Report, at: Now) -> Option<u64> {
        let key = |r: &Report| (r.incarnation, r.sequence);
        let (server, incarnation) = (report.server, report.incarnation);
        match self.servers.get_mut(&server) {
            Some(seen) if key(&seen.report) > key(&report) => {}
            Some(seen) if seen.report.incarnation == incarnation => seen.follow(report, at),
            _ => drop(self.servers.insert(server, LatestReport::of(report, at))),
        }
        self.report_of(server, incarnation)?.tablets.version()
    }

    /// Notes that a claim's runner lives.
    pub fn keep_claim(&mut self, id: ClaimId, now: Now) {
        self.claims.insert(id, now.monotonic);
    }

    /// Notes that a bulk ingest is open.
    pub fn keep_ingest(&mut self, name: &str, table: TableId, now: Now) {
        self.ingests.insert(name.to_owned(), Ingest { table, kept: now.monotonic });
    }

    /// Notes that a bulk ingest has ended.
    pub fn end_ingest(&mut self, name: &str) {
        self.ingests.remove(name);
    }

    /// What is looked up in the state of the newest look.
    #[must_use]
    pub fn index(&self) -> &Index {
        &self.index
    }

    /// All newest reports.
    pub(super) fn reports(&self) -> impl Iterator<Item = &LatestReport> {
        self.servers.values()
    }

    /// The newest report of any incarnation of a server.
    pub(super) fn latest_report(&self, server: ServerId) -> Option<&LatestReport> {
        self.servers.get(&server)
    }

    /// The newest report of this incarnation of a server.
    #[must_use]
    pub fn report_of(&self, server: ServerId, incarnation: Incarnation) -> Option<&LatestReport> {
        self.servers.get(&server).filter(|seen| seen.report.incarnation == incarnation)
    }

    /// Whether this incarnation has reported that it is shutting down.
    #[must_use]
    pub fn is_leaving(&self, server: ServerId, incarnation: Incarnation) -> bool {
        self.report_of(server, incarnation).is_some_and(|seen| seen.report.leaving)
    }

    /// What the owner says about a tablet at its present epoch.
    #[must_use]
    pub fn report_on(&self, id: TabletId, tablet: &Tablet) -> Option<&TabletReport> {
        let (server, incarnation) = tablet.owner?;
        self.report_of(server, incarnation)?.tablet(id).filter(|t| t.epoch == tablet.epoch)
    }

    /// The load of a tablet as its owner reports it; zero if there is no report.
    pub(super) fn load_of(&self, id: TabletId, tablet: &Tablet) -> TabletLoad {
        self.report_on(id, tablet).map(|t| TabletLoad { bytes: t.bytes, rows: t.load.rows() }).unwrap_or_default()
    }

    /// The bytes of a tablet as anybody has last reported them; 0: unknown.
    pub(super) fn bytes_of(&self, id: TabletId) -> u64 {
        self.servers.values().filter_map(|seen| seen.tablet(id)).map(|t| t.bytes).max().unwrap_or(0)
    }

    /// The size of all tables, as the live servers report it.
    #[must_use]
    pub fn storage_total(&self, state: &ClusterState) -> StorageTotal {
        let live =
            state.servers.iter().filter(|(_, server)| server.live).filter_map(|(id, server)| self.report_of(*id, server.incarnation));
        let (mut open, mut bytes) = (0, 0_u64);
        for seen in live {
            open += seen.sums.open;
            bytes = bytes.saturating_add(seen.sums.open_bytes);
        }
        StorageTotal { bytes, complete: open >= state.tablets.len() }
    }

    /// The stage workers that accept calls, without those of servers that are dead, draining or shutting down.
    #[must_use]
    pub fn stage_workers(&self, state: &ClusterState) -> Vec<StageWorker> {
        let staying = state.servers.iter().filter(|(_, server)| server.live && !server.draining);
        let reports = staying.filter_map(|(id, server)| self.report_of(*id, server.incarnation)).map(|seen| &seen.report);
        reports.filter(|report| !report.leaving).filter_map(|report| report.stage_worker.as_ref()?.listed(report.server)).collect()
    }

    /// Whether this node has led long enough to have a report from every live server.
    pub(super) fn is_warmed_up(&self, now: Now) -> bool {
        now.monotonic.saturating_sub(self.since) > LEASE + LEASE_MARGIN
    }

    /// The time since an incarnation's last report. Time before this leader could receive reports does not count.
    pub(super) fn silence(&self, server: ServerId, incarnation: Incarnation, now: Now) -> Duration {
        let last_report = self.report_of(server, incarnation).map_or(Duration::ZERO, |seen| seen.at.monotonic);
        now.monotonic.saturating_sub(last_report.max(self.since))
    }

    /// The time since a claim was last renewed, or since this leader could first receive a renewal.
    pub(super) fn time_since_keep_alive(&self, id: ClaimId, now: Now) -> Duration {
        let kept = self.claims.get(&id).copied().unwrap_or(now.monotonic);
        now.monotonic.saturating_sub(kept.max(self.since))
    }

    /// Tables with an ingest that was kept within `ttl`, counted from when it could be.
    pub fn ingesting(&self, ttl: Duration, now: Now) -> BTreeSet<TableId> {
        let alive = |kept: Duration| now.monotonic.saturating_sub(kept.max(self.since)) <= ttl;
        let kept = self.ingests.values().filter(|i| alive(i.kept)).map(|i| i.table);
        let inherited = self.inherited.iter().copied().filter(|_| alive(Duration::ZERO));
        kept.chain(inherited).collect()
    }
}
