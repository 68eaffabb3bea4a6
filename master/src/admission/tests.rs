//! What admission refuses, and how states that bypassed it are read.

use super::validate::{MAX_AUTHOR_BYTES, MAX_COMMAND_BYTES, validate};
use super::*;
use crate::entry::{Entry, Operation};
use crate::state::{self, ClusterState};
use common::envelope::AsJson;
use common::schema::{FamilySpec, GcRule, MAX_GC_RULE_DEPTH, TableSpec};
use protocol::catalog::{Author, CatalogChanges};
use protocol::rpc::Json;
use protocol::rpc::master::Schedule;
use serde_json::{Value, json};

fn nested_rule(depth: usize) -> TableSpec {
    let gc = (0..depth).fold(GcRule::MaxVersions(3), |rule, _| GcRule::Union(vec![rule]));
    TableSpec {
        families: [("f".into(), FamilySpec { gc: Some(gc), hidden: false, value_type: None })].into(),
        ..TableSpec::named("raw.rule")
    }
}

fn split_at(ty: &str, value: Value) -> TableSpec {
    TableSpec { split_at: vec![vec![value]], ..serde_json::from_value(json!({"name": "raw.split", "key": [{"k": ty}]})).unwrap() }
}

fn nested_split(depth: usize) -> TableSpec {
    split_at("json", (0..depth).fold(Value::Null, |value, _| Value::Array(vec![value])))
}

fn entry(command: Command) -> Entry {
    Entry { at: Micros(1), what: Operation::Command(AsJson(command)) }
}

fn commands_with(spec: TableSpec) -> [Command; 4] {
    let apply = Command::ApplyDefinitions { sources: vec![spec.clone()], put: vec![], remove: vec![], base: None, seeds: String::new() };
    [
        Command::CreateTable { spec: spec.clone() },
        Command::ChangeTable { spec: spec.clone() },
        Command::CreateSeed { environment: "dev".into(), spec },
        apply.by(Author::default()),
    ]
}

fn assert_refused(command: Command, message: &str) {
    let e = validate(command).map(drop).unwrap_err();
    assert!(e.kind == common::ErrorKind::InvalidArgument && e.message.contains(message), "{e}");
}

#[test]
fn every_command_with_a_spec_is_checked() {
    for command in commands_with(nested_rule(MAX_GC_RULE_DEPTH)) {
        assert_eq!(validate(command.clone()).unwrap(), command);
    }
    commands_with(nested_rule(MAX_GC_RULE_DEPTH + 1)).into_iter().for_each(|command| assert_refused(command, "the GC rule is nested"));
    commands_with(nested_split(120)).into_iter().for_each(|command| assert_refused(command, "split_at"));
}

#[test]
fn oversized_and_deeply_nested_commands_are_refused() {
    assert_refused(Command::DropTable { name: "x".repeat(MAX_COMMAND_BYTES) }, "the change takes");
    let by = |author, what: Command| what.by(author);
    assert_refused(by(Author { why: "x".repeat(MAX_AUTHOR_BYTES), ..Author::default() }, Command::RegisterServer), "reason");
    assert_refused((0..100).fold(Command::RegisterServer, |command, _| by(Author::default(), command)), "nested");
}

#[test]
fn an_admitted_float_is_the_same_on_every_master() {
    for i in 1..2000 {
        let command = validate(Command::CreateTable { spec: split_at("float64", json!(f64::from(i).sqrt() * 1000.0)) }).unwrap();
        assert_eq!(Json::of(&command).unwrap().parse::<Command>().unwrap(), command);
    }
}

#[tokio::test]
async fn a_schedule_that_would_outgrow_the_state_is_refused() {
    let mut applied = Applied::default();
    let spec = TableSpec { description: Some("x".repeat(100_000)), ..TableSpec::named("raw.a") };
    state::apply(&mut applied.state, &entry(Command::CreateTable { spec })).unwrap();
    let (admission, applied) = (Admission::default(), watch::channel(Arc::new(applied)).1);
    let schedule = |keep| Command::ScheduleSnapshots { table: "raw.a".into(), schedule: Some(Schedule { every: 1, keep }) };
    admission.admit(schedule(100), &applied, Micros(2)).await.unwrap();
    let e = admission.admit(schedule(10_000), &applied, Micros(2)).await.unwrap_err();
    assert!(e.message.contains("keep fewer"), "{e}");
}

/// The deepest specs that fit into a log entry, and a snapshot and a clone of one.
fn unchecked_commands() -> Vec<Command> {
    let source = protocol::rpc::master::TableSource::Table { table: "raw.rule".into() };
    vec![
        Command::CreateTable { spec: nested_rule(61) },
        Command::CreateTable { spec: nested_split(123) },
        Command::CloneTable { source, name: "raw.clone".into(), allow_unprotected: false },
    ]
}

#[test]
fn a_snapshot_and_a_log_with_deep_specs_give_the_same_readable_state() {
    let (mut unrepaired, mut replayed) = (Applied::default(), ClusterState::default());
    for command in unchecked_commands() {
        state::apply(&mut unrepaired.state, &entry(command.clone())).unwrap();
        crate::upgrade::apply_repaired(&mut replayed, entry(command)).unwrap();
    }
    assert_eq!(Applied::decode(&unrepaired.encode().unwrap()).unwrap().state, replayed);
    assert_eq!(replayed.tablets, unrepaired.state.tablets);
    assert_eq!(replayed.table_named("raw.rule").unwrap().family("f").unwrap().gc, GcRule::MaxVersions(3));
    assert!(json::depth(&serde_json::to_string(&replayed).unwrap()) < 16);
    Json::of(&state::catalog_changes(None, &replayed)).unwrap().parse::<CatalogChanges>().unwrap();
}
