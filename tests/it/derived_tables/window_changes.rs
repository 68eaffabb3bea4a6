//! Changes to a table's windows while it serves.

use super::{EVENTS, Project};
use crate::support::wait_for;

const HOURLY: &str = "window: {every: hour}\ntime_column: hour\n";
const DAILY: &str = "window: {every: day}\ntime_column: hour\n";
const WEEKLY: &str = "window: {every: week}\ntime_column: hour\n";
const EAGER: &str = "window: {every: day}\ntime_column: hour\neager: true\n";

fn define(project: &Project, name: &str, windows: &str, columns: &str) {
    let sql = format!("select date_trunc('hour', at) as hour, count(*) as n{columns} from raw.events group by 1");
    project.write(&format!("derived/{name}.yaml"), &format!("name: app.{name}\n{windows}key: {{unique: [hour]}}\nsql: {sql}\n"));
}

/// A project in which `app.a` is built with these windows.
fn serving(windows: &str) -> Project {
    let project = Project::served();
    define(&project, "a", windows, "");
    project.derived(&["apply"]).ok();
    project.fresh();
    project
}

/// Declares a retention for the events. All of them are older.
fn declare_retention(project: &Project, seconds: u32) {
    project.write("sources/events.yaml", &format!("{EVENTS}families: {{data: {{gc: {{max_age_seconds: {seconds}}}}}}}\n"));
}

fn expire_events(project: &Project, seconds: u32) {
    declare_retention(project, seconds);
    project.derived(&["apply", "--yes"]).ok();
}

#[test]
#[ignore = "long: run by .ci/long"]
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
    let project = serving("");
    project.derived(&["pause", "app.a"]).ok();
    expire_events(&project, 864_000);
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

#[test]
fn a_frozen_or_future_range_gets_a_warning() {
    let project = Project::served();
    assert_eq!(project.derived(&["invalidate", "app.daily"]).err, "");
    expire_events(&project, 864_000);
    for (from, warning) in [("2026-01-02", "are frozen"), ("2999-01-01", "in the future")] {
        let done = project.derived(&["backfill", "app.daily", "--from", from]);
        assert!(done.code == Some(0) && done.err.contains(warning), "{done:?}");
    }
}

#[test]
fn a_table_loses_its_frozen_rows_with_its_windows_only_by_consent() {
    let project = serving(DAILY);
    expire_events(&project, 864_000);
    define(&project, "a", "", "");
    project.derived(&["apply", "--yes"]).fails_with(&["keep its `window`"]);
    project.derived(&["apply", "--yes", "--keep-frozen"]).fails_with(&["keep its `window`"]);
    project.derived(&["apply", "--yes", "--env", "dev"]).ok();
    project.fresh();
    project.derived(&["promote", "dev"]).fails_with(&["keep its `window`"]);
    assert!(project.sql("select sum(n) from app.a").contains("300"));
    project.derived(&["apply", "--yes", "--drop-frozen"]).ok();
    project.fresh();
    assert!(!project.sql("select sum(n) from app.a").contains("300"));
}

#[test]
fn kept_rows_survive_other_window_boundaries() {
    let project = Project::served();
    // The events begin on a Thursday, at midnight UTC.
    let changes = [("a", WEEKLY), ("b", "window: {every: day, zone: Asia/Tokyo}\ntime_column: hour\n")];
    for (name, _) in changes {
        define(&project, name, DAILY, "");
    }
    project.derived(&["apply"]).ok();
    project.fresh();
    expire_events(&project, 864_000);
    for (name, windows) in changes {
        define(&project, name, windows, ", sum(cents) as cents");
    }
    project.derived(&["apply", "--yes", "--keep-frozen"]).ok();
    project.fresh();
    for (name, _) in changes {
        assert!(project.sql(&format!("select sum(n) from app.{name} where cents is null")).contains("300"), "{name}");
    }
}

#[test]
fn a_retention_that_is_shortened_in_the_same_apply_freezes_windows() {
    let project = serving(DAILY);
    declare_retention(&project, 864_000);
    define(&project, "a", WEEKLY, ", sum(cents) as cents");
    project.derived(&["apply", "--yes"]).fails_with(&["cannot be recomputed"]);
    project.derived(&["apply", "--yes", "--keep-frozen"]).ok();
    project.fresh();
    assert!(project.sql("select sum(n) from app.a where cents is null").contains("300"));
}

