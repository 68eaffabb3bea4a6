//! Changes to definitions while tables serve: plan, apply, environments, promotion, rollback, CI reports and run control.

use super::{DAILY, EVENTS, Project, TOTALS};
use crate::support::{Finished, Role, wait_for};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

#[test]
fn a_plan_is_looked_at_applied_and_taken_back() {
    let project = Project::served();
    assert_eq!(project.derived(&["plan"]).code, Some(0), "nothing to do");
    project.write("derived/daily.yaml", &DAILY.replace("count(*) as events", "count(*) as events, sum(cents) as cents"));
    let plan = project.derived(&["plan", "--out", "plan.json"]);
    assert_eq!(plan.code, Some(2), "{plan:?}");
    for word in ["additive", "app.daily", "new: cents", "windows to recompute", "read by app.totals", "1 table unchanged"] {
        assert!(plan.out.contains(word), "no '{word}' in\n{}", plan.out);
    }
    project.derived(&["apply", "plan.json", "--select", "app.totals"]).fails_with(&["made without"]);
    let applied = project.derived(&["apply", "plan.json", "-m", "cents are asked for"]).ok();
    assert!(applied.contains("app.daily: rebuilt"), "{applied}");
    project.fresh();
    assert!(project.sql("select sum(cents) as c from app.daily").contains("44850"));
    // The runner has let it take its place; that is not whose change it was.
    wait_for("whose change it was", || project.derived(&["show", "app.daily"]).out.contains("cents are asked for").then_some(()));
    // The plan is of definitions that are no more.
    project.derived(&["apply", "plan.json"]).fails_with(&["plan again"]);
    let kept = project.derived(&["env", "list"]).ok();
    assert!(kept.contains("undo"), "{kept}");
    project.derived(&["rollback", "-m", "too soon"]).ok();
    let log = wait_for("the log of changes", || {
        Some(project.sql("select kind, why from system.changes order by at")).filter(|l| l.contains("too soon"))
    });
    assert!(log.find("promote").unwrap() < log.find("rollback").unwrap(), "{log}");
    project.fresh();
    project.run(&["sql", "select cents from app.daily"]).fails_with(&["cents"]);
    assert!(project.sql("select sum(events) as n from app.totals").contains("300"));
}

#[test]
fn what_others_would_miss_needs_consent() {
    let project = Project::served();
    std::fs::remove_file(project.dir.path().join("derived/totals.yaml")).unwrap();
    assert_eq!(project.derived(&["plan"]).code, Some(0), "what the folder does not have stays");
    project.derived(&["apply", "--prune"]).fails_with(&["removed", "app.totals", "--yes"]);
    assert!(project.sql("select count(*) as n from app.totals").contains("10"));
    project.derived(&["apply", "--prune", "--yes"]).ok();
    project.run(&["sql", "select * from app.totals"]).fails_with(&["app.totals"]);
    project.derived(&["rollback"]).ok();
    project.fresh();
    assert!(project.sql("select count(*) as n from app.totals").contains("10"));
}

