//! Tables without a key, views, and the `scd2` strategy: compilation and plans.

use crate::artifact::retained_history::Frozen;
use crate::artifact::{Artifact, Strategy};
use crate::deploy::plan::{Change, Plan, PlanOptions, plan};
use crate::project::{Compiled, Compiler, Project};
use crate::testing::{EVENTS, cluster, compiled, session};

const STAGED: &str = "name: a.staged\nkind: view\nsql: with rows_in as (select * from raw.events) select * from rows_in where cents > 0\n";
const DAYS: &str = "name: a.days\nkind: view\nsql: select staged.user_id, staged.at::date as day, cents from a.staged\n";
const TOTALS: &str = "name: a.totals
window: {every: day}
time_column: day
sql: with rows_in as (select * from a.days d) select day, sum(cents) as cents from rows_in group by 1
";
const HISTORY: &str = "name: a.history\nstrategy: {scd2: {key: [user_id], check: all}}\nsql: select user_id, device from raw.events\n";

fn project(definitions: &[&str]) -> Compiled {
    let path = |yaml: &str| format!("derived/{}.yaml", yaml.lines().next().unwrap().trim_start_matches("name: "));
    let paths: Vec<String> = definitions.iter().map(|yaml| path(yaml)).collect();
    compiled(&paths.iter().map(String::as_str).zip(definitions.iter().copied()).collect::<Vec<_>>())
}

fn artifact(definitions: &[&str], name: &str) -> Artifact {
    let found = project(definitions);
    let artifact = found.artifacts().find(|a| a.name == name).cloned();
    artifact.unwrap_or_else(|| panic!("{:?}", found.problems().collect::<Vec<_>>()))
}

fn problems(definitions: &[&str]) -> String {
    project(definitions).problems().map(ToString::to_string).collect()
}

fn key(artifact: &Artifact) -> Vec<&str> {
    artifact.spec.key.iter().map(|part| part.name.as_str()).collect()
}

fn planned(before: &[&str], after: &[&str], frozen: Option<Frozen>) -> Plan {
    plan(&project(after), &cluster(&project(before)), PlanOptions { frozen, ..PlanOptions::default() }).unwrap()
}

#[test]
fn the_key_is_optional() {
    for (more, want) in
        [("", vec!["_tie"]), ("key: {unique: [event_id]}", vec!["event_id"]), ("window: {every: day}\ntime_column: at", vec!["at", "_tie"])]
    {
        let yaml = format!("name: a.x\n{more}\nsql: select event_id, at from raw.events\n");
        assert_eq!(key(&artifact(&[&yaml], "a.x")), want);
    }
}

#[test]
fn analysis_sees_through_views() {
    let totals = artifact(&[STAGED, DAYS, TOTALS], "a.totals");
    assert_eq!(totals.dependencies(), ["raw.events", "a.staged", "a.days"]);
    assert!(totals.inputs[0].reach.is_bounded(), "{}", totals.inputs[0].why);
    assert_eq!(totals.columns[1].from.iter().map(ToString::to_string).collect::<Vec<_>>(), ["raw.events.cents"]);
    let view = artifact(&[STAGED], "a.staged");
    assert!(view.strategy == Strategy::View && view.spec.is_view());
    assert_eq!(Artifact::from_document(&view.to_document().unwrap()).unwrap(), view);
}

#[test]
fn privacy_tags_pass_through_views() {
    let people = "name: a.people\ncolumns: {mail: {tags: [personal]}}\nsql: select device as mail from raw.events\n";
    let view = "name: a.v\nkind: view\nsql: select mail as address from a.people\n";
    assert_eq!(artifact(&[people, view], "a.v").columns[0].tags, ["personal"]);
    let found = problems(&[people, view, "name: a.x\nsql: select address from a.v\n"]);
    assert!(found.contains("a.people.mail → a.x.address"), "{found}");
}

