//! Flushes and compactions that operators request.

use super::*;
use crate::state::desired;
use common::ids::ProcedureId;
use protocol::rpc::master::Maintenance::{self, Compact, Flush};
use protocol::rpc::master::{Procedure, ProcedureView};

const SERVER: ServerId = ServerId(1);

/// One server with the open tablets 1, 2 and 3 of `raw.a`.
fn served() -> Cluster {
    let mut c = Cluster::default();
    let split_at = vec![vec!["g".into()], vec!["q".into()]];
    c.command(Command::CreateTable { spec: TableSpec { split_at, ..spec("raw.a") } }).unwrap();
    c.server();
    (1..=3).for_each(|tablet| c.assign(TabletId(tablet), SERVER, 1));
    open_all(&mut c);
    c
}

fn open_all(c: &mut Cluster) {
    let all = c.state.tablets.iter().map(|(id, t)| (*id, t.epoch)).collect();
    c.change(Change::TabletsOpened(all));
}

fn begun(reply: Result<Reply>) -> ProcedureId {
    match reply.unwrap() {
        Reply::Begun { procedure } => procedure,
        other => panic!("{other:?}"),
    }
}

fn maintain(c: &mut Cluster, table: &str, tablet: Option<u64>, work: Maintenance) -> Result<Reply> {
    c.command(Command::Maintain { table: table.into(), tablet: tablet.map(TabletId), work })
}

fn succeed(c: &mut Cluster, procedure: ProcedureId, tablets: &[u64]) {
    c.change(Change::TabletsMaintained { procedure, tablets: tablets.iter().copied().map(TabletId).collect() });
}

/// Runs a split or merge to its end.
fn reshape(c: &mut Cluster, procedure: Procedure) {
    let id = begun(c.command(Command::Begin { procedure }));
    let closed = c.state.procedures[&id].tablets().into_iter().map(|t| (t, c.state.tablets[&t].epoch)).collect();
    c.change(Change::TabletsClosed(closed));
    c.change(Change::Derived { procedure: id });
    open_all(c);
}

/// The tablets that `server` is asked to work on for this procedure.
fn asked(c: &Cluster, server: ServerId, procedure: ProcedureId) -> Vec<u64> {
    let all = desired(&c.state, server, Incarnation(1));
    all.iter().filter(|d| d.maintenance.is_some_and(|(id, _)| id == procedure)).map(|d| d.tablet.0).collect()
}

fn view(c: &Cluster, id: ProcedureId) -> ProcedureView {
    c.state.maintenance_views().into_iter().find(|view| view.id == id).unwrap()
}

#[test]
fn a_compaction_is_done_only_when_every_tablet_has_succeeded() {
    let mut c = served();
    let id = begun(maintain(&mut c, "raw.a", None, Compact));
    assert_eq!(asked(&c, SERVER, id), [1, 2, 3]);
    succeed(&mut c, id, &[2, 2, 99]);
    let running = view(&c, id);
    assert_eq!((running.what.as_str(), running.step.as_str()), ("compact table raw.a", "compacting"));
    assert_eq!(running.progress.as_deref(), Some("1 of 3 tablets"));
    assert_eq!(asked(&c, SERVER, id), [1, 3]);
    succeed(&mut c, id, &[3]);
    assert_eq!(asked(&c, SERVER, id), [1]);
    succeed(&mut c, id, &[1]);
    assert!(view(&c, id).step == "done" && c.state.maintenance.is_empty());
}

#[test]
fn the_work_follows_its_keys_through_splits_and_merges() {
    let mut c = served();
    let id = begun(maintain(&mut c, "raw.a", Some(2), Flush));
    assert_eq!(view(&c, id).what, "flush tablet 2 of raw.a");
    let mut key = c.state.tablets[&TabletId(2)].range.start.to_vec();
    key.push(1);
    reshape(&mut c, Procedure::Split { tablet: TabletId(2), at: Some(key.into()) });
    succeed(&mut c, id, &[2]);
    assert_eq!(asked(&c, SERVER, id), [4, 5], "the late answer of the old tablet does not count");
    assert_eq!(begun(maintain(&mut c, "raw.a", Some(2), Flush)), id);
    succeed(&mut c, id, &[4]);
    reshape(&mut c, Procedure::Merge { tablets: [TabletId(5), TabletId(3)] });
    assert_eq!(asked(&c, SERVER, id), [6]);
    succeed(&mut c, id, &[6]);
    assert_eq!(view(&c, id).step, "done");
}

