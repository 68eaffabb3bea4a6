//! Fault isolation between derived tables, and runs whose process is killed or paused.
//!
//! When one table is broken, unrelated tables are still applied and updated. The broken table and its readers keep their last good rows.
//! The long form uses 100 tables and the short form 10.

use super::{EVENTS, Project};
use crate::support::{Cluster, Finished, Role, children_running, cpu, short_or_long, signal, stele, wait_for};
use serde_json::json;
use std::fmt::Write;
use std::process::Stdio;

/// The number of tables that do not read the bad table.
fn unrelated_tables() -> usize {
    short_or_long(4, 75)
}

/// The number of tables downstream of the bad table. Four of them read it directly.
fn downstream_tables() -> usize {
    short_or_long(5, 24)
}

/// The table that is furthest downstream of the bad table.
fn last_reader() -> String {
    format!("app.below{}", downstream_tables() - 1)
}

/// Counts events by day, times a number that tells one definition from the next.
fn counts(name: &str, from: &str, factor: usize) -> String {
    let what = if from == "raw.events" { "at::date as day, count(*)" } else { "day, max(events)" };
    format!(
        "name: {name}\nwindow: {{every: day}}\ntime_column: day\nkey: {{partition: [day], unique: [day]}}\nretries: 0\nsql: |\n  select {what} * {factor} as events from {from} group by 1\n"
    )
}

/// A project of many tables, all fresh.
struct ManyTables {
    project: Project,
    events: usize,
    factor: usize,
}

impl ManyTables {
    fn new() -> Self {
        let project = Project { cluster: Cluster::up(), dir: tempfile::tempdir().unwrap() };
        for folder in ["sources", "derived"] {
            std::fs::create_dir(project.dir.path().join(folder)).unwrap();
        }
        project.write("sources/events.yaml", EVENTS);
        for n in 0..unrelated_tables() {
            project.write(&format!("derived/other{n}.yaml"), &counts(&format!("app.other{n}"), "raw.events", 1));
        }
        for n in 0..downstream_tables() {
            let from = if n < 4 { "app.bad".to_owned() } else { format!("app.below{}", n - 4) };
            project.write(&format!("derived/below{n}.yaml"), &counts(&format!("app.below{n}"), &from, 1));
        }
        project.write("derived/bad.yaml", &counts("app.bad", "raw.events", 1));
        project.derived(&["apply"]).ok();
        let mut all = Self { project, events: 0, factor: 1 };
        all.more_events();
        all.project.fresh();
        all
    }

    /// An event a day for three days.
    fn more_events(&mut self) {
        let line = |day: usize| json!({ "user_id": format!("u{}", self.events), "at": format!("2026-01-0{day}T01:00:00Z"), "cents": 1 });
        let lines: String = (1..4).map(|day| line(day).to_string() + "\n").collect();
        assert_eq!(self.project.cluster.http().ingest("raw.events", &lines).unwrap().1["rows"], 3);
        self.events += 3;
    }

    /// So many events of the first day that have these cents.
    fn odd_events(&mut self, events: usize, cents: u64) {
        let line = |n: usize| json!({ "user_id": format!("odd{}", self.events + n), "at": "2026-01-01T02:00:00Z", "cents": cents });
        let lines: String = (0..events).map(|n| line(n).to_string() + "\n").collect();
        assert_eq!(self.project.cluster.http().ingest("raw.events", &lines).unwrap().1["rows"], events);
        self.events += events;
    }

    /// Lets the bad table count in another way, which is right for all events so far.
    fn counts_well_by(&self, sql: &str, settings: &str) {
        self.project.write("derived/bad.yaml", &(settings.to_owned() + &counts("app.bad", "raw.events", 1).replace("count(*)", sql)));
        self.project.derived(&["apply", "--yes"]).ok();
        self.project.fresh();
        assert_eq!([self.events_of("app.bad"), self.events_of(&last_reader())], [self.events as u64; 2], "{sql}");
    }

