//! Undo records, grace periods and dropped tables.

use super::*;
use protocol::catalog::RecordWrite;
use protocol::environment::undo::{self, UndoRecord};
use protocol::rpc::master::{UNDO_TTL, UndoCommand};

fn enabled() -> Cluster {
    let mut c = chain();
    c.command(Command::write_records(vec![RecordWrite::put(crate::state::log_rules::UNDO, &true).unwrap()])).unwrap();
    c
}

fn change(sources: Vec<TableSpec>, put: Vec<PutDefinition>, seeds: &str) -> Command {
    Command::ApplyDefinitions { sources, put, remove: Vec::new(), base: None, seeds: seeds.into() }
}

fn newest(c: &Cluster) -> String {
    format!("undo{}", c.state.definitions_version)
}

fn roll_back(c: &mut Cluster) {
    let environment = newest(c);
    let members = c.state.retired.iter().filter(|(name, _)| protocol::environment::of(name) == environment);
    let expected = members.map(|(name, definition)| (name.clone(), definition.fingerprint.clone())).collect();
    c.command(Command::Promote { environment, expected, base: None, handovers: Vec::new(), completes: false }).unwrap();
}

fn expiring() -> TableSpec {
    let families = r#"{"attrs": {"gc": {"union": [{"max_versions": 1}, {"max_age_seconds": 5}]}}}"#;
    TableSpec { families: serde_json::from_str(families).unwrap(), ..spec("raw.a") }
}

#[test]
fn entries_of_earlier_releases_make_no_record_and_no_grace_period() {
    let mut c = chain();
    c.command(change(vec![expiring()], Vec::new(), "")).unwrap();
    assert!(c.state.records.is_empty() && c.state.table_named("raw.a").unwrap().grace.is_none());
}

#[test]
fn a_change_of_only_a_source_is_rolled_back_and_forth() {
    let mut c = enabled();
    c.command(change(vec![expiring()], Vec::new(), "")).unwrap();
    for (expected, has_grace) in [(spec("raw.a"), false), (expiring(), true)] {
        roll_back(&mut c);
        let table = c.state.table_named("raw.a").unwrap();
        assert_eq!((&table.spec, table.grace.is_some()), (&expected, has_grace));
    }
    c.command(Command::EndGracePeriod { table: c.id("raw.a") }).unwrap();
    assert!(c.state.table_named("raw.a").unwrap().grace.is_none());
}

#[test]
fn one_rollback_restores_the_seeds_and_all_definitions_of_an_apply() {
    let mut c = enabled();
    let seed = c.id("raw.a");
    c.command(Command::CreateSeed { environment: "loading1_".into(), spec: spec("raw.a") }).unwrap();
    let described = PutDefinition { document: "[]".into(), ..put("core.c", "f1", &["core.b"]) };
    c.command(change(Vec::new(), vec![put("core.b", "f2", &["raw.a"]), described], "loading1_")).unwrap();
    roll_back(&mut c);
    assert_eq!(c.id("raw.a"), seed);
    assert!(c.state.definitions.values().all(|definition| definition.fingerprint == "f1" && definition.document == "{}"));
}

#[test]
fn renames_and_seeds_that_were_loaded_in_place_are_recorded_as_irreversible() {
    let mut c = enabled();
    let renamed = PutDefinition { renamed_from: Some("core.c".into()), ..put("core.d", "f1", &["core.b"]) };
    let seeds = RecordWrite::put(undo::LOADED_SEEDS, &["raw.a"]).unwrap();
    c.command(change(Vec::new(), vec![renamed], "").with_records(vec![seeds])).unwrap();
    let record: UndoRecord = c.state.records[&undo::key(&newest(&c))].parse().unwrap();
    let texts: Vec<_> = record.irreversible.iter().map(|effect| effect.text.as_str()).collect();
    assert_eq!(texts, ["the rename of core.c to core.d", "the rows of seed raw.a"]);
}

fn dropped(c: &mut Cluster, name: &str) -> TableId {
    let id = c.raw(name);
    c.command(Command::DropTable { name: name.into() }).unwrap();
    id
}

#[test]
fn a_dropped_table_comes_back_until_its_time_is_over() {
    let mut c = enabled();
    let undrop = |table, name: &str| UndoCommand::Undrop { table, name: name.into() }.command();
    let (first, second) = (dropped(&mut c, "raw.x"), dropped(&mut c, "raw.x"));
    c.command(undrop(first, "raw.x")).unwrap();
    assert_eq!(c.id("raw.x"), first);
    assert_eq!(kind(c.command(undrop(second, "raw.x"))), ErrorKind::AlreadyExists);
    assert_eq!(kind(c.command(UndoCommand::Purge(vec![first]).command())), ErrorKind::NotFound);
    c.change(Change::ForgetRetired);
    assert_eq!(c.state.tablets_of(second).count(), 1);
    c.at = Micros(c.at).after(UNDO_TTL).0;
    assert_eq!(c.state.overdue_drops(Micros(c.at)), [second]);
    c.change(Change::ForgetRetired);
    assert_eq!(c.state.tablets_of(second).count(), 0);
    assert_eq!(kind(c.command(undrop(second, "raw.y"))), ErrorKind::NotFound);
}

#[test]
fn a_history_begins_with_its_setting() {
    let mut c = enabled();
    let with = |history: &str| change(vec![TableSpec { history: Some(history.into()), ..spec("raw.a") }], Vec::new(), "");
    let start = |c: &Cluster| c.state.table_named("raw.a").unwrap().history_start(Micros(c.at));
    assert_eq!(start(&c), None);
    c.command(with("1s")).unwrap();
    assert_eq!(start(&c), Some(Micros(c.at)));
    c.at += 10_000_000;
    c.command(with("1h")).unwrap();
    assert_eq!(start(&c), Some(Micros(c.at - 1_000_000)), "earlier states are gone");
}
