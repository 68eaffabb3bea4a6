//! Link policy: takes the probe results of gateways and tablet servers, and finds the processes that lack what their peers have.
//!
//! - A server that gateways cannot reach is drained. A server without the object store cannot flush, so its lease is revoked.
//! - A gateway that misses most servers is itself at fault, and its reports count against no server.
//! - Without a better peer, nothing moves.

use common::ids::{Incarnation, ServerId};
use protocol::links::{Contact, GatewayLinks, StoreReach};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Consecutive failed probes after which a link is broken. A gateway probes once a second.
const FAILURES_UNTIL_BROKEN: u32 = 4;
/// A gateway's report counts for this long.
const REPORT_TTL: Duration = Duration::from_secs(5);
/// Within this time, at most a third of the servers, or [`MIN_EVACUATIONS`], begin to give up their tablets.
const RATE_WINDOW: Duration = Duration::from_secs(60);
const MIN_EVACUATIONS: usize = 2;
/// After its link is back, a server is the last choice for tablets for this long. Each further evacuation doubles the time.
const BASE_HOLD: Duration = Duration::from_secs(60);
const MAX_HOLD: Duration = Duration::from_secs(16 * 60);
/// An evacuation is forgotten this long after its fault was last seen.
const EVACUATION_TTL: Duration = Duration::from_secs(3600);

/// A live tablet server that is in contact with the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub(super) incarnation: Incarnation,
    pub(super) store: StoreReach,
    /// Whether its WAL is in the object store, so that others can take its tablets.
    pub(super) is_movable: bool,
    pub(super) takes_tablets: bool,
    pub(super) has_tablets: bool,
}

pub(super) type Members = BTreeMap<ServerId, Member>;

/// What a server lacks. Greater is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lack {
    pub(super) store: bool,
    /// The number of gateways that cannot reach it.
    pub(super) gateways: usize,
}

/// The latest evacuation of a server.
#[derive(Clone, Copy, Debug)]
struct Evacuation {
    is_active: bool,
    /// The incarnation whose lease is revoked, because it lacks the store.
    evicted: Option<Incarnation>,
    last_active: Duration,
    hold: Duration,
}

#[derive(Debug, Default)]
struct Gateway {
    name: String,
    at: Duration,
    contacts: BTreeMap<ServerId, Contact>,
    /// Consecutive failed probes of servers that were in contact with the leader meanwhile.
    failures: BTreeMap<(ServerId, Incarnation), u32>,
    is_unfit: bool,
}

impl Gateway {
    fn missed(&self) -> impl Iterator<Item = ServerId> {
        self.failures.iter().filter(|(_, count)| **count >= FAILURES_UNTIL_BROKEN).map(|((server, _), _)| *server)
    }

    fn misses_most(&self) -> bool {
        self.failures.len() * 2 > self.contacts.len()
    }
}

/// The leader's view of all links.
#[derive(Debug, Default)]
pub(super) struct Links {
    gateways: BTreeMap<u64, Gateway>,
    lacks: BTreeMap<ServerId, Lack>,
    evacuations: BTreeMap<ServerId, Evacuation>,
    /// When the evacuations of the last [`RATE_WINDOW`] began.
    begun: VecDeque<Duration>,
    /// Whether some server has trouble with the object store.
    pub(super) suspects_store: bool,
    now: Duration,
}

impl Links {
    /// Records a gateway's report. If the gateway is unfit, returns the servers that it misses.
    pub(super) fn record(&mut self, report: GatewayLinks, members: &Members, now: Duration) -> Vec<ServerId> {
        let gateway = self.gateways.entry(report.id).or_default();
        let broken = report.servers.iter().filter(|(_, contact)| contact.is_broken());
        let broken = broken.filter_map(|(id, _)| Some((*id, members.get(id)?.incarnation)));
        gateway.failures = broken.map(|key| (key, gateway.failures.get(&key).map_or(1, |count| count.saturating_add(1)))).collect();
        (gateway.name, gateway.at, gateway.contacts) = (report.name, now, report.servers.into_iter().collect());
        gateway.missed().filter(|_| gateway.is_unfit).collect()
    }