#[test]
fn a_change_of_a_view_changes_its_readers() {
    let edited = STAGED.replace("> 0", "> 5");
    let plan = planned(&[STAGED, DAYS, TOTALS], &[&edited, DAYS, TOTALS], None);
    assert_eq!(plan.entries.iter().map(|entry| entry.change).collect::<Vec<_>>(), [Change::Changed; 3]);
    assert_eq!(plan.entries[0].affects, ["a.days", "a.totals"]);

    let files = |staged: &str| {
        let files = [("sources/e.yaml", EVENTS), ("derived/s.yaml", staged), ("derived/d.yaml", DAYS), ("derived/t.yaml", TOTALS)];
        Project::from_files(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect())
    };
    let mut compiler = Compiler::new(&session).unwrap();
    let _ = compiler.compile(&files(STAGED), &[]);
    assert_eq!(compiler.compile(&files(&edited), &[]), files(&edited).compile(&session, &[]));
}

#[test]
fn a_table_does_not_become_a_view_under_a_deployed_reader() {
    let (table, reader) = ("name: a.t\nsql: select user_id from raw.events\n", "name: a.r\nsql: select user_id from a.t\n");
    let view = format!("{table}kind: view\n");
    assert!(planned(&[table, reader], &[&view], None).problems[0].message.contains("'a.r' reads its rows"));
    assert!(planned(&[table, reader], &[&view, reader], None).problems.is_empty());
}

#[test]
fn invalid_views_are_rejected() {
    let view = |name: &str, rest: &str| format!("name: a.{name}\nkind: view\n{rest}\n");
    let doubling = (1..6).map(|n| view(&format!("v{n}"), &format!("sql: select n from a.v{0} union all select n from a.v{0}", n - 1)));
    let large = view("v0", &format!("sql: select /* {} */ 1 as n", "x".repeat(40_000)));
    for (files, says) in [
        (vec![view("v", "sql: select 1 as n from a.v")], "cycle"),
        (vec![view("v", "sql: select n from a.w"), view("w", "sql: select n from a.v")], "cycle"),
        (vec![view("v", "key: {partition: [n]}\nsql: select 1 as n")], "key: a view stores no rows"),
        (vec![view("v", "columns: {n: {tests: [not_null]}}\nsql: select 1 as n")], "n: tests: a view stores no rows"),
        (doubling.chain([large]).collect(), "make one of them a table"),
    ] {
        let found = problems(&files.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(found.contains(says), "{says}: {found}");
    }
}

#[test]
fn scd2_adds_validity_columns_and_checks_its_settings() {
    let history = artifact(&[HISTORY], "a.history");
    assert_eq!(key(&history), ["user_id", "valid_from"]);
    assert!(history.spec.columns.iter().any(|column| column.name == "valid_to") && !history.follows_rows());
    for (settings, says) in [
        ("invalidate_deletes: true", "needs updated_at or check"),
        ("check: device", "a list of columns"),
        ("check: [nothing]", "'nothing' is not an output column"),
        ("check: all, valid_to: valid_from", "different names"),
    ] {
        let found = problems(&[&HISTORY.replace("check: all", settings)]);
        assert!(found.contains(says), "{settings}: {found}");
    }
}

#[test]
fn a_plan_discards_history_only_on_request() {
    assert!(planned(&[HISTORY], &[&HISTORY.replace("raw.events", "raw.events where cents > 0")], None).problems.is_empty());
    let replaced = "name: a.history\nsql: select user_id, device from raw.events\n".to_owned();
    for edited in [HISTORY.replace("device", "device, cents"), HISTORY.replace("[user_id]", "[user_id, device]"), replaced] {
        assert!(planned(&[HISTORY], &[&edited], None).problems[0].message.contains("discard its scd2 history"), "{edited}");
        assert!(planned(&[HISTORY], &[&edited], Some(Frozen::Drop)).problems.is_empty(), "{edited}");
    }
}
