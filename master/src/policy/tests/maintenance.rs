//! The leader's decisions on flushes and compactions.

use super::*;
use common::ids::ProcedureId;
use protocol::rpc::master::telemetry::TabletStorage;
use protocol::rpc::master::{Maintained, Maintenance, ProcedureView};

fn compact(leader: &mut Leader) -> ProcedureId {
    match leader.command(Command::Maintain { table: "system.runs".into(), tablet: None, work: Maintenance::Compact }) {
        Reply::Begun { procedure } => procedure,
        other => panic!("{other:?}"),
    }
}

/// Reports all tablets as a server of this release does, and returns the newest procedure afterwards.
fn answer(leader: &mut Leader, server: ServerId, maintained: Option<Maintained>) -> ProcedureView {
    let upgraded = |t: TabletReport| TabletReport { storage: Some(TabletStorage::default()), maintained: maintained.clone(), ..t };
    let tablets = leader.tablets(&TabletState::Open, 0).into_iter().map(upgraded).collect();
    leader.report(server, 1, tablets);
    leader.settle();
    leader.state.maintenance_views().pop().unwrap()
}

#[test]
fn only_an_answer_to_its_own_request_ends_a_procedure_also_under_a_new_leader() {
    let (mut leader, server) = serving();
    let first = compact(&mut leader);
    assert_eq!(answer(&mut leader, server, None).step, "compacting");
    let now = leader.now();
    leader.soft_state.lead(2, &leader.state, now);
    leader.settle();
    let success = Some(Maintained { procedure: first, error: None });
    assert_eq!(answer(&mut leader, server, success.clone()).step, "done");
    let second = compact(&mut leader);
    assert_eq!(answer(&mut leader, server, success).step, "compacting");
    let failed = answer(&mut leader, server, Some(Maintained { procedure: second, error: Some("no space".into()) }));
    assert_eq!((failed.step.as_str(), failed.error.as_deref()), ("failed", Some("tablet 1: no space")));
}