#[test]
fn a_longer_retention_warns_of_frozen_windows_once_the_rows_cannot_return() {
    let project = Project::served();
    expire_events(&project, 8_640_000);
    expire_events(&project, 864_000);
    declare_retention(&project, 8_640_000);
    let warns = || format!("{:?}", project.derived(&["plan"])).contains("such as those of app.daily before");
    assert!(!warns(), "the grace period keeps the rows");
    project.run(&["admin", "compact", "raw.events"]).ok();
    wait_for("the warning", || warns().then_some(()));
}

/// Deletes the events by a retention, and removes the retention.
fn lose_events(project: &Project) {
    expire_events(project, 864_000);
    project.run(&["admin", "flush", "raw.events"]).ok();
    project.run(&["admin", "compact", "raw.events"]).ok();
    project.write("sources/events.yaml", EVENTS);
    project.derived(&["apply", "--yes"]).ok();
    // A compaction keeps the cells of recent writes.
    project.run(&["sql", "--write", "delete from raw.events where cents >= 0"]).ok();
}

/// Adds an event on each day, and checks the number of events that `app.a` then counts.
fn assert_count_after(project: &Project, days: &[&str], count: u32) {
    for day in days {
        project
            .run(&["sql", "--write", &format!("insert into raw.events (user_id, at, cents) values ('late', '{day}T12:00:00Z', 1)")])
            .ok();
    }
    project.fresh();
    let found = project.sql("select '<' || sum(n) || '>' as n from app.a");
    assert!(found.contains(&format!("<{count}>")), "expected {count}: {found}");
}

