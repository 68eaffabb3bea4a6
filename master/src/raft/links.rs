//! Links between masters: each master probes all others, and learns what they reach. From that it judges whether it can lead.

use crate::policy::LACKS_STORE;
use common::time::{Micros, SharedClock};
use parking_lot::Mutex;
use protocol::links::{Contact, Fault, FaultKind, StoreProbe, StoreReach};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type NodeId = u64;

/// Consecutive probes after which a result counts.
const PROBES_UNTIL_CERTAIN: u32 = 3;

/// A master's answer to a probe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkReport {
    pub(crate) wall: Option<Micros>,
    store: StoreReach,
    zone: Option<String>,
    /// The masters that answer it.
    reached: BTreeSet<NodeId>,
    /// The masters that it cannot connect to.
    missed: BTreeSet<NodeId>,
    /// Whether it lacks nothing that a leader needs.
    can_lead: bool,
}

/// The Raft membership, as one node sees it.
#[derive(Debug)]
pub(crate) struct Group {
    pub(super) own: NodeId,
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The voters. During a change there are two sets.
    pub(super) voters: Vec<BTreeSet<NodeId>>,
}

impl Group {
    /// A master as messages name it.
    pub(crate) fn name(&self, id: NodeId) -> String {
        format!("master {id} at {}", self.addresses.get(&id).map_or("an unknown address", String::as_str))
    }

    /// The names of the `wanted` members.
    pub(crate) fn names(&self, wanted: impl Fn(NodeId) -> bool) -> String {
        self.addresses.keys().filter(|id| wanted(**id)).map(|id| self.name(*id)).collect::<Vec<_>>().join(", ")
    }

    /// Whether this node and the peers that `count` are a quorum.
    pub(crate) fn is_quorum(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.voters.iter().all(|voters| voters.iter().filter(|id| **id == self.own || counts(**id)).count() * 2 > voters.len())
    }
}

/// Consecutive results of the probes of one peer.
#[derive(Debug, Default)]
struct Peer {
    unanswered: u32,
    broken: u32,
    /// Answers that say that the peer cannot connect to this node.
    complaints: u32,
    report: Option<LinkReport>,
}

/// Why a master should not lead, and the voters that could.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unfit {
    pub(crate) problem: &'static str,
    pub(crate) successors: Vec<NodeId>,
}

#[derive(Debug, Default)]
struct View {
    peers: BTreeMap<NodeId, Peer>,
    can_lead: bool,
    unfit: Option<Unfit>,
}

/// The links of one master.
#[derive(Debug)]
pub(crate) struct PeerLinks {
    /// The machine's own clock, uncorrected.
    clock: SharedClock,
    zone: Option<String>,
    pub(crate) store: StoreProbe,
    /// Never held across an await.
    view: Mutex<View>,
}

impl PeerLinks {
    pub(crate) fn new(clock: SharedClock, zone: Option<String>) -> Self {
        Self { clock, zone: zone.filter(|zone| !zone.is_empty()), store: StoreProbe::default(), view: Mutex::default() }
    }

    /// This master's answer to a probe.
    pub(crate) fn report(&self) -> LinkReport {
        let view = self.view.lock();
        let ids = |wanted: fn(&Peer) -> bool| view.peers.iter().filter(|(_, peer)| wanted(peer)).map(|(id, _)| *id).collect();
        let (reached, missed) = (ids(|peer| peer.unanswered == 0), ids(|peer| peer.broken >= PROBES_UNTIL_CERTAIN));
        LinkReport {
            wall: Some(self.clock.now()),
            store: self.store.reach(),
            zone: self.zone.clone(),
            reached,
            missed,
            can_lead: view.can_lead,
        }
    }

