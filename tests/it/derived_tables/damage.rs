//! Lost or corrupt objects of derived tables are detected, never served, and rebuilt.

use super::{DAILY, EVENTS, Project};
use crate::support::{Role, wait_for};
use std::path::{Path, PathBuf};

impl Project {
    /// Puts all of `app.daily` into SSTables, by a clean end; their paths.
    fn flushed(&mut self) -> Vec<PathBuf> {
        let tablets = self.cluster.http().get("/v1/admin/tablets?table=app.daily")["tablets"].as_array().unwrap().clone();
        self.cluster.end(Role::TabletServer);
        let is_sstable = |path: &Path| tablets.iter().any(|t| path.to_str().unwrap().contains(&format!("/tablets/{}/sst", t["id"])));
        let found: Vec<_> = self.objects().into_keys().filter(|path| is_sstable(path)).collect();
        assert!(!found.is_empty());
        found
    }

    fn serve_again(&mut self) {
        self.cluster.restart(Role::TabletServer);
        self.cluster.wait_ready();
    }

    fn is_whole_again(&self) {
        self.fresh();
        assert_eq!(self.derived(&["verify"]).code, Some(0));
        assert!(self.sql("select sum(events) as n from app.daily").contains("300"));
        assert!(self.sql("select sum(events) as n from app.totals").contains("300"));
    }
}

#[test]
fn an_altered_object_is_never_served_and_the_first_read_has_it_made_anew() {
    let mut project = Project::served();
    for path in project.flushed() {
        let mut bytes = std::fs::read(&path).unwrap();
        // The first data block; index and footer lie behind.
        bytes.iter_mut().take(200).for_each(|byte| *byte ^= 0x55);
        std::fs::write(&path, bytes).unwrap();
    }
    project.serve_again();
    project.run(&["sql", "select * from app.daily"]).fails_with(&["sst"]);
    wait_for("its repair", || (project.run(&["sql", "select * from app.daily"]).code == Some(0)).then_some(()));
    project.is_whole_again();
    wait_for("the reason", || project.sql("select why from system.changes").contains("damage").then_some(()));
}

#[test]
fn a_lost_object_is_found_by_verify_although_its_rows_are_cached() {
    let mut project = Project::served();
    let objects = project.flushed();
    project.serve_again();
    let sound = project.derived(&["verify"]);
    assert!(sound.code == Some(0) && sound.out.contains("2 tables verified") && sound.out.contains("30"), "{sound:?}");
    objects.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    let lost = project.derived(&["verify", "app.daily", "--json"]);
    assert!(lost.code == Some(2) && lost.out.contains("unreadable") && lost.out.contains("/sst"), "{lost:?}");
    let repaired = project.derived(&["verify", "app.daily", "--repair", "--json"]);
    assert!(repaired.code == Some(2) && repaired.out.contains("it is built anew"), "{repaired:?}");
    project.is_whole_again();
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_table_that_gets_a_column_takes_no_damage_along() {
    let mut project = Project::served();
    project.flushed().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    project.serve_again();
    let more = DAILY.replace("count(*) as events", "count(*) as events, min(cents) as least");
    // Not by the command, whose plan would come upon the damage first.
    let applied = project.cluster.http().post("/v1/derived/apply", &serde_json::json!({ "files": { "daily.yaml": more } }));
    assert_eq!(applied.unwrap().0, 200);
    wait_for("the column", || (project.run(&["sql", "select least from app.daily"]).code == Some(0)).then_some(()));
    project.is_whole_again();
}

#[test]
fn frozen_windows_are_reported_lost_and_dropped_only_with_consent() {
    let mut project = Project::served();
    project.write("sources/events.yaml", &format!("{EVENTS}families: {{data: {{gc: {{max_age_seconds: 3600}}}}}}\n"));
    assert_eq!(project.derived(&["apply", "--yes"]).code, Some(0));
    project.flushed().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    project.serve_again();
    let lost = project.derived(&["verify", "app.daily", "--repair", "--json"]);
    assert!(lost.code == Some(2) && lost.out.contains("2026-01-01") && lost.out.contains("--drop-frozen"), "{lost:?}");
    assert!(!project.derived(&["env", "list"]).out.contains("next"));
    assert!(project.derived(&["verify", "app.daily", "--repair", "--drop-frozen", "--json"]).out.contains("it is built anew"));
}

#[test]
fn a_table_by_key_over_rows_that_age_has_nothing_to_lose_in_a_rebuild() {
    let mut project = Project::served();
    let daily = "name: app.daily\nkey: {partition: [user_id], cluster: [day], unique: [user_id, day]}\n\
                 sql: select user_id, at::date as day, count(*) as events from raw.events group by 1, 2\n";
    project.write("derived/daily.yaml", daily);
    project.derived(&["apply", "--yes"]).ok();
    project.fresh();
    project.write("sources/events.yaml", &format!("{EVENTS}families: {{data: {{gc: {{max_age_seconds: 3600}}}}}}\n"));
    project.derived(&["apply", "--yes"]).ok();
    project.flushed().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    project.serve_again();
    let lost = project.derived(&["verify", "app.daily", "--repair", "--json"]);
    assert!(lost.code == Some(2) && lost.out.contains("it is built anew"), "{lost:?}");
}

#[test]
fn rows_of_an_earlier_definition_are_not_taken_over_from_a_damaged_table() {
    let mut project = Project::served();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 1"));
    project.derived(&["apply", "--yes", "--forward-only", "2026-01-02"]).ok();
    project.fresh();
    project.flushed().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    project.serve_again();
    assert!(project.derived(&["verify", "app.daily", "--repair", "--json"]).out.contains("--drop-frozen"));
    assert!(project.derived(&["verify", "app.daily", "--repair", "--drop-frozen", "--json"]).out.contains("it is built anew"));
    project.is_whole_again();
}

#[test]
fn a_change_that_is_to_keep_lost_rows_gets_through_only_with_consent() {
    let mut project = Project::served();
    project.flushed().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    project.serve_again();
    let more = DAILY.replace("count(*) as events", "count(*) as events, min(cents) as least");
    let change = serde_json::json!({ "files": { "daily.yaml": more }, "forward_only": "2026-01-03" });
    let (status, answer) = project.cluster.http().post("/v1/derived/apply", &change).unwrap();
    assert_eq!(status, 200, "{answer}");
    assert!(project.derived(&["verify", "app.daily", "--repair", "--json"]).out.contains("unreadable"));
    project.run(&["sql", "select least from app.daily"]).fails_with(&["least"]);
    assert!(project.derived(&["verify", "app.daily", "--repair", "--drop-frozen", "--json"]).out.contains("it is built anew"));
    wait_for("the column", || (project.run(&["sql", "select least from app.daily"]).code == Some(0)).then_some(()));
    project.is_whole_again();
}
