//! Tablet servers that shut down, and dead ones that are forgotten.

use super::*;
use crate::policy::liveness::MAX_UNNEEDED_SERVERS;
use crate::policy::{can_hand_over, handover_pending};
use protocol::catalog::{StageWorkerReport, StageWorkerStatus};

fn report_leaving(leader: &mut Leader, server: ServerId, tablets: Vec<TabletReport>) {
    leader.at += Duration::from_millis(1);
    let sequence = leader.at.as_millis() as u64;
    let report = Report { leaving: true, ..changed(leader, (server, 1), sequence, None, tablets) };
    leader.soft_state.record_report(report, leader.now());
}

fn second_server(leader: &mut Leader) -> ServerId {
    let second = leader.server();
    leader.report(second, 1, Vec::new());
    leader.settle();
    second
}

#[test]
fn a_server_with_a_wal_on_disk_keeps_its_tablets_when_it_stops() {
    let (mut leader, first) = serving();
    second_server(&mut leader);
    assert!(!can_hand_over(&leader.state, &leader.soft_state, first));
    let open = leader.tablets(&TabletState::Open, 0);
    report_leaving(&mut leader, first, open);
    assert_eq!(leader.decide(), []);
}

#[test]
fn a_drained_server_with_a_wal_on_disk_hands_over() {
    let (mut leader, first) = serving();
    let second = second_server(&mut leader);
    leader.command(Command::Drain { server: first, drain: true });
    assert!(can_hand_over(&leader.state, &leader.soft_state, first));
    let open = leader.tablets(&TabletState::Open, 0);
    report_leaving(&mut leader, first, open);
    leader.settle();
    assert!(handover_pending(&leader.state, &leader.soft_state, first, Incarnation(1)));
    let closed = leader.tablets(&TabletState::Closed, 0);
    report_leaving(&mut leader, first, closed);
    leader.settle();
    assert_eq!(leader.owner(), Some(second));
    assert!(!handover_pending(&leader.state, &leader.soft_state, first, Incarnation(1)));
}

#[test]
fn a_draining_server_reopens_the_tablets_whose_wal_is_on_its_volume() {
    let (mut leader, first) = serving();
    leader.soft_state.revoke_lease(first, Incarnation(1), leader.now());
    leader.pass(LEASE + LEASE_MARGIN + Duration::from_secs(1));
    leader.settle();
    second_server(&mut leader);
    leader.command(Command::Drain { server: first, drain: true });
    leader.settle();
    assert!(leader.state.tablets.values().all(|t| t.waits_for_server() == Some(first)));

    leader.report(first, 2, Vec::new());
    leader.settle();
    assert_eq!(leader.owner(), Some(first));
    assert!(leader.state.tablets.values().all(|t| t.waits_for_server().is_none()));

    leader.command(Command::CreateTable { spec: TableSpec::named("raw.a") });
    leader.settle();
    assert_eq!(leader.owners().iter().filter(|owner| **owner != Some(first)).count(), 1, "a new tablet goes elsewhere");
}

#[test]
fn the_target_of_a_move_waits_for_it_and_departing_servers_do_not_wait_for_each_other() {
    let (mut leader, first) = serving();
    let second = second_server(&mut leader);
    leader.command(Command::Drain { server: first, drain: true });
    let open = leader.tablets(&TabletState::Open, 0);
    report_leaving(&mut leader, first, open);
    leader.settle();
    report_leaving(&mut leader, second, Vec::new());
    leader.settle();
    assert!(handover_pending(&leader.state, &leader.soft_state, second, Incarnation(1)));
    assert!(!can_hand_over(&leader.state, &leader.soft_state, first));
}

#[test]
fn a_departing_server_is_not_released_before_the_leader_loop_has_seen_it() {
    let (mut leader, _) = serving();
    let second = second_server(&mut leader);
    report_leaving(&mut leader, second, Vec::new());
    assert!(handover_pending(&leader.state, &leader.soft_state, second, Incarnation(1)));
    leader.settle();
    assert!(!handover_pending(&leader.state, &leader.soft_state, second, Incarnation(1)));
}

#[test]
fn old_dead_servers_are_forgotten_unless_their_wal_is_needed() {
    let (mut leader, owner) = serving();
    let idle: Vec<_> = (0..=MAX_UNNEEDED_SERVERS).map(|_| leader.server()).collect();
    leader.soft_state.revoke_lease(owner, Incarnation(1), leader.now());
    leader.pass(LEASE + LEASE_MARGIN + Duration::from_secs(1));
    leader.settle();
    assert!(!leader.state.servers[&owner].live);
    leader.at += Duration::from_secs(1);
    leader.settle();
    assert_eq!(leader.state.servers.len(), MAX_UNNEEDED_SERVERS / 2 + 1);
    leader.apply(Operation::Change(Change::ForgetServers(vec![owner])));
    assert!(!leader.state.has_forgotten(owner) && leader.state.has_forgotten(idle[0]));
    assert!(leader.server() > idle[MAX_UNNEEDED_SERVERS]);

    leader.apply(Operation::Change(Change::RecallServer { server: idle[0], incarnation: Incarnation(3) }));
    leader.report(idle[0], 3, Vec::new());
    leader.settle();
    assert!(!leader.state.servers[&idle[0]].live, "the WAL of that incarnation may be fenced");
    leader.report(idle[0], 4, Vec::new());
    leader.settle();
    assert!(leader.state.servers[&idle[0]].live);
}

#[test]
fn a_stage_worker_is_listed_while_it_has_an_address_and_its_server_stays() {
    let mut leader = Leader::new();
    let server = second_server(&mut leader);
    let mut listed = |address: Option<&str>, leaving: bool| {
        leader.at += Duration::from_millis(1);
        let status = StageWorkerStatus { address: address.map(Into::into), ..StageWorkerStatus::default() };
        let stage_worker = Some(StageWorkerReport { status, token: "t".into() });
        let report = Report { leaving, stage_worker, ..changed(&leader, (server, 1), leader.at.as_millis() as u64, None, Vec::new()) };
        let now = leader.now();
        leader.soft_state.record_report(report, now);
        leader.soft_state.stage_workers(&leader.state).into_iter().map(|worker| (worker.server, worker.address)).collect::<Vec<_>>()
    };
    assert!(listed(None, false).is_empty());
    assert_eq!(listed(Some("host:2"), false), [(server, "host:2".to_owned())]);
    assert!(listed(Some("host:2"), true).is_empty());
}