    /// Records one round of probes.
    pub(crate) fn record(&self, group: &Group, results: Vec<(NodeId, Contact, Option<LinkReport>)>) {
        let streak = |count: u32, continues: bool| if continues { count.saturating_add(1) } else { 0 };
        let mut view = self.view.lock();
        let mut before = std::mem::take(&mut view.peers);
        for (id, contact, report) in results {
            let was = before.remove(&id).unwrap_or_default();
            let (unanswered, broken) = (streak(was.unanswered, report.is_none()), streak(was.broken, contact.is_broken()));
            let complaints = streak(was.complaints, report.as_ref().is_some_and(|report| report.missed.contains(&group.own)));
            view.peers.insert(id, Peer { unanswered, broken, complaints, report });
        }
        view.judge(group, self.store.reach());
    }

    /// Whether a peer has missed its last probe.
    pub(super) fn is_suspect(&self, id: NodeId) -> bool {
        self.view.lock().peers.get(&id).is_some_and(|peer| peer.unanswered > 0)
    }

    /// Whether a peer has missed several probes in a row.
    pub(crate) fn is_lost(&self, id: NodeId) -> bool {
        self.view.lock().peers.get(&id).is_some_and(|peer| peer.unanswered >= PROBES_UNTIL_CERTAIN)
    }

    /// Whether another master has trouble with the object store.
    pub(crate) fn suspects_store(&self) -> bool {
        self.view.lock().reports().any(|(_, report)| report.store.is_suspect())
    }

    /// Set while this master lacks something that another voter has.
    pub(crate) fn unfit(&self) -> Option<Unfit> {
        self.view.lock().unfit.clone()
    }

    /// The broken links of all masters. A master that nobody reaches has probably stopped, which is no fault of a link.
    pub(crate) fn faults(&self, group: &Group) -> Vec<Fault> {
        let own = self.report();
        let view = self.view.lock();
        let reports: Vec<_> = view.reports().chain([(group.own, &own)]).collect();
        let runs = |id: NodeId| id == group.own || reports.iter().any(|(_, report)| report.reached.contains(&id));
        let mut faults = Vec::from_iter(shared_zone(group, &reports));
        for (id, report) in &reports {
            faults.extend(report.store.is_lost().then(|| FaultKind::StoreUnreachable.of(group.name(*id), LACKS_STORE)));
            let missed = group.names(|other| report.missed.contains(&other) && runs(other));
            if !missed.is_empty() {
                faults.push(FaultKind::BrokenLink.of(group.name(*id), format!("cannot reach {missed}")));
            }
        }
        faults
    }
}

/// The warning about a zone with several masters, without which the others have no quorum.
fn shared_zone(group: &Group, reports: &[(NodeId, &LinkReport)]) -> Option<Fault> {
    let voters = group.voters.last()?;
    let zones = || reports.iter().filter(|(id, _)| voters.contains(id)).filter_map(|(_, report)| report.zone.as_deref());
    let (count, zone) = zones().map(|zone| (zones().filter(|other| *other == zone).count(), zone)).max()?;
    let problem = format!("depends on zone '{zone}', which has {count} of the {} masters", voters.len());
    (count > 1 && count * 2 >= voters.len()).then(|| FaultKind::SharedZone.of("master quorum", problem))
}

impl View {
    fn reports(&self) -> impl Iterator<Item = (NodeId, &LinkReport)> {
        self.peers.iter().filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)))
    }

    fn judge(&mut self, group: &Group, store: StoreReach) {
        let is_linked = |peer: &Peer| peer.unanswered < PROBES_UNTIL_CERTAIN && peer.complaints < PROBES_UNTIL_CERTAIN;
        let has_quorum = group.is_quorum(|id| self.peers.get(&id).is_some_and(is_linked));
        let is_blocked = !has_quorum && self.peers.values().any(|peer| peer.complaints >= PROBES_UNTIL_CERTAIN);
        let problem = is_blocked.then_some("cannot be reached by a majority of the masters").or(store.is_lost().then_some(LACKS_STORE));
        let able = self.reports().filter(|(_, report)| report.can_lead && (is_blocked || report.store.is_proven()));
        let successors: Vec<_> = able.map(|(id, _)| id).collect();
        self.can_lead = has_quorum && problem.is_none() && group.voters.iter().all(|voters| voters.contains(&group.own));
        self.unfit = problem.filter(|_| !successors.is_empty()).map(|problem| Unfit { problem, successors });
    }
}