    /// Events of the first day, as the bad table and the last one that reads it show them.
    fn first_day(&self) -> [u64; 2] {
        ["app.bad".to_owned(), last_reader()].map(|table| self.events_of(&format!("{table} where day = '2026-01-01'")))
    }

    /// The run of the bad table that is under way.
    fn bad_run(&self) -> Option<u64> {
        self.project.cluster.http().get("/v1/derived/app.bad")["status"]["running"]["run"].as_u64()
    }

    /// Changes one of the others, so that there is something to apply beside what is wrong.
    fn change_another(&mut self) {
        self.factor += 1;
        self.project.write("derived/other0.yaml", &counts("app.other0", "raw.events", self.factor));
    }

    /// Waits until all others have all events, the changed one as it was applied last.
    fn others_have_all(&self) {
        let mut query = String::from("select count(*) as n from (");
        for n in 0..unrelated_tables() {
            let factor = if n == 0 { self.factor } else { 1 };
            let and = if n == 0 { "" } else { " union all " };
            write!(query, "{and}select sum(events) / {factor} as n from app.other{n}").unwrap();
        }
        write!(query, ") where n = {}", self.events).unwrap();
        wait_for("the other tables", || Some(self.project.cluster.http().number(&query)).filter(|n| *n == unrelated_tables() as u64));
    }

    fn events_of(&self, table: &str) -> u64 {
        self.project.cluster.http().number(&format!("select sum(events) as n from {table}"))
    }

