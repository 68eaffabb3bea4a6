//! The SSTable format and the length of the WAL during a rolling upgrade.

use super::{Leader, changed};
use crate::policy::sstable_version::RETURN_PERIOD;
use crate::policy::{SSTABLE_V5, is_sstable_v5_due, sstable_version, wal_replicas};
use crate::state::ClusterState;
use common::ids::ServerId;
use protocol::catalog::RecordWrite;
use protocol::environment::undo;
use protocol::rpc::master::{Command, Report};
use storage::format::SstableVersion;

fn report(leader: &mut Leader, server: (ServerId, u64), reads: u16) {
    let report = Report { sstable_version: reads, ..changed(leader, server, leader.at.as_millis() as u64, None, Vec::new()) };
    let now = leader.now();
    leader.soft_state.record_report(report, now);
}

fn turn_on(leader: &mut Leader, feature: &str) {
    leader.command(Command::write_records(vec![RecordWrite::put(feature, &true).unwrap()]));
}

fn is_due(leader: &Leader) -> bool {
    is_sstable_v5_due(&leader.state, &leader.soft_state, leader.now())
}

#[test]
fn an_upgraded_cluster_keeps_version_4_while_it_can_roll_back() {
    let mut leader = Leader::new();
    assert!(is_sstable_v5_due(&ClusterState::default(), &leader.soft_state, leader.now()), "a new cluster");
    let server = leader.server();
    report(&mut leader, (server, 1), 5);
    leader.settle();
    assert!(!is_due(&leader));
    turn_on(&mut leader, undo::ENABLED);
    assert!(is_due(&leader));
    assert_eq!(sstable_version(&leader.state), SstableVersion::V4);
    turn_on(&mut leader, SSTABLE_V5);
    assert!(!is_due(&leader));
    assert_eq!(sstable_version(&leader.state), SstableVersion::V5);
}

#[test]
fn the_new_format_waits_for_the_last_server() {
    let mut leader = Leader::new();
    turn_on(&mut leader, undo::ENABLED);
    let (first, second) = (leader.server(), leader.server());
    report(&mut leader, (first, 1), 5);
    assert!(!is_due(&leader), "the second one has not reported");
    report(&mut leader, (second, 1), 0);
    leader.settle();
    assert!(!is_due(&leader));
    report(&mut leader, (second, 2), 5);
    assert!(is_due(&leader));
}

#[test]
fn a_dead_server_of_an_old_release_counts_while_it_may_return() {
    let mut leader = Leader::new();
    turn_on(&mut leader, undo::ENABLED);
    let (new, old) = (leader.server(), leader.server());
    report(&mut leader, (new, 1), 5);
    report(&mut leader, (old, 1), 0);
    leader.settle();
    for expected in [false, true] {
        leader.pass_with(&[new], RETURN_PERIOD * 2 / 3);
        assert!(!leader.state.servers[&old].live);
        assert_eq!(is_due(&leader), expected);
    }
}

#[test]
fn the_wal_is_short_while_an_old_server_could_take_over() {
    let mut leader = Leader::new();
    let (new, other) = (leader.server(), leader.server());
    report(&mut leader, (new, 1), 5);
    for (incarnation, is_upgraded) in [(1, false), (2, true), (3, false)] {
        let report = Report { holds_ages: is_upgraded, ..changed(&leader, (other, incarnation), 1, None, Vec::new()) };
        let now = leader.now();
        leader.soft_state.record_report(report, now);
        leader.settle();
        assert_eq!(wal_replicas::orders(&leader.state, &leader.soft_state, &wal_replicas::Seals::new(), new).may_grow, is_upgraded);
    }
}