    /// Judges all processes. `can_fence`: the leader itself can write to the object store.
    pub(super) fn update(&mut self, members: &Members, can_fence: bool, now: Duration) {
        self.now = now;
        self.gateways.retain(|_, gateway| now.saturating_sub(gateway.at) <= REPORT_TTL);
        self.evacuations.retain(|_, evacuation| now.saturating_sub(evacuation.last_active) <= EVACUATION_TTL);
        self.begun.retain(|at| now.saturating_sub(*at) < RATE_WINDOW);
        self.suspects_store = members.values().any(|member| member.store.is_suspect());
        self.lacks = members.iter().map(|(id, member)| (*id, Lack { store: member.store.is_lost(), gateways: 0 })).collect();
        let all_miss_most = self.gateways.values().all(Gateway::misses_most);
        for server in self.gateways.values().filter(|gateway| all_miss_most || !gateway.misses_most()).flat_map(Gateway::missed) {
            self.lacks.entry(server).and_modify(|lack| lack.gateways += 1);
        }
        for (id, member) in members {
            if member.is_movable && self.has_better_peer(*id, members, can_fence) {
                self.evacuate(*id, member, members.len());
            } else if let Some(evacuation) = self.evacuations.get_mut(id) {
                evacuation.is_active = false;
            }
        }
        self.judge_gateways(members);
    }

    fn has_better_peer(&self, server: ServerId, members: &Members, can_fence: bool) -> bool {
        let (lack, mut peers) = (self.lack(server), members.iter().filter(|(id, peer)| **id != server && peer.takes_tablets));
        if lack.store {
            return can_fence && peers.any(|(_, peer)| peer.store.is_proven());
        }
        // A peer whose probes have only begun to fail is no better.
        let failing = |id: &ServerId| self.gateways.values().filter(|g| g.contacts.get(id).is_none_or(|c| c.is_broken())).count();
        lack.gateways > 0 && peers.any(|(id, _)| self.lack(*id) < lack && failing(id) < failing(&server))
    }

    fn evacuate(&mut self, server: ServerId, member: &Member, servers: usize) {
        let hold = match self.evacuations.get(&server) {
            Some(last) if last.is_active || !member.has_tablets => last.hold,
            _ if self.begun.len() >= MIN_EVACUATIONS.max(servers / 3) => return,
            last => {
                self.begun.push_back(self.now);
                last.map_or(BASE_HOLD, |last| (last.hold * 2).min(MAX_HOLD))
            }
        };
        let evicted = (member.store.is_lost() && member.has_tablets).then_some(member.incarnation);
        self.evacuations.insert(server, Evacuation { is_active: true, evicted, last_active: self.now, hold });
    }

    /// A gateway is unfit if it misses tablets that stay where they are, while another gateway does not.
    fn judge_gateways(&mut self, members: &Members) {
        let is_leaving = |id: ServerId| self.evacuations.get(&id).is_some_and(|evacuation| evacuation.is_active);
        let is_needed = |id: ServerId| members.get(&id).is_some_and(|member| member.has_tablets) && !is_leaving(id);
        let has_whole = self.gateways.values().any(|gateway| !gateway.failures.keys().any(|(id, _)| is_needed(*id)));
        for gateway in self.gateways.values_mut() {
            let misses_tablets = gateway.missed().any(is_needed);
            gateway.is_unfit = has_whole && misses_tablets;
        }
    }

    pub(super) fn lack(&self, server: ServerId) -> Lack {
        self.lacks.get(&server).copied().unwrap_or_default()
    }

    /// Whether the server has to give up its tablets.
    pub(super) fn is_evacuated(&self, server: ServerId) -> bool {
        self.evacuations.get(&server).is_some_and(|evacuation| evacuation.is_active)
    }

    /// Whether the server's link came back too recently to be trusted.
    pub(super) fn is_held(&self, server: ServerId) -> bool {
        self.evacuations.get(&server).is_some_and(|evacuation| self.now < evacuation.last_active + evacuation.hold)
    }

    /// The incarnations that lose their leases, or have lost them, for lack of the object store.
    pub(super) fn evicted(&self) -> impl Iterator<Item = (ServerId, Incarnation)> {
        self.evacuations.iter().filter_map(|(id, evacuation)| Some((*id, evacuation.evicted?)))
    }

    /// Whether some gateway has probed the server, and all have had this result.
    pub(super) fn all_find(&self, server: ServerId, contact: Contact) -> bool {
        let mut found = self.gateways.values().filter_map(|gateway| gateway.contacts.get(&server)).peekable();
        found.peek().is_some() && found.all(|found| *found == contact)
    }

    /// Whether the server's host refuses all gateways, and one of them has reported that after `since`.
    pub(super) fn is_refused_since(&self, server: ServerId, since: Duration) -> bool {
        self.all_find(server, Contact::Refused) && self.gateways.values().any(|g| g.at > since && g.contacts.contains_key(&server))
    }

    /// The names of the gateways that cannot reach the server, in order.
    pub(super) fn missed_by(&self, server: ServerId) -> Vec<&str> {
        let missing = self.gateways.values().filter(|gateway| gateway.missed().any(|id| id == server));
        let mut names: Vec<_> = missing.map(|gateway| gateway.name.as_str()).collect();
        names.sort_unstable();
        names
    }
}