#[test]
fn a_shadow_run_of_the_whole_dag_leaves_every_object_of_production_as_it_is() {
    let mut project = Project::served();
    // Ended in order, a server flushes: all of production lies in the store, and there is nothing to compact.
    project.cluster.end(Role::TabletServer);
    project.cluster.restart(Role::TabletServer);
    project.cluster.wait_ready();
    project.fresh();
    // The tablets of the other system tables also write a manifest when they open.
    for table in ["system.changes", "system.run_stages"] {
        wait_for(table, || project.cluster.http().try_sql(&format!("select count(*) from {table}")).ok());
    }
    let before = project.objects();
    assert!(before.keys().filter(|path| path.parent().unwrap().ends_with("sst")).count() >= 3, "{:?}", before.keys());
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    project.derived(&["apply", "--env", "shadow"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app__shadow.totals").contains("600"));
    let (after, tablet) = (project.objects(), |path: &Path| path.parent().and_then(Path::parent).map(Path::to_owned));
    let production: BTreeSet<_> = before.keys().map(|path| tablet(path)).collect();
    let after: BTreeMap<_, _> = after.into_iter().filter(|(path, _)| production.contains(&tablet(path))).collect();
    assert!(after == before, "{:?}\n{:?}", before.keys(), after.keys());
}

#[test]
fn a_load_that_says_until_when_it_is_complete_makes_no_later_window_due() {
    let project = Project::served();
    for name in ["visits", "calls"] {
        let (raw, app) = (format!("raw.{name}"), format!("app.{name}"));
        project.write(&format!("sources/{name}.yaml"), &EVENTS.replace("raw.events", &raw));
        project.write(&format!("derived/{name}.yaml"), &DAILY.replace("app.daily", &app).replace("raw.events", &raw));
    }
    project.derived(&["apply"]).ok();
    project.write("visits.csv", "user_id,at,cents\nu1,2026-01-01T08:00:00Z,5\n");
    let file = project.dir.path().join("visits.csv").display().to_string();
    project.run(&["ingest", "raw.visits", &file, "--complete-until", "2026-01-02"]).ok();
    // Enough for some to be visible while others are still on their way.
    let line = |i: u32| json!({ "user_id": format!("u{i}"), "at": "2026-01-01T08:00:00Z", "cents": i }).to_string() + "\n";
    let lines = (0..5_000).map(line).collect::<String>().into_bytes();
    let (path, body) = ("/v1/tables/raw.calls/ingest?complete_until=2026-01-02", Some(("application/x-ndjson", lines)));
    let (status, answer) = project.cluster.http().request(reqwest::Method::POST, path, "application/json", body).unwrap();
    assert_eq!(status, 200, "{answer}");
    project.fresh();
    for name in ["app.visits", "app.calls"] {
        let status: Value = serde_json::from_str(&project.derived(&["status", name, "--json"]).ok()).unwrap();
        assert_eq!(status["tables"][0]["watermark"], "2026-01-02T00:00:00Z", "{name}");
    }
}

#[test]
fn a_source_gets_columns_after_it_has_rows() {
    let project = Project::served();
    project.write("sources/events.yaml", &EVENTS.replace("cents: int64", "color: string, cents: int64"));
    project.write("derived/daily.yaml", &DAILY.replace("count(*) as events", "count(*) as events, max(color) as color"));
    project.derived(&["apply", "--env", "dev"]).fails_with(&["does not have color yet", "stele table change sources/events.yaml"]);
    let plan = project.derived(&["plan"]);
    assert!(plan.code == Some(2) && plan.out.contains("raw.events") && plan.out.contains("source: changed columns"), "{plan:?}");
    assert!(project.derived(&["apply"]).ok().contains("raw.events: changed"));
    project.fresh();
    let red = r#"{"user_id": "u1", "at": "2026-01-02T12:00:00Z", "cents": 7, "color": "red"}"#;
    assert_eq!(project.cluster.http().ingest("raw.events", red).unwrap().1["rows"], 1);
    project.fresh();
    let colors = project.sql("select user_id, events from app.daily where color = 'red'");
    assert!(colors.contains("u1") && colors.contains("11"), "{colors}");
    assert!(project.sql("select count(*) as n, sum(cents) as c from raw.events where color is null").contains("44850"));
    project.write("sources/events.yaml", &EVENTS.replace("user_id: string", "user_id: int64"));
    project.derived(&["plan"]).fails_with(&["sources/events.yaml", "its key cannot change"]);
}

#[test]
fn the_cluster_keeps_the_tags_of_a_source() {
    let project = Project::served();
    project.write("sources/events.yaml", &EVENTS.replace("cents: int64", "cents: {type: int64, tags: [money]}"));
    assert!(project.derived(&["apply"]).ok().contains("raw.events: changed"));
    assert!(project.sql("select tags from system.columns where table_name = 'raw.events'").contains("money"));
    project.write("sources/events.yaml", EVENTS);
    let plan: Value = serde_json::from_str(&project.derived(&["plan", "--json"]).out).unwrap();
    assert_eq!(plan["change"][0]["change"], "changed", "to lose a tag is not harmless");
    std::fs::remove_dir_all(project.dir.path().join("sources")).unwrap();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "sum(cents)"));
    project.derived(&["plan"]).fails_with(&["raw.events.cents → app.daily.events"]);
}

