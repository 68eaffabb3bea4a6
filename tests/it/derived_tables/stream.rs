//! Waiting, promotion and backfill under continuous ingest, when no table is ever fully up to date.

use super::{DAILY, Project};
use crate::support::{cpu, short_or_long, wait_for};
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const COMPARE_AGAIN: &str = "compare again when it has caught up";

/// Tells the writer to end, also when the test fails.
pub(super) struct Stop<'a>(pub(super) &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Project {
    fn events_in(&self, table: &str) -> u64 {
        let text = self.sql(&format!("select sum(events) as n from {table}"));
        text.lines().find_map(|line| line.trim().parse().ok()).unwrap()
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn tables_keep_up_and_are_waited_for_and_promoted_while_rows_keep_coming() {
    cpu::heavy();
    let project = Project::served();
    for (name, input) in [("third", "totals"), ("fourth", "third")] {
        let sql = format!("select user_id, events from app.{input}");
        project.write(
            &format!("derived/{name}.yaml"),
            &format!("name: app.{name}\nkey: {{partition: [user_id], unique: [user_id]}}\nsql: {sql}\n"),
        );
    }
    project.derived(&["apply"]).ok();
    project.fresh();
    let (http, sent, stop) = (project.cluster.http(), AtomicU64::new(300), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let n = sent.load(Ordering::Relaxed);
                let line = json!({ "user_id": format!("u{}", n % 10), "at": format!("2026-01-03T12:00:00.{n:06}Z") });
                assert_eq!(http.ingest("raw.events", &line.to_string()).unwrap().0, 200);
                sent.fetch_add(1, Ordering::Relaxed);
            }
        });
        for _ in 0..short_or_long(1, 3) {
            let before = sent.load(Ordering::Relaxed);
            let before = wait_for("more rows", || Some(sent.load(Ordering::Relaxed)).filter(|now| *now > before + 20));
            project.fresh();
            assert!(project.events_in("app.fourth") >= before);
        }
        project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 1000"));
        project.derived(&["apply", "--env", "dev"]).ok();
        project.fresh();
        // A comparison waits 10 s at most for the tables to catch up.
        let compare = || project.derived(&["diff", "prod", "dev", "app.daily"]);
        let differs = wait_for("a comparison", || Some(compare()).filter(|done| !done.out.contains(COMPARE_AGAIN)));
        assert!(differs.code == Some(2) && differs.out.contains("2026-01-03 … 2026-01-04"), "{differs:?}");
        let before = sent.load(Ordering::Relaxed);
        let started = Instant::now();
        project.derived(&["promote", "dev"]).ok();
        // A promotion waits 10 s at most for the environment to catch up.
        if started.elapsed() >= Duration::from_secs(10) {
            project.fresh();
        }
        assert!(project.events_in("app.fourth") >= before * 1000);
        project.derived(&["backfill", "app.fourth", "--wait"]).ok();
    });
    project.fresh();
    assert_eq!(project.events_in("app.fourth"), sent.into_inner() * 1000);
}

#[test]
fn a_table_that_lacks_changes_is_compared_only_when_it_has_caught_up() {
    let project = Project::served();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 1000"));
    project.derived(&["apply", "--env", "dev"]).ok();
    project.fresh();
    project.derived(&["pause", "app.daily"]).ok();
    let line = json!({ "user_id": "u0", "at": "2026-01-03T12:00:00.5Z" });
    assert_eq!(project.cluster.http().ingest("raw.events", &line.to_string()).unwrap().0, 200);
    let refused = project.derived(&["diff", "prod", "dev", "app.daily"]);
    assert!(refused.code == Some(1) && refused.out.contains("'app.daily' is paused") && refused.out.contains(COMPARE_AGAIN), "{refused:?}");
    project.derived(&["resume", "app.daily"]).ok();
    project.fresh();
    assert_eq!(project.derived(&["diff", "prod", "dev", "app.daily"]).code, Some(2));
}
