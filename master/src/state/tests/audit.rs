//! Audit records of administrative commands.

use super::*;
use common::ids::ProcedureId;
use protocol::catalog::Author;
use protocol::rpc::master::{Maintenance, Procedure, RunCommand, Schedule, TableSource};

fn ann() -> Author {
    Author { who: "ann".into(), ..Author::default() }
}

fn audited(command: Command) -> Command {
    Command::By { author: ann(), what: Box::new(command), audited: true }
}

/// Runs an audited command. Returns its record as `kind [tables] detail`, if it has made one.
fn record(c: &mut Cluster, command: Command) -> Option<String> {
    c.state.changes.clear();
    c.command(audited(command)).unwrap();
    assert!(c.state.changes.len() <= 1);
    let record = c.state.changes.back()?;
    assert_eq!((&record.author, record.change), (&ann(), c.state.version));
    Some(format!("{} [{}] {}", record.kind, record.tables.join(" "), record.detail.as_deref().unwrap_or_default()))
}

#[test]
fn administrative_commands_are_recorded_once() {
    let mut c = Cluster::default();
    let server = c.server();
    let table = || "raw.a".to_owned();
    let source = || TableSource::Table { table: table() };
    let commands = [
        (Command::CreateTable { spec: spec("raw.a") }, "create [raw.a] create table raw.a"),
        (Command::ProtectTable { name: table(), protected: true }, "protect [raw.a] protect table raw.a"),
        (Command::ProtectTable { name: table(), protected: false }, "unprotect [raw.a] unprotect table raw.a"),
        (Command::Drain { server, drain: true }, "drain [] drain server 1"),
        (Command::Drain { server, drain: false }, "undrain [] undrain server 1"),
        (Command::Maintain { table: table(), tablet: None, work: Maintenance::Flush }, "flush [raw.a] flush table raw.a"),
        (Command::TakeSnapshot { table: table(), name: "s".into(), expires_after: None }, "snapshot [raw.a] take snapshot 'raw.a@s'"),
        (
            Command::ScheduleSnapshots { table: table(), schedule: Some(Schedule { every: 60, keep: 2 }) },
            "schedule [raw.a] take a snapshot of raw.a every 60 s and keep 2",
        ),
        (Command::ScheduleSnapshots { table: table(), schedule: None }, "unschedule [raw.a] remove the snapshot schedule of raw.a"),
        (
            Command::CloneTable { source: source(), name: "raw.b".into(), allow_unprotected: false },
            "clone [raw.a raw.b] clone table 'raw.a' as 'raw.b'",
        ),
        (
            Command::BackupTable { source: source(), location: "s3://key:secret@b/f?token=t".into() },
            "backup [raw.a] back up table 'raw.a' to 's3://b/f'",
        ),
    ];
    for (command, expected) in commands {
        assert_eq!(record(&mut c, command.clone()).as_deref(), Some(expected));
        assert_eq!(record(&mut c, command), None, "repetition of {expected}");
    }
    c.assign(TabletId(1), server, 1);
    c.change(Change::TabletsOpened(vec![(TabletId(1), c.state.tablets[&TabletId(1)].epoch)]));
    let split = Procedure::Split { tablet: TabletId(1), at: Some(bytes::Bytes::from_static(b"m")) };
    for (command, expected) in [
        (Command::Begin { procedure: split }, "split [raw.a] split tablet 1 at a given key"),
        (Command::Cancel { procedure: ProcedureId(1) }, "cancel [raw.a] cancel procedure 1: flush table raw.a"),
        (Command::Cancel { procedure: ProcedureId(4) }, "cancel [raw.a] cancel procedure 4: back up table 'raw.a' to 's3://b/f'"),
        (Command::Cancel { procedure: ProcedureId(5) }, "cancel [raw.a] cancel procedure 5: split tablet 1 at a given key"),
        (Command::DropSnapshot { table: table(), name: "s".into() }, "drop_snapshot [raw.a] drop snapshot 'raw.a@s'"),
        (Command::RemoveMaster { node: 7 }, "remove_master [] remove master 7"),
    ] {
        assert_eq!(record(&mut c, command).as_deref(), Some(expected));
    }
}

#[test]
fn a_changed_table_and_a_cancelled_run_keep_their_kinds_and_get_a_detail() {
    let mut c = chain();
    let changed = TableSpec { description: Some("events".into()), ..spec("raw.a") };
    assert_eq!(record(&mut c, Command::ChangeTable { spec: changed }).unwrap(), "apply [raw.a] change table raw.a: description");
    let (_, run, _) = c.claim(c.id("core.b"), windows(&[(0, 10)])).unwrap();
    let cancel = Command::OrderRuns { name: "core.b".into(), order: RunCommand::Cancel { run: Some(run), pause: false } };
    assert_eq!(record(&mut c, cancel).unwrap(), format!("cancel [core.b] cancel run {run} of core.b"));
}

#[test]
fn an_unmarked_entry_is_recorded_as_release_0_1_0_records_it() {
    let mut c = Cluster::default();
    c.command(Command::CreateTable { spec: spec("raw.a") }.by(ann())).unwrap();
    c.command(Command::ProtectTable { name: "raw.a".into(), protected: true }).unwrap();
    assert!(c.state.changes.is_empty());
    c.command(Command::ChangeTable { spec: TableSpec { description: Some("events".into()), ..spec("raw.a") } }.by(ann())).unwrap();
    assert_eq!((c.state.changes.len(), &c.state.changes[0].detail), (1, &None));
}

#[test]
fn the_oldest_records_are_dropped_while_no_gateway_drains_them() {
    let mut c = Cluster::default();
    c.raw("raw.a");
    c.state.changes = (0..10_000).map(|_| Default::default()).collect();
    c.command(audited(Command::ProtectTable { name: "raw.a".into(), protected: true })).unwrap();
    assert_eq!(c.state.changes.len(), 10_000);
    c.state.changes[1].author.why = "x".repeat(16 << 20);
    c.command(audited(Command::ProtectTable { name: "raw.a".into(), protected: false })).unwrap();
    assert_eq!((c.state.changes.len(), c.state.changes.back().unwrap().kind.as_str()), (9_999, "unprotect"));
}