#[test]
fn the_next_owner_is_asked_after_a_failover() {
    let mut c = served();
    let id = begun(maintain(&mut c, "raw.a", None, Flush));
    succeed(&mut c, id, &[1]);
    let other = c.server();
    c.change(Change::ServerDead { server: SERVER, incarnation: Incarnation(1) });
    assert_eq!(view(&c, id).progress.as_deref(), Some("1 of 3 tablets; waiting for tablet 2 to open"));
    c.change(Change::LogFenced { server: SERVER, incarnation: Incarnation(1), position: 3 });
    (1..=3).for_each(|tablet| c.assign(TabletId(tablet), other, 1));
    assert_eq!(asked(&c, other, id), [2, 3]);
}

#[test]
fn requests_for_one_tablet_run_in_order_and_a_repetition_starts_nothing() {
    let mut c = served();
    let first = begun(maintain(&mut c, "raw.a", Some(1), Compact));
    let second = begun(maintain(&mut c, "raw.a", None, Flush));
    assert_eq!(begun(maintain(&mut c, "raw.a", None, Flush)), second);
    assert_eq!((asked(&c, SERVER, first), asked(&c, SERVER, second)), (vec![1], vec![2, 3]));
    succeed(&mut c, first, &[1]);
    assert_eq!(asked(&c, SERVER, second), [1, 2, 3]);
    assert!(begun(maintain(&mut c, "raw.a", Some(1), Compact)) > second, "a finished procedure answers no request");
}

#[test]
fn a_cancellation_a_failure_and_a_drop_end_the_procedure() {
    let mut c = served();
    let [cancelled, failed, dropped] = [1, 2, 3].map(|tablet| begun(maintain(&mut c, "raw.a", Some(tablet), Compact)));
    c.command(Command::Cancel { procedure: cancelled }).unwrap();
    assert_eq!(kind(c.command(Command::Cancel { procedure: cancelled })), ErrorKind::NotFound);
    assert!(asked(&c, SERVER, cancelled).is_empty());
    c.change(Change::MaintenanceFailed { procedure: failed, error: "no space".into() });
    c.command(Command::DropTable { name: "raw.a".into() }).unwrap();
    for (id, error) in [(cancelled, "cancelled"), (failed, "no space"), (dropped, "the table was dropped")] {
        succeed(&mut c, id, &[1, 2, 3]);
        let ended = view(&c, id);
        assert_eq!((ended.step.as_str(), ended.error.as_deref()), ("failed", Some(error)));
    }
}

#[test]
fn all_kinds_of_table_are_accepted_and_bad_targets_are_refused() {
    let mut c = chain();
    c.change(Change::CreateSystemTables);
    for table in ["raw.a", "core.b", "system.runs"] {
        maintain(&mut c, table, None, Flush).unwrap();
    }
    assert_eq!(kind(maintain(&mut c, "raw.none", None, Flush)), ErrorKind::NotFound);
    assert_eq!(kind(maintain(&mut c, "raw.a", Some(99), Flush)), ErrorKind::NotFound);
    assert_eq!(kind(maintain(&mut c, "core.b", Some(1), Flush)), ErrorKind::InvalidArgument);
}

#[test]
fn running_and_finished_procedures_are_bounded() {
    let mut c = Cluster::default();
    let split_at = (0..64).map(|n| vec![format!("k{n:02}").into()]).collect();
    c.command(Command::CreateTable { spec: TableSpec { split_at, ..spec("raw.a") } }).unwrap();
    for _ in 0..2 {
        let running: Vec<_> = (1..=64).map(|tablet| begun(maintain(&mut c, "raw.a", Some(tablet), Flush))).collect();
        assert_eq!(kind(maintain(&mut c, "raw.a", Some(65), Flush)), ErrorKind::FailedPrecondition);
        for procedure in running {
            c.command(Command::Cancel { procedure }).unwrap();
        }
    }
    assert_eq!(c.state.maintenance_views().len(), 100);
}

#[test]
fn a_stored_state_keeps_its_procedures_and_an_older_one_has_none() {
    let mut c = served();
    let mut older = serde_json::to_value(&c.state).unwrap();
    for field in ["maintenance", "past_maintenance"] {
        older.as_object_mut().unwrap().remove(field).unwrap();
    }
    assert_eq!(serde_json::from_str::<ClusterState>(&older.to_string()).unwrap(), c.state);
    let id = begun(maintain(&mut c, "raw.a", None, Flush));
    succeed(&mut c, id, &[2]);
    c.state = serde_json::from_str(&serde_json::to_string(&c.state).unwrap()).unwrap();
    assert_eq!(asked(&c, SERVER, id), [1, 3]);
}
