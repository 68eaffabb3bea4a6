//! The balancer over many minutes: it must reach an even placement, and then leave it alone.

use super::{Leader, begun};
use crate::entry::{Change, Operation};
use common::envelope::AsJson;
use common::ids::TabletId;
use common::schema::TableSpec;
use protocol::config::LogKind;
use protocol::rpc::master::{Command, Procedure};
use std::time::Duration;

/// The first server has all tablets.
fn cluster(servers: usize, tablets: usize) -> Leader {
    let mut leader = Leader { log: LogKind::Object, ..Leader::new() };
    let split_at = (leader.state.tablets.len() + 1..tablets).map(|n| vec![format!("{n:02}").into()]).collect();
    leader.command(Command::CreateTable { spec: TableSpec { split_at, ..TableSpec::named("raw.a") } });
    for _ in 0..servers {
        let server = leader.server();
        leader.report(server, 1, Vec::new());
        leader.settle();
    }
    leader
}

/// Runs and counts the moves of four minutes. `rows` gives the rate of a tablet at a second.
fn moves(leader: &mut Leader, rows: impl Fn(TabletId, u64) -> u64) -> usize {
    let (end, mut count) = (leader.at + Duration::from_secs(240), 0);
    while leader.at < end {
        let second = leader.at.as_secs();
        for (procedure, why) in begun(leader, &|report| report.load.writes = rows(report.tablet, second)) {
            let Procedure::Move { tablet, .. } = procedure else { panic!("{procedure:?}") };
            let epoch = leader.state.tablets[&tablet].epoch;
            leader.apply(Operation::Change(Change::Begin { procedure: AsJson(procedure), why }));
            leader.apply(Operation::Change(Change::TabletsClosed(vec![(tablet, epoch)])));
            count += 1;
        }
    }
    count
}

#[test]
fn an_odd_tablet_does_not_move_back_and_forth() {
    for tablets in [5, 7, 9] {
        let mut leader = cluster(2, tablets);
        assert_eq!(moves(&mut leader, |_, _| 0), leader.state.tablets.len() / 2);
    }
}

#[test]
fn bursts_of_a_steady_load_move_nothing() {
    let mut leader = cluster(3, 12);
    assert_eq!(moves(&mut leader, |_, _| 0), 8);
    for burst in [600, 20_000] {
        // As the runs of a DAG, which take turns.
        assert_eq!(moves(&mut leader, |tablet, second| if (second / 4) % 12 == tablet.0 % 12 { burst } else { 10 }), 0);
    }
}

#[test]
fn a_lasting_load_is_spread_once() {
    let mut leader = cluster(2, 12);
    moves(&mut leader, |_, _| 0);
    let owner = leader.state.tablets.values().next().unwrap().owner;
    let busy = Vec::from_iter(leader.state.tablets.iter().filter(|(_, t)| t.owner == owner).map(|(id, _)| *id).take(2));
    let rows = |tablet: TabletId, second: u64| if busy.contains(&tablet) { 8_000 + (second + tablet.0) % 7 * 300 } else { 0 };
    assert!(moves(&mut leader, rows) <= 2);
    assert_ne!(leader.state.tablets[&busy[0]].owner, leader.state.tablets[&busy[1]].owner);
    assert_eq!(moves(&mut leader, rows), 0);
}