    /// Waits until the bad table shows this error: up to the runner's next look it shows that of its definition before.
    fn fails_with(&self, says: &str) {
        let http = self.project.cluster.http();
        wait_for(&format!("a failure that says {says}"), || {
            http.get("/v1/derived/app.bad")["status"]["failures"][0]["error"].as_str()?.contains(says).then_some(())
        });
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn whatever_is_wrong_with_one_table_others_are_applied_and_run() {
    cpu::heavy();
    let mut all = ManyTables::new();
    let good = counts("app.bad", "raw.events", 1);
    let wrong = [
        (good.replace("select", "selec"), "derived/bad.yaml:7"),
        (good.replace("time_column: day", "time_column: [day"), "derived/bad.yaml"),
        (good.replace("select", "select {{ nothing }}"), "undefined name"),
    ];
    for (text, says) in wrong {
        all.project.write("derived/bad.yaml", &text);
        all.change_another();
        let applied = all.project.derived(&["apply"]);
        applied.fails_with(&["derived/bad.yaml", says]);
        all.more_events();
        all.others_have_all();
    }
    // What was applied last goes on, and so does what reads it.
    all.project.write("derived/bad.yaml", &good);
    all.project.derived(&["apply"]).ok();
    all.project.fresh();
    assert_eq!((all.events_of("app.bad"), all.events_of(&last_reader())), (9 + 3, 9 + 3));

    let fails = [
        ("count(*) / (sum(cents)::bigint - count(*))", "", "division by zero"),
        ("count(*) + (select length(repeat('x', 900000000 + min(cents))) from raw.events)", "memory: 512MiB\n", "512.0 MiB"),
        (
            "count(*) + (select count(*) from raw.events a, raw.events b, raw.events c, raw.events d, raw.events e, raw.events f, raw.events g, raw.events h, raw.events i, raw.events j, raw.events k, raw.events l)",
            "timeout: 2s\n",
            "`timeout`",
        ),
    ];
    for (sql, more, says) in fails {
        all.project.write("derived/bad.yaml", &(more.to_owned() + &good.replace("count(*)", sql)));
        all.change_another();
        all.project.derived(&["apply", "--yes"]).ok();
        all.fails_with(says);
        all.more_events();
        all.others_have_all();
        assert_eq!((all.events_of("app.bad"), all.events_of(&last_reader())), (12, 12), "the last good rows serve");
    }
    a_row_fails_a_healthy_table(&mut all);
    rows_make_a_healthy_table_run_without_end(&mut all);
}

fn a_row_fails_a_healthy_table(all: &mut ManyTables) {
    let fails = [
        ("count(*) / min(2 - cents)", "", 2, "division by zero"),
        ("count(*) + max(length(repeat('x', cents))) / 1000", "memory: 512MiB\n", 1_000_000_000, "512.0 MiB"),
    ];
    for (sql, settings, cents, says) in fails {
        all.counts_well_by(sql, settings);
        let good = all.first_day();
        all.odd_events(1, cents);
        all.fails_with(says);
        all.more_events();
        all.others_have_all();
        assert_eq!(all.first_day(), good, "the last good rows serve");
    }
}

/// It has no `timeout` of its own, so that nothing but another definition ends its run.
fn rows_make_a_healthy_table_run_without_end(all: &mut ManyTables) {
    let odd = ["a", "b", "c", "d", "e", "f"].map(|name| format!("(select user_id from raw.events where cents = 3) {name}"));
    all.counts_well_by(&format!("count(*) + (select count(*) from {})", odd.join(", ")), "");
    let good = all.first_day();
    all.odd_events(300, 3);
    let endless = wait_for("the endless run", || all.bad_run());
    all.more_events();
    all.others_have_all();
    assert_eq!(all.bad_run(), Some(endless), "the others have published while it was under way");
    assert_eq!(all.first_day(), good, "the last good rows serve");
    all.counts_well_by("count(*)", "");
}

/// A table that takes long to compute: all pairs of events for each event.
const SLOW: &str = "name: app.slow
key: {partition: [n], unique: [n]}
sql: select count(*) as n from raw.events a, raw.events b, raw.events c
";

/// Waits until the run of a table is with a worker.
fn wait_running(project: &Project, table: &str) {
    let http = project.cluster.http();
    wait_for("a run to begin", || http.get(&format!("/v1/derived/{table}"))["status"]["running"].is_object().then_some(()));
}

#[test]
fn a_run_whose_process_is_killed_fails_alone() {
    let mut project = Project::served();
    let endless = SLOW.replace("raw.events c", "raw.events c, raw.events d, raw.events e, raw.events f") + "retries: 0\n";
    project.write("derived/slow.yaml", &endless);
    project.derived(&["apply"]).ok();
    wait_running(&project, "app.slow");
    // A kill looks like a lack of memory, so the run fails only with its last attempt.
    let (http, mut killed) = (project.cluster.http(), std::collections::HashSet::new());
    let error = wait_for("the failure", || {
        let workers = project.cluster.workers(Role::Gateway);
        workers.into_iter().filter(|worker| killed.insert(*worker)).for_each(|worker| signal(worker, "KILL"));
        http.get("/v1/derived/app.slow")["status"]["failures"][0]["error"].as_str().map(ToOwned::to_owned)
    });
    assert!(error.contains("killed") && error.contains("2.0 GiB (`memory`"), "{error}");
    let more = json!({ "user_id": "u1", "at": "2026-01-01T23:00:00Z", "cents": 1 });
    http.ingest("raw.events", &(more.to_string() + "\n")).unwrap();
    wait_for("the others to go on", || (http.number("select sum(events) as n from app.totals") == 301).then_some(()));
}

#[test]
#[ignore = "long: run by .ci/long"]
fn endless_first_builds_keep_no_other_table_waiting() {
    crate::support::cpu::heavy();
    let project = Project::served();
    let endless = "with recursive up as (select 1 as n from raw.events union all select n from up) select count(*) as n from up";
    for number in 0..10 {
        project.write(&format!("derived/endless{number}.yaml"), &format!("name: app.endless{number}\nsql: {endless}\n"));
    }
    project.derived(&["apply"]).ok();
    let http = project.cluster.http();
    wait_for("a table to say what it waits for", || http.get("/v1/derived").to_string().contains("it waits for a worker").then_some(()));
    project.write("derived/small.yaml", "name: app.small\nsql: select count(*) as n from raw.events\n");
    project.derived(&["apply"]).ok();
    let more = json!({ "user_id": "u1", "at": "2026-01-01T23:00:00Z", "cents": 1 });
    http.ingest("raw.events", &(more.to_string() + "\n")).unwrap();
    for query in ["select sum(events) as n from app.totals", "select coalesce(max(n), 0) as n from app.small"] {
        wait_for(query, || (http.number(query) == 301).then_some(()));
    }
}

#[test]
fn a_runner_that_wakes_after_others_have_taken_over_changes_nothing() {
    let mut project = Project::on(Cluster::three());
    project.cluster.without_runs();
    project.write("derived/slow.yaml", &SLOW.replace("raw.events c", "raw.events c where a.cents < 30"));
    project.derived(&["apply"]).ok();
    let masters = project.cluster.address(Role::Master);
    let mut updater = stele().args(["updater", "--table", "app.slow", "--masters", &masters]).spawn().unwrap();
    // It starts its worker once it has claimed the table.
    let worker = wait_for("a worker", || children_running(updater.id(), "worker").first().copied());
    let both = [worker, updater.id()];
    both.iter().for_each(|process| signal(*process, "STOP"));
    project.cluster.end(Role::Gateway);
    project.cluster.restart(Role::Gateway);
    project.cluster.wait_ready();
    project.fresh();
    both.iter().for_each(|process| signal(*process, "CONT"));
    assert!(updater.wait().unwrap().success());
    project.fresh();
    assert_eq!(project.cluster.http().get("/v1/derived/app.slow")["status"]["version"], 1);
    assert!(project.sql("select n from app.slow").contains("2700000"));
    assert_eq!(project.derived(&["verify"]).code, Some(0));
}

#[test]
fn an_updater_runs_its_table_where_no_gateway_does() {
    let mut project = Project::on(Cluster::three());
    project.cluster.without_runs();
    let more = json!({ "user_id": "u1", "at": "2026-01-01T23:00:00Z", "cents": 1 });
    project.cluster.http().ingest("raw.events", &(more.to_string() + "\n")).unwrap();
    let masters = project.cluster.address(Role::Master);
    let update = |table: &str| Finished::of(stele().args(["updater", "--table", table, "--masters", &masters]));
    assert!(update("app.totals").ok().contains("version 1"), "what it reads has not moved yet");
    assert!(update("app.daily").ok().contains("app.daily: fresh, version 2"));
    assert!(update("app.totals").ok().contains("app.totals: fresh, version 2"));
    assert!(project.sql("select sum(events) as n from app.totals").contains("301"));
    update("app.dally").fails_with(&["app.dally"]);
}

#[test]
fn an_updater_that_watches_ends_when_its_table_is_removed() {
    let mut project = Project::on(Cluster::three());
    project.cluster.without_runs();
    project.write("derived/number.yaml", "name: app.number\nkey: {partition: [n]}\nsql: select count(*) as n from raw.events\n");
    project.derived(&["apply"]).ok();
    let masters = project.cluster.address(Role::Master);
    let mut command = stele();
    command.args(["updater", "--watch", "--table", "app.number", "--masters", &masters]).stdout(Stdio::piped());
    let mut updater = command.spawn().unwrap();
    wait_for("the updater to run its table", || project.run(&["sql", "select n from app.number"]).out.contains("300").then_some(()));
    std::fs::remove_file(project.dir.path().join("derived/number.yaml")).unwrap();
    project.derived(&["apply", "--prune", "--yes"]).ok();
    assert!(wait_for("the updater to end", || updater.try_wait().unwrap()).success());
    let said = String::from_utf8(updater.wait_with_output().unwrap().stdout).unwrap();
    assert!(said.contains("app.number: the table was removed or renamed"), "{said}");
}
