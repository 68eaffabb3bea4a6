//! Changes to a table's windows while it serves.

use super::{EVENTS, Project};
use crate::support::wait_for;

const HOURLY: &str = "window: {every: hour}\ntime_column: hour\n";
const DAILY: &str = "window: {every: day}\ntime_column: hour\n";
const EAGER: &str = "window: {every: day}\ntime_column: hour\neager: true\n";

fn define(project: &Project, name: &str, windows: &str, columns: &str) {
    let sql = format!("select date_trunc('hour', at) as hour, count(*) as n{columns} from raw.events group by 1");
    project.write(&format!("derived/{name}.yaml"), &format!("name: app.{name}\n{windows}key: {{unique: [hour]}}\nsql: {sql}\n"));
}

#[test]
fn a_table_with_other_windows_is_promoted_under_an_old_watermark() {
    let project = Project::served();
    project.write("last.csv", "user_id,at,cents\nu1,2026-01-06T08:00:00Z,0\n");
    let file = project.dir.path().join("last.csv");
    project.run(&["ingest", "raw.events", file.to_str().unwrap(), "--complete-until", "2026-01-07T09:00:00Z"]).ok();
    let changes = [("a", "", EAGER), ("b", "", DAILY), ("c", HOURLY, DAILY), ("d", EAGER, DAILY), ("e", EAGER, HOURLY)];
    for (name, before, _) in changes {
        define(&project, name, before, "");
    }
    project.derived(&["apply"]).ok();
    project.fresh();
    for (name, _, after) in changes {
        define(&project, name, after, ", sum(cents) as cents");
    }
    let plan = project.derived(&["plan", "--select", "app.a"]).out;
    assert!(plan.contains("; 1 window to recompute"), "{plan}");
    project.derived(&["apply", "--yes"]).ok();
    project.fresh();
    for (name, ..) in changes {
        assert!(project.sql(&format!("select sum(cents) from app.{name}")).contains("44850"), "{name}");
    }
    let typo = project.run(&["sql", "select * from other.a"]);
    assert!(typo.err.contains("'app.a'") && !typo.err.contains("undo"), "{typo:?}");
}

#[test]
fn a_table_that_gains_windows_keeps_the_results_of_expired_rows_from_its_start() {
    let project = Project::served();
    define(&project, "a", "", "");
    project.derived(&["apply"]).ok();
    project.fresh();
    project.derived(&["pause", "app.a"]).ok();
    project.write("sources/events.yaml", &format!("{EVENTS}families: {{data: {{gc: {{max_age_seconds: 864000}}}}}}\n"));
    project.derived(&["apply", "--yes"]).ok();
    define(&project, "a", DAILY, "");
    project.derived(&["apply", "--yes"]).fails_with(&["the oldest windows cannot be recomputed"]);
    project.derived(&["apply", "--yes", "--keep-frozen"]).fails_with(&["set `start`"]);
    define(&project, "a", &format!("{DAILY}start: 2026-01-01\n"), ", sum(cents) as cents");
    project.derived(&["apply", "--yes", "--keep-frozen"]).ok();
    project.derived(&["resume", "app.a"]).ok();
    wait_for("the promotion", || (project.run(&["sql", "select cents from app.a"]).code == Some(0)).then_some(()));
    assert!(project.sql("select sum(n) from app.a").contains("300"));
}

#[test]
fn a_range_for_a_table_without_windows_gets_a_warning() {
    let project = Project::served();
    for command in ["backfill", "invalidate"] {
        let done = project.derived(&[command, "app.daily", "app.totals", "--from", "2026-01-02"]);
        assert!(done.code == Some(0) && done.err.contains("app.totals has no windows") && !done.err.contains("app.daily"), "{done:?}");
    }
}