#[test]
fn a_longer_retention_leaves_published_windows_frozen_until_they_are_unfrozen() {
    let project = serving(DAILY);
    lose_events(&project);
    project.derived(&["backfill", "app.a", "--wait"]).ok();
    // The second day precedes all published windows.
    assert_count_after(&project, &["2026-01-02", "2025-12-30"], 301);
    assert!(project.derived(&["status", "app.a"]).ok().contains("--unfreeze"));
    project.derived(&["backfill", "app.a", "--from", "2026-01-02", "--to", "2026-01-03", "--unfreeze", "--wait"]).ok();
    assert_count_after(&project, &["2026-01-03"], 252);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn windows_stay_frozen_through_rebuilds_after_a_longer_retention() {
    let project = serving(DAILY);
    lose_events(&project);
    for columns in [", sum(cents) as cents", ", max(cents) as most"] {
        define(&project, "a", DAILY, columns);
        project.derived(&["apply", "--yes"]).fails_with(&["cannot be recomputed"]);
        project.derived(&["apply", "--yes", "--keep-frozen"]).ok();
        assert_count_after(&project, &["2026-01-02"], 300);
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_reader_that_returns_after_a_longer_retention_keeps_its_frozen_rows() {
    let project = serving(DAILY);
    expire_events(&project, 864_000);
    project.run(&["admin", "compact", "raw.events"]).ok();
    let backups = tempfile::tempdir().unwrap();
    let location = format!("file://{}", backups.path().display());
    project.run(&["admin", "backup", "app.a", &location]).ok();
    let prune = || project.derived(&["apply", "--yes", "--prune"]).ok();
    std::fs::remove_file(project.dir.path().join("derived/a.yaml")).unwrap();
    prune();
    project.write("sources/events.yaml", EVENTS);
    project.run(&["table", "change", project.dir.path().join("sources/events.yaml").to_str().unwrap()]).ok();
    project.derived(&["rollback"]).ok();
    assert_count_after(&project, &["2026-01-02"], 300);
    prune();
    project.run(&["admin", "restore", &location, "app.a"]).ok();
    assert_count_after(&project, &["2026-01-03"], 300);
}

#[test]
fn a_backup_from_before_a_temporary_retention_keeps_the_results_of_expired_rows() {
    let (project, backups) = (serving(DAILY), tempfile::tempdir().unwrap());
    let location = format!("file://{}", backups.path().display());
    project.run(&["admin", "backup", "app.a", &location]).ok();
    std::fs::remove_file(project.dir.path().join("derived/a.yaml")).unwrap();
    project.derived(&["apply", "--yes", "--prune"]).ok();
    lose_events(&project);
    project.run(&["admin", "restore", &location, "app.a"]).ok();
    assert_count_after(&project, &["2026-01-03"], 300);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_materialized_view_keeps_its_frozen_rows_when_a_column_of_its_input_is_renamed() {
    let project = Project::served();
    let write = |sql: &str| project.run(&["sql", "--write", sql]);
    write("create table ev (id int, at timestamptz, v int, primary key (id, at)) with (time_column = at)").ok();
    write("insert into ev values (1, now() - interval '9 days', 4711)").ok();
    let view = "materialized view m with (window = '{every: day}', time_column = day) as select at::date as day";
    write(&format!("create {view}, sum(v) as v from ev group by 1")).ok();
    write("alter table ev set (families = '{data: {gc: {max_age_seconds: 259200}}}')").ok();
    write("alter table ev rename v to w").ok();
    project.fresh();
    assert!(project.sql("select v from public.m").contains("4711"));
    write(&format!("create or replace {view}, max(w) as v from ev group by 1")).fails_with(&["stele derived adopt"]);
}

#[test]
fn a_reader_keeps_its_frozen_rows_when_its_input_is_replaced_by_one_that_keeps_more() {
    let project = Project::served();
    let sql = "select hour, sum(n) as n from app.middle group by 1";
    let reader = format!("name: app.a\n{DAILY}key: {{unique: [hour]}}\nsql: {sql}\n");
    project.write("derived/a.yaml", &reader);
    for keep in ["", "keep: 10d\n"] {
        define(&project, "middle", &format!("{DAILY}{keep}"), "");
        project.derived(&["apply", "--yes"]).ok();
        project.fresh();
    }
    expire_events(&project, 864_000);
    define(&project, "middle", DAILY, ", sum(cents) as cents");
    project.write("derived/a.yaml", &format!("{reader}description: Events by hour\n"));
    project.derived(&["apply", "--yes", "--keep-frozen"]).ok();
    project.fresh();
    project.derived(&["backfill", "app.a", "--wait"]).ok();
    assert_count_after(&project, &[], 300);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_retention_that_is_taken_back_in_its_grace_period_freezes_nothing() {
    let project = serving(DAILY);
    expire_events(&project, 864_000);
    project.derived(&["rollback"]).ok();
    assert_count_after(&project, &["2026-01-02"], 301);
}

#[test]
fn a_window_that_freezes_before_it_is_complete_cannot_be_kept() {
    let project = serving(EAGER);
    expire_events(&project, 1);
    define(&project, "a", WEEKLY, ", sum(cents) as cents");
    project.derived(&["apply", "--yes", "--keep-frozen"]).fails_with(&["frozen before it is complete"]);
}

#[test]
fn a_later_start_warns_of_the_earlier_rows_or_drops_them() {
    let project = serving(DAILY);
    define(&project, "a", &format!("{DAILY}start: 2026-01-04\n"), "");
    let plan = project.derived(&["plan"]);
    assert!(format!("{plan:?}").contains("its rows before 2026-01-04T00:00:00Z stay"), "{plan:?}");
    project.derived(&["apply", "--yes", "--drop-frozen"]).ok();
    project.fresh();
    assert!(project.sql("select sum(n) from app.a").contains("150"));
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_backfill_does_not_wait_for_the_open_window_of_a_table_that_was_eager() {
    let project = serving(EAGER);
    define(&project, "a", DAILY, "");
    let applied = project.derived(&["apply"]);
    assert!(format!("{applied:?}").contains("not updated until their window is complete"), "{applied:?}");
    project.derived(&["backfill", "app.a", "--hold-downstream"]).ok();
    wait_for("the end of the backfill", || (!project.derived(&["status", "--json"]).out.contains("holds_downstream")).then_some(()));
}

#[test]
fn a_replacement_without_a_window_to_compute_says_so() {
    let project = serving("");
    define(&project, "a", &format!("{DAILY}start: 2999-01-01\n"), "");
    project.derived(&["apply", "--yes"]).ok();
    project.derived(&["status", "--wait"]).fails_with(&["has no window to compute yet"]);
}
