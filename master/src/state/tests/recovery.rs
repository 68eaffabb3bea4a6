use super::super::{StoreInventory, desired, restore};
use super::*;
use crate::entry::TabletRuns;
use protocol::catalog::history;

fn tablet_of(c: &Cluster, table: TableId) -> TabletId {
    c.state.tablets_of(table).next().unwrap().0
}

fn open(c: &mut Cluster, tablet: TabletId, server: ServerId) {
    c.assign(tablet, server, 1);
    c.change(Change::TabletsOpened(vec![(tablet, c.state.tablets[&tablet].epoch)]));
}

fn abandon(server: ServerId) -> Command {
    Command::AbandonWal { server, damaged: Vec::new() }
}

#[test]
fn a_derived_table_takes_over_the_runs_that_its_tablets_have_applied() {
    let mut c = chain();
    let table = c.id("core.b");
    let (_, published, _) = c.claim(table, windows(&[(10, 20)])).unwrap();
    let (_, unfinished, _) = c.claim(table, windows(&[(20, 30)])).unwrap();
    restore(&mut c.state, &StoreInventory::default(), Micros(c.at));
    let found = TabletRuns { version: Seq(3), applied: vec![(published, Seq(2))], staged: vec![published, RunId(77)] };
    let resynced = Change::Resynced { table, found };
    c.change(resynced.clone());
    assert!(c.state.derived[&table].unverified, "its tablet is not open");

    let (tablet, server) = (tablet_of(&c, table), c.server());
    open(&mut c, tablet, server);
    assert!(desired(&c.state, server, Incarnation(1))[0].aborted.is_empty(), "no staged rows are dropped yet");
    let times = Some(protocol::catalog::TimeCursors { aged_at: Some(Micros(5)), ..Default::default() });
    c.state.derived.get_mut(&table).unwrap().delta =
        Some(protocol::catalog::DeltaState { times, windows: windows(&[(0, 10)]), ..Default::default() });
    c.change(resynced.clone());
    let derived = c.state.derived[&table].clone();
    assert!(derived.delta.as_ref().is_some_and(|delta| delta.times == times && delta.windows.is_empty()), "it still follows expiry");
    assert_eq!((derived.version, derived.unverified, derived.runs[1]), (Seq(3), false, (published, Seq(2))));
    assert_eq!(desired(&c.state, server, Incarnation(1))[0].aborted, [unfinished, RunId(77)]);
    assert!(derived.inputs[0].dirty == derived.windows && derived.forced.covers(Micros(10), Micros(30)));
    c.change(resynced);
    assert_eq!(c.state.derived[&table], derived);
    assert_eq!(c.claim(table, windows(&[(0, 10)])).unwrap().2, Seq(3));
}

#[test]
fn a_table_with_results_of_expired_rows_is_paused_after_unknown_runs() {
    let mut c = chain();
    let (input, table) = (c.id("raw.a"), c.id("core.b"));
    std::sync::Arc::make_mut(c.state.tables.get_mut(&input).unwrap()).families[0].gc = common::schema::GcRule::MaxAgeSeconds(60);
    c.state.derived.get_mut(&table).unwrap().windows = common::version::RangeSet::all();
    restore(&mut c.state, &StoreInventory::default(), Micros(c.at));
    let (tablet, server) = (tablet_of(&c, table), c.server());
    open(&mut c, tablet, server);
    c.change(Change::Resynced { table, found: TabletRuns { version: Seq(2), applied: Vec::new(), staged: Vec::new() } });
    assert!(c.state.definitions["core.b"].paused);
}

#[test]
fn no_server_takes_a_tablet_while_its_wal_is_given_up() {
    let mut c = Cluster { log: LogKind::Disk, ..Cluster::default() };
    let table = c.raw("raw.a");
    let (tablet, server, other) = (tablet_of(&c, table), c.server(), c.server());
    open(&mut c, tablet, server);
    assert_eq!(kind(c.command(abandon(server))), ErrorKind::FailedPrecondition);
    assert_eq!(kind(c.command(abandon(ServerId(9)))), ErrorKind::NotFound);
    c.change(Change::ServerDead { server, incarnation: Incarnation(1) });
    c.command(abandon(server)).unwrap();
    let reserved = c.state.clone();
    c.command(abandon(server)).unwrap();
    assert_eq!(c.state, reserved);

    c.start(server, 2);
    c.assign(tablet, server, 2);
    assert_eq!(c.state.tablets[&tablet].owner, None, "the volume has returned too late");
    c.change(Change::WalAbandoned { tablet, epoch: reserved.tablets[&tablet].epoch, has_lost: true });
    c.assign(tablet, other, 1);
    assert_eq!(c.state.tablets[&tablet].owner, Some((other, Incarnation(1))));
    assert!(c.state.records.contains_key(&history::table_key(table)));
}

#[test]
fn only_a_tablet_that_has_yet_to_replay_a_damaged_wal_gives_it_up() {
    let mut c = Cluster { log: LogKind::Object, ..Cluster::default() };
    let (tables, server, first) = ([c.raw("raw.a"), c.raw("raw.b")], c.server(), Incarnation(1));
    let [failing, replayed] = tables.map(|table| tablet_of(&c, table));
    open(&mut c, failing, server);
    open(&mut c, replayed, server);
    let command = Command::AbandonWal { server, damaged: vec![(failing, first), (replayed, first)] };
    assert_eq!(kind(c.command(command.clone())), ErrorKind::FailedPrecondition);

    c.start(server, 2);
    c.change(Change::LogFenced { server, incarnation: first, position: 3 });
    c.assign(failing, server, 2);
    c.assign(replayed, server, 2);
    c.change(Change::TabletsOpened(vec![(replayed, c.state.tablets[&replayed].epoch)]));
    c.command(command).unwrap();
    let tablet = c.state.tablets[&failing].clone();
    assert!(tablet.is_abandoning_wal() && tablet.owner.is_none() && !tablet.has_object_wal(server, first));
    assert!(c.state.tablets[&replayed].open);

    c.change(Change::WalAbandoned { tablet: failing, epoch: tablet.epoch, has_lost: true });
    c.assign(failing, server, 2);
    assert_eq!(c.state.tablets[&failing].owner, Some((server, Incarnation(2))));
}