#[test]
fn an_environment_is_tried_beside_production() {
    let project = Project::served();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    project.derived(&["apply", "--env", "Dev"]).fails_with(&["Dev", "lower case"]);
    project.derived(&["apply", "--env", "dev"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app__dev.totals").contains("600"));
    assert!(project.sql("select sum(events) as n from app.totals").contains("300"));
    project.derived(&["env", "show", "dev"]).ok();
    project.derived(&["promote", "dev"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app.totals").contains("600"));
    project.derived(&["env", "drop", "dev"]).fails_with(&["no environment 'dev'"]);
}

#[test]
fn a_sample_is_completed_when_it_is_promoted() {
    let project = Project::served();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    project.derived(&["apply", "--env", "dev", "--select", "app.daily", "--sample-from", "2026-01-05"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app__dev.daily where events = 20").contains("200"), "two days of six");
    assert!(project.sql("select sum(events) as n from app.daily").contains("300"));
    let promoted = project.derived(&["promote", "dev"]);
    assert!(promoted.code == Some(0) && promoted.err.contains("computing the rest first"), "{promoted:?}");
    assert!(project.sql("select sum(events) as n from app.daily").contains("600"), "whole from its first moment on");
    project.fresh();
    assert!(project.sql("select sum(events) as n from app.totals").contains("600"));
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_reader_that_rests_between_repairs_does_not_hold_up_a_promotion() {
    let project = Project::served();
    let head = DAILY.replace("app.daily", "app.copy");
    let copy = format!("{}repair_interval: 1h\nsql: select user_id, day, events from app.daily\n", head.split_once("sql:").unwrap().0);
    project.write("derived/copy.yaml", &copy);
    project.derived(&["apply"]).ok();
    project.fresh();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    project.derived(&["apply", "--env", "dev", "--select", "app.daily,app.copy", "--sample-from", "2026-01-05"]).ok();
    project.fresh();
    let differs = project.derived(&["diff", "prod", "dev", "app.copy"]);
    assert!(differs.out.contains("… 2026-01-05") && differs.out.contains("sample"), "{differs:?}");
    project.derived(&["promote", "dev"]).ok();
    assert!(project.sql("select sum(events) as n from app.copy").contains("600"));
}

#[test]
fn what_is_promoted_with_the_variables_of_an_environment_is_planned_anew() {
    let project = Project::served();
    project.write("stele.yaml", "variables: {times: 2}\nenvironments: {prod: {variables: {times: 1}}, dev: {variables: {times: 3}}}\n");
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * {{ var.times }}"));
    project.derived(&["apply"]).ok();
    project.fresh();
    assert!(project.derived(&["render", "app.daily", "--env", "dev"]).ok().contains("count(*) * 3"));
    project.derived(&["apply", "--env", "dev"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app__dev.totals").contains("900"));
    assert_eq!(project.derived(&["plan"]).code, Some(0));
    project.derived(&["promote", "dev"]).ok();
    let plan = project.derived(&["plan"]);
    assert!(plan.code == Some(2) && plan.out.contains("app.daily"), "{plan:?}");
}

#[test]
fn rows_of_several_tables_are_read_in_one_call() {
    let project = Project::served();
    let http = project.cluster.http();
    let reads = json!({ "reads": [
        { "table": "app.daily", "keys": [{ "user_id": "u1", "day": "2026-01-02" }, { "user_id": "nobody", "day": "2026-01-02" }, { "user_id": "u1", "day": "2026-01-02" }] },
        { "table": "app.totals", "keys": [{ "user_id": "u3" }], "columns": ["events"] },
        { "table": "raw.events", "keys": [] },
    ] });
    let (status, answer) = http.post("/v1/rows:batchGet", &reads).unwrap();
    assert_eq!(status, 200, "{answer}");
    let tables = answer["tables"].as_array().unwrap();
    assert_eq!(
        tables[0]["rows"],
        json!([{ "user_id": "u1", "day": "2026-01-02", "events": 10 }, Value::Null, { "user_id": "u1", "day": "2026-01-02", "events": 10 }])
    );
    assert_eq!(tables[1]["rows"], json!([{ "user_id": "u3", "events": 30 }]));
    assert!(tables.iter().all(|t| t["as_of"].as_str().unwrap().ends_with('Z')) && tables[0]["version"].as_u64().unwrap() > 0, "{answer}");
    let wrong = |reads: Value, words: &[&str]| {
        let (status, answer) = http.post("/v1/rows:batchGet", &json!({ "reads": reads })).unwrap();
        assert!(status == 400 || status == 404, "{answer}");
        words.iter().for_each(|word| assert!(answer["detail"].as_str().unwrap().contains(word), "{answer}"));
    };
    wrong(json!([{ "table": "app.daly", "keys": [] }]), &["app.daly", "app.daily"]);
    wrong(json!([{ "table": "app.daily", "keys": [{ "user_id": "u1" }] }]), &["app.daily", "key 0", "'day'"]);
    wrong(json!([{ "table": "app.totals", "keys": [{ "user_id": ["u1"] }] }]), &["key 0", "user_id", "is not a string"]);
}

#[test]
fn definitions_are_explained_linted_and_tested_over_rest() {
    let project = Project::served();
    let http = project.cluster.http();
    assert!(http.get("/v1/derived/app.daily/explain")["text"].as_str().unwrap().contains("every day in UTC by day"));
    assert!(http.get("/v1/derived/app.daily/render?window=2026-01-02")["queries"][0].as_str().unwrap().contains("2026-01-03"));
    let edges = json!([{ "from": "app.daily", "to": "app.totals" }, { "from": "raw.events", "to": "app.daily" }]);
    assert_eq!(http.get("/v1/derived/app.totals/lineage")["edges"], edges);
    let down = http.get("/v1/derived/raw.events/lineage?column=at&down=true");
    assert_eq!(down["edges"], json!([{ "from": "raw.events.at", "to": "app.daily.day" }]));
    let files = |events: u32| {
        let inputs = "inputs: {raw.events: [{user_id: u, at: '2026-01-01T10:00:00Z'}]}";
        let test = format!("table: app.daily\n{inputs}\nexpect: [{{user_id: u, day: '2026-01-01', events: {events}}}]\n");
        json!({ "files": { "derived/daily.yaml": DAILY, "tests/daily.yaml": test } })
    };
    let (_, linted) = http.post("/v1/derived/lint", &files(1)).unwrap();
    assert!(linted["findings"].as_array().unwrap().iter().any(|f| f["rule"] == "no-owner"), "{linted}");
    for (events, holds) in [(1, true), (2, false)] {
        let (_, tested) = http.post("/v1/derived/test", &files(events)).unwrap();
        assert_eq!(tested["tests"][0]["holds"], holds, "{tested}");
    }
}

#[test]
fn what_changes_a_cluster_prints_one_json_document_if_asked() {
    let project = Project::served();
    let json = |arguments: &[&str]| {
        let done = project.derived(&[arguments, &["--json"]].concat());
        serde_json::from_str::<Value>(&done.out).unwrap_or_else(|e| panic!("{e}: {done:?}"))
    };
    for order in ["pause", "resume", "invalidate", "backfill"] {
        let done = json(&[order, "--select", "app.daily"]);
        assert!(done["order"] == order && done["tables"][0] == "app.daily", "{done}");
    }
    project.fresh();
    assert_eq!(json(&["ci"])["plan"]["changes"], false);
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    assert_eq!(json(&["apply", "--env", "dev"])["tables"][0]["name"], "app.daily");
    project.fresh();
    assert_eq!(json(&["promote", "dev"])["promoted"], "dev");
    assert!(json(&["rollback"])["promoted"].as_str().unwrap().starts_with("undo"));
}

#[test]
fn a_test_of_rows_is_held_before_publish_and_by_audit() {
    let project = Project::served();
    let tests = "retries: 0\ntests: [{name: few but for u1, expect: \"events <= iff(user_id = 'u1', 99, 30)\"}]\n";
    project.write("derived/totals.yaml", &format!("{TOTALS}{tests}"));
    project.derived(&["apply"]).ok();
    project.fresh();
    assert!(project.derived(&["audit", "app.totals"]).ok().contains("few but for u1"));
    assert!(project.sql("select test from system.tests").contains("few but for u1"));
    project.cluster.http().ingest("raw.events", r#"{"user_id": "u2", "at": "2026-01-02T12:00:00Z"}"#).unwrap();
    project.derived(&["status", "--wait", "app.totals"]).fails_with(&["few but for u1", "user_id = 'u2'"]);
    assert!(project.sql("select sum(events) as n from app.totals").contains("300"));
}

#[test]
fn to_wait_for_a_table_is_to_wait_for_what_it_reads() {
    let project = Project::served();
    project.write("derived/daily.yaml", &format!("{DAILY}repair_interval: 3s\n"));
    project.derived(&["apply"]).ok();
    // The second one has to wait for the interval, however long the first took.
    for (hour, events) in [(12, "301"), (13, "302")] {
        let late = json!({ "user_id": "u2", "at": format!("2026-01-02T{hour}:00:00Z") });
        project.cluster.http().ingest("raw.events", &late.to_string()).unwrap();
        project.derived(&["status", "--wait", "app.totals"]).ok();
        assert!(project.sql("select sum(events) as n from app.totals").contains(events));
    }
}

#[test]
fn runs_are_told_ordered_and_ended() {
    let project = Project::served();
    let told = project.derived(&["logs", "app.daily"]).ok();
    assert!(told.contains("of app.daily: published") && told.contains("300 rows of raw.events@"), "{told}");
    let backfill = ["backfill", "app.daily", "--from", "2026-01-01", "--to", "2026-01-03", "--hold-downstream", "--wait"];
    assert!(project.derived(&backfill).ok().contains("2 windows published anew"));
    project.derived(&["invalidate", "--select", "app.daily", "--from", "2026-01-06"]).ok();
    project.fresh();
    let runs = project.derived(&["runs", "app.daily"]).ok();
    assert!(runs.contains("backfill") && runs.contains("2026-01-01 … 2026-01-03") && runs.contains("late data"), "{runs}");
    let chosen = |terms: &str| project.derived(&["runs", "--select", terms]).ok();
    assert!(chosen("app.daily+").contains("app.totals") && !chosen("+app.daily").contains("app.totals"));
    assert!(project.derived(&["runs", "--json"]).ok().contains(r#""under_way": []"#));

    // A test that fails names the rows by their keys.
    project.write(
        "derived/picky.yaml",
        &DAILY.replace("app.daily", "app.picky").replace("window:", "retries: 0\ncolumns: {events: {tests: [{range: {max: 9}}]}}\nwindow:"),
    );
    project.derived(&["apply"]).ok();
    project.derived(&["status", "--wait", "app.picky"]).fails_with(&["events is at most 9", "user_id = 'u"]);
    let told = wait_for("the log of a failed run", || Some(project.derived(&["logs", "app.picky"])).filter(|f| f.code == Some(2)));
    assert!(told.out.contains("failed") && told.out.contains("user_id = 'u"), "{}", told.out);

    // Far more rows than anybody waits for.
    let endless = "name: app.endless\nkey: {partition: [n]}\nsql: |\n  select count(*) as n from raw.events a, raw.events b, raw.events c, raw.events d\n  where a.cents + b.cents + c.cents + d.cents = 7 and a.at < b.at\n";
    project.write("derived/endless.yaml", endless);
    project.derived(&["apply"]).ok();
    let http = project.cluster.http();
    let run = wait_for("an endless run", || http.get("/v1/runs?table=app.endless")["under_way"][0]["run"].as_u64());
    assert_eq!(project.derived(&["cancel", &run.to_string()]).code, Some(2));
    assert_eq!(project.derived(&["cancel", "app.endless"]).code, Some(0), "none is left");
    let again = project.derived(&["cancel", &run.to_string()]);
    assert!(again.code == Some(0) && again.out.contains("already cancelled"), "{again:?}");
    project.derived(&["cancel", &u32::MAX.to_string()]).fails_with(&["not under way"]);
    let cancelled = || http.get(&format!("/v1/runs/{run}"))["run"]["status"].as_str().map(str::to_owned);
    assert_eq!(
        wait_for("its log", || http
            .try_get(&format!("/v1/runs/{run}"))
            .ok()
            .filter(|(status, _)| *status == 200)
            .and_then(|_| cancelled())),
        "cancelled"
    );
    assert!(project.derived(&["status", "app.endless"]).ok().contains("paused"));
}

#[test]
fn what_is_not_applied_is_looked_at_over_the_clusters_rows() {
    let project = Project::served();
    assert_eq!(project.derived(&["audit"]).code, Some(0));
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    // It reads a table that is changed, and one that is new.
    project.write(
        "derived/new.yaml",
        "name: app.new\nkey: {partition: [day]}\nsql: select day, sum(events) as events from app.daily group by 1\n",
    );
    project.write("derived/all.yaml", "name: app.all\nkey: {partition: [n]}\nsql: select sum(events) as n from app.new\n");
    let shown = project.derived(&["preview", "app.all"]).ok();
    assert!(shown.contains("600") && shown.contains("nothing was written"), "{shown}");
    let shown = project.derived(&["preview", "app.daily", "--window", "2026-01-02", "--limit", "3"]).ok();
    assert!(shown.contains("2026-01-02") && shown.contains("(3 rows"), "{shown}");
    project.derived(&["preview", "app.daily", "--window", "2026-01-02T05:00:00Z"]).fails_with(&["no window begins"]);
    assert!(project.sql("select sum(events) as n from app.daily").contains("300"));
    let plan = |select: &str| project.derived(&["plan", "--select", select]);
    let changed = project.derived(&["validate", "--select", "changed"]).ok();
    assert!(changed.contains("app.daily: valid") && !changed.contains("app.totals"), "{changed}");
    assert!(plan("changed").out.contains("app.daily") && plan("changed").out.contains("30 rows now"), "{}", plan("changed").out);
    plan("app.all").fails_with(&["select '+app.all'"]);
    project.derived(&["apply", "--select", "app.new"]).ok();
    project.fresh();
    assert!(project.sql("select sum(events) as n from app.new").contains("300"), "of the table as it serves");
}

#[test]
fn a_changed_seed_is_tried_beside_production() {
    let project = Project::served();
    std::fs::create_dir(project.dir.path().join("seeds")).unwrap();
    project.write("seeds/names.csv", "user_id,name\nu1,ann\nu2,bob\n");
    project.write(
        "derived/named.yaml",
        "name: app.named\nkey: {partition: [user_id], unique: [user_id]}\nsql: select t.user_id, n.name, t.events from app.totals t join seeds.names n on n.user_id = t.user_id\n",
    );
    project.derived(&["apply"]).ok();
    project.fresh();
    project.write("seeds/names.csv", "user_id,name\nu1,ann\nu2,bill\n");
    let done = project.derived(&["ci", "--out", "report.md"]);
    assert_eq!(done.code, Some(2), "{done:?}");
    let report = std::fs::read_to_string(project.dir.path().join("report.md")).unwrap();
    for word in
        ["ready", "| changed | `seeds.names` |", "| `seeds.names` | 1 row changed (name: 1)", "| `app.named` | 1 row changed (name: 1)"]
    {
        assert!(report.contains(word), "no '{word}' in\n{report}");
    }
    assert!(!project.derived(&["env", "list"]).ok().contains("ci_"), "it cleans up");
    assert!(project.sql("select name from app.named where user_id = 'u2'").contains("bob"), "production has not seen it");
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_pull_request_is_built_beside_production_compared_and_followed() {
    let project = Project::served();
    assert_eq!(project.derived(&["ci", "--out", "same.md"]).code, Some(0));
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) + case when user_id = 'u1' then 1 else 0 end"));
    let done = project.derived(&["ci", "--out", "report.md"]);
    assert_eq!(done.code, Some(2), "{done:?}");
    let report = std::fs::read_to_string(project.dir.path().join("report.md")).unwrap();
    for word in ["ready", "| changed | `app.daily` |", "| `app.daily` | 3 rows changed (events: 3)", "| `app.totals` | 1 row changed"] {
        assert!(report.contains(word), "no '{word}' in\n{report}");
    }
    assert!(!project.derived(&["env", "list"]).ok().contains("ci_"), "it cleans up");
    project.derived(&["apply", "--env", "dev"]).ok();
    project.fresh();
    let chosen = project.derived(&["diff", "prod", "dev", "--select", "+app.daily"]);
    assert!(chosen.out.contains("app.daily") && !chosen.out.contains("app.totals"), "{chosen:?}");
    project.derived(&["diff", "prod", "dev", "app.daily", "app.typo"]).fails_with(&["app.typo"]);
    assert_eq!(project.derived(&["diff", "prod", "dev", "--select", "app__dev.daily"]).code, Some(2));
    let differs = project.derived(&["diff", "prod", "dev", "app.daily", "--values"]);
    assert!(differs.code == Some(2) && differs.out.contains("user_id = 'u1'") && differs.out.contains("\"events\":11"), "{differs:?}");
    assert!(project.sql("select sum(events) as n from app.daily").contains("300"));

    if !crate::support::tools::has("git", "the end of a_pull_request_is_built_beside_production_compared_and_followed") {
        return;
    }
    // A cluster that follows a repository applies what is harmless, and asks for the rest.
    let git = |arguments: &[&str]| {
        let identity = ["-c", "user.name=Ann", "-c", "user.email=ann@example.org"];
        let mut command = std::process::Command::new("git");
        Finished::of(command.current_dir(project.dir.path()).args(identity).args(arguments)).ok()
    };
    git(&["init", "-q", "-b", "main"]);
    git(&["add", "sources", "derived"]);
    git(&["commit", "-qm", "Count u1 once more"]);
    let repository = project.dir.path().display().to_string();
    let sync = |more: &[&str]| project.derived(&[&["sync", "--git", &repository, "--once"], more].concat());
    let waits = sync(&[]);
    assert!(
        waits.code == Some(2) && waits.out.contains("Count u1 once more, Ann") && waits.out.contains("app.daily is changed"),
        "{waits:?}"
    );
    let commit = git(&["rev-parse", "HEAD"]);
    let line: Value = serde_json::from_str(&sync(&["--json"]).out).unwrap();
    assert_eq!((&line["commit"], &line["fate"]), (&json!(commit.trim()), &json!("waits")));
    assert!(sync(&["--approve", commit.trim()]).out.contains("is applied"));
    assert_eq!(sync(&[]).code, Some(0));
    let applied = format!("by Ann <ann@example.org>, commit {}: Count u1 once more", commit.trim());
    wait_for("whose change it was", || project.derived(&["show", "app.daily"]).out.contains(&applied).then_some(()));
    project.fresh();
    assert!(project.sql("select sum(events) as n from app.daily").contains("303"));
    project.write(
        "derived/new.yaml",
        "name: app.new\nkey: {partition: [day]}\nsql: select day, sum(events) as events from app.daily group by 1\n",
    );
    git(&["add", "derived"]);
    git(&["commit", "-qm", "Sum up days"]);
    let line: Value = serde_json::from_str(&sync(&["--json"]).out).unwrap();
    assert_eq!(line["fate"], "applied", "a new table is harmless");

    std::fs::remove_dir_all(project.dir.path().join("sources")).unwrap();
    assert_eq!(project.derived(&["sources", "pull"]).code, Some(2));
    assert_eq!(project.derived(&["plan"]).code, Some(0), "as they were");
}

#[test]
fn ci_tells_of_a_removed_file_where_such_are_retired() {
    let project = Project::served();
    std::fs::remove_file(project.dir.path().join("derived/totals.yaml")).unwrap();
    let report = project.derived(&["ci", "--prune"]);
    assert!(report.code == Some(2) && report.out.contains("| removed | `app.totals` |"), "{report:?}");
}

#[test]
fn an_order_that_is_wrong_in_a_part_does_nothing() {
    let project = Project::served();
    let (status, said) = project.cluster.http().post("/v1/derived/app.daily/backfill?from=2026-01-02", &json!({})).unwrap();
    assert!(status == 400 && said.to_string().contains("JSON body"), "{said}");
    assert_eq!(project.cluster.http().try_get("/v1/runs?status=fine").unwrap().0, 400);
    project.derived(&["pause", "app.daily", "app.nope"]).fails_with(&["app.nope"]);
    assert_eq!(project.cluster.http().get("/v1/derived/app.daily")["paused"], false);
}

#[test]
fn ci_holds_a_new_test_against_the_rows_that_there_are() {
    let project = Project::served();
    for (most, code, says) in [(1000, 2, ": ready"), (1, 1, "test 'events is at most 1' does not hold for 30 rows")] {
        project.write("derived/daily.yaml", &format!("{DAILY}columns: {{events: {{tests: [{{range: {{max: {most}}}}}]}}}}\n"));
        let report = project.derived(&["ci"]);
        assert!(report.code == Some(code) && report.out.contains(says), "{report:?}");
    }
}

#[test]
fn declared_bounds_are_checked_on_the_rows_of_the_cluster() {
    let project = Project::served();
    let sql = "select user_id, day, avg(events) over (partition by user_id order by day rows 2 preceding) + count(*) over (partition by user_id order by day rows 2 preceding) as n from app.daily";
    for (back, code, says) in [("1d", 1, "2026-01-03 … 2026-01-07: rows differ"), ("4d", 0, "derived/rolling.yaml: holds")] {
        let head = DAILY.replace("app.daily", "app.rolling");
        let head = head.split_once("sql:").unwrap().0;
        project.write("derived/rolling.yaml", &format!("{head}inputs: {{app.daily: {{back: {back}}}}}\nsql: {sql}\n"));
        let done = project.derived(&["test", "--bounds"]);
        assert!(done.code == Some(code) && done.out.contains(says), "{done:?}");
    }
    // What the cluster does not have yet is no fault of the bounds.
    project.write("sources/others.yaml", &EVENTS.replace("raw.events", "raw.others"));
    project.write("derived/other.yaml", &DAILY.replace("app.daily", "app.other").replace("raw.events", "raw.others"));
    let rolling = std::fs::read_to_string(project.dir.path().join("derived/rolling.yaml")).unwrap();
    project.write("derived/rolling.yaml", &rolling.replace("app.daily", "app.other"));
    let done = project.derived(&["test", "--bounds"]);
    assert!(done.code == Some(0) && done.err.contains("app.rolling are not checked"), "{done:?}");
}

#[test]
fn a_test_that_is_written_from_a_cluster_has_no_private_values_unasked() {
    let project = Project::served();
    project.write("sources/events.yaml", &EVENTS.replace("cents: int64", "cents: {type: int64, tags: [money]}"));
    assert_eq!(project.derived(&["test", "--create", "app.daily", "--window", "2026-01-02"]).code, Some(0));
    let written = std::fs::read_to_string(project.dir.path().join("tests/app_daily_2026-01-02.yaml")).unwrap();
    assert!(written.contains("user_id") && !written.contains("cents"), "{written}");
    project.write("derived/daily.yaml", &DAILY.replace("raw.events", "raw.events where cents >= 0"));
    let made = project.derived(&["test", "--create", "app.daily", "--window", "2026-01-03"]);
    assert!(made.err.contains("privacy tags") && made.err.contains("raw.events.cents"), "{made:?}");
}

#[test]
fn a_rebuilt_table_serves_when_the_wait_for_it_ends() {
    let (project, mut yaml) = (Project::served(), DAILY.to_owned());
    for (column, wait) in [("low", &["status", "--wait"][..]), ("high", &["status", "--wait", "app.daily"])] {
        yaml = yaml.replace(" from raw", &format!(", count(cents) as {column} from raw"));
        project.write("derived/daily.yaml", &yaml);
        project.derived(&["apply"]).ok();
        assert!(!project.derived(wait).ok().contains("__next"));
        assert_eq!(project.cluster.http().number(&format!("select sum({column}) as n from app.daily")), 300);
    }
}
