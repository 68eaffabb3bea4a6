//! Partial failures: which server gives up its tablets, and when none does.

use super::*;
use crate::policy::links::{Links, Member, Members};
use crate::policy::suspects;
use crate::timing::SUSPECT_AFTER;
use protocol::links::{Contact, GatewayLinks, StoreReach};

const LOST: StoreReach = StoreReach { failures: 9, successes: 0 };
const PROVEN: StoreReach = StoreReach { failures: 0, successes: 9 };

struct Network {
    links: Links,
    members: Members,
    now: Duration,
    /// The result of a failed probe.
    failure: Contact,
}

impl Network {
    fn of(stores: &[StoreReach]) -> Self {
        let member = |store: &StoreReach| Member {
            incarnation: Incarnation(1),
            store: *store,
            is_movable: true,
            takes_tablets: true,
            has_tablets: true,
        };
        let members = (1..).map(ServerId).zip(stores.iter().map(member)).collect();
        Self { links: Links::default(), members, now: HOUR, failure: Contact::Unreachable }
    }

    /// For some seconds, each gateway misses its list of servers. Returns the evacuated servers and the unfit gateways.
    fn run(&mut self, seconds: u32, missed: &[&[u64]]) -> (Vec<u64>, Vec<u64>) {
        let mut unfit = Vec::new();
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            unfit.clear();
            for (id, missed) in (1..).zip(missed) {
                let probe = |server: &ServerId| (*server, if missed.contains(&server.0) { self.failure } else { Contact::Answered });
                let report = GatewayLinks { id, servers: self.members.keys().map(probe).collect(), ..GatewayLinks::default() };
                unfit.extend(self.links.record(report, &self.members, self.now).first().map(|_| id));
                self.links.update(&self.members, true, self.now);
            }
        }
        (self.members.keys().filter(|id| self.links.is_evacuated(**id)).map(|id| id.0).collect(), unfit)
    }
}

#[test]
fn the_process_that_lacks_what_its_peers_have_gives_up_its_role() {
    let outcome = |missed: &[&[u64]]| Network::of(&[PROVEN; 3]).run(10, missed);
    assert_eq!(outcome(&[&[1], &[1]]), (vec![1], vec![]));
    assert_eq!(outcome(&[&[1], &[]]), (vec![1], vec![]));
    assert_eq!(outcome(&[&[1, 2], &[]]), (vec![], vec![1]));
    assert_eq!(outcome(&[&[1, 2, 3], &[1, 2, 3]]), (vec![], vec![]));
}

#[test]
fn slow_servers_and_short_cuts_move_nothing() {
    assert_eq!(Network { failure: Contact::Slow, ..Network::of(&[PROVEN; 3]) }.run(100, &[&[1]]), (vec![], vec![]));
    let mut network = Network::of(&[PROVEN; 3]);
    for _ in 0..10 {
        assert_eq!(network.run(3, &[&[1]]), (vec![], vec![]));
        network.run(1, &[&[]]);
    }
}

#[test]
fn evacuations_are_rate_limited_and_a_flapping_server_is_avoided_for_longer_each_time() {
    let mut network = Network::of(&[PROVEN; 6]);
    assert_eq!(network.run(60, &[&[1, 2, 3]]).0, [1, 2]);
    assert_eq!(network.run(10, &[&[1, 2, 3]]).0, [1, 2, 3]);
    for hold in [60, 120, 240] {
        network.run(hold - 1, &[&[]]);
        assert!(network.links.is_held(ServerId(1)));
        network.run(2, &[&[]]);
        assert!(!network.links.is_held(ServerId(1)));
        assert_eq!(network.run(5, &[&[1]]).0, [1]);
    }
}

#[test]
fn a_server_without_the_store_is_evicted_only_if_a_peer_and_the_leader_can_write() {
    for (peer, can_fence, evicted) in [(PROVEN, true, 1), (PROVEN, false, 0), (LOST, true, 0), (StoreReach::default(), true, 0)] {
        let mut network = Network::of(&[LOST, peer]);
        network.links.update(&network.members, can_fence, HOUR);
        assert_eq!(network.links.evicted().count(), evicted, "{peer:?}, {can_fence}");
    }
}

#[test]
fn a_revoked_lease_expires_before_its_server_is_declared_dead() {
    let (mut leader, server) = serving();
    leader.soft_state.revoke_lease(server, Incarnation(1), leader.now());
    leader.pass_with(&[server], LEASE + LEASE_MARGIN);
    assert!(leader.state.servers[&server].live);
    leader.pass_with(&[server], LEASE_MARGIN);
    assert!(!leader.state.servers[&server].live);
}

#[test]
fn a_leader_that_loses_all_servers_declares_none_dead_until_one_is_back() {
    let (mut leader, server) = serving();
    let other = leader.server();
    leader.pass_with(&[server, other], 2 * RECONNECT_GRACE);
    leader.pass_with(&[other], Duration::from_millis(500));
    leader.pass_with(&[], Duration::from_secs(60));
    leader.pass_with(&[other], RECONNECT_GRACE);
    assert!(leader.state.servers.values().all(|server| server.live));
    leader.pass_with(&[other], LEASE_MARGIN);
    assert!(!leader.state.servers[&server].live);
}

#[test]
fn only_a_closed_port_fences_a_wal_early_and_no_tablet_moves_during_the_lease() {
    for (contact, fenced) in [(Contact::Refused, 1), (Contact::Unreachable, 0), (Contact::Slow, 0), (Contact::Answered, 0)] {
        let mut leader = Leader { log: LogKind::Object, ..Leader::new() };
        let (server, other) = (leader.server(), leader.server());
        leader.pass_with(&[server], 2 * RECONNECT_GRACE);
        leader.pass_with(&[other], SUSPECT_AFTER);
        let (report, now) = (GatewayLinks { servers: vec![(server, contact)], ..GatewayLinks::default() }, leader.now());
        leader.soft_state.record_links(&leader.state, report, now);
        assert!(suspects::exited(&leader.state, &leader.soft_state, now).is_empty());
        leader.pass_with(&[other], LEASE - SUSPECT_AFTER);
        assert_eq!(suspects::exited(&leader.state, &leader.soft_state, leader.now()).len(), fenced, "{contact:?}");
        assert_eq!(suspects::to_prefetch(&leader.state, &leader.soft_state, leader.now()), [(server, Incarnation(1))]);
        assert!(leader.state.tablets.values().all(|tablet| tablet.owner == Some((server, Incarnation(1)))));
    }
}
