//! A rollback restores all that a change altered, or says what remains. A shorter retention has a grace period.

use super::{DAILY, EVENTS, Project, TOTALS};
use crate::support::wait_for;

const CENTURY: u64 = 100 * 365 * 86_400;

fn expiring(seconds: u64) -> String {
    format!("{EVENTS}families: {{data: {{gc: {{max_age_seconds: {seconds}}}}}}}\n")
}

impl Project {
    fn apply(&self, path: &str, text: &str) -> String {
        self.write(path, text);
        let applied = self.derived(&["apply", "--yes"]);
        let said = applied.err.clone() + &applied.ok();
        self.fresh();
        said
    }

    fn wait_for_number(&self, query: &str, expected: u64) {
        wait_for(&format!("{expected} from {query}"), || (self.cluster.http().number(query) == expected).then_some(()));
    }

    /// Compacts as the background does. Only the compaction of a whole table ends a grace period.
    fn compact_tablets(&self, table: &str) {
        for tablet in self.cluster.http().get(&format!("/v1/admin/tablets?table={table}"))["tablets"].as_array().unwrap() {
            self.run(&["admin", "compact", table, "--tablet", &tablet["id"].to_string()]).ok();
        }
    }

    /// The project of [`Self::served`], with `raw.aged` and a reader of it. Its ten rows are from January 2026.
    fn with_aged_rows() -> Self {
        let project = Self::served();
        project.write("derived/count.yaml", "name: app.count\nsql: select count(*) as n from raw.aged\n");
        project.apply("sources/aged.yaml", &expiring(CENTURY).replace("raw.events", "raw.aged"));
        let lines: String =
            (0..10).map(|n| format!("{{\"user_id\": \"u{n}\", \"at\": \"2026-01-01T00:00:00Z\", \"cents\": 1}}\n")).collect();
        assert_eq!(project.cluster.http().ingest("raw.aged", &lines).unwrap().1["rows"], 10);
        project.wait_for_number("select n from app.count", 10);
        project
    }

    fn shorten(&self) {
        assert!(self.apply("sources/aged.yaml", &expiring(60).replace("raw.events", "raw.aged")).contains("within 24 hours"));
        self.wait_for_number("select count(*) from raw.aged", 0);
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_shorter_gc_rule_is_rolled_back_until_an_operator_compacts() {
    let project = Project::with_aged_rows();
    project.shorten();
    assert!(project.cluster.http().get("/v1/tables/raw.aged")["grace_until"].is_string());
    project.compact_tablets("raw.aged");
    project.derived(&["backfill", "app.count"]).ok();
    project.wait_for_number("select n from app.count", 0);
    assert!(project.derived(&["rollback"]).ok().contains("raw.aged"));
    project.wait_for_number("select count(*) from raw.aged", 10);
    project.wait_for_number("select n from app.count", 10);

    project.shorten();
    project.run(&["admin", "compact", "raw.aged"]).ok();
    project.derived(&["rollback"]).fails_with(&["shorter retention of raw.aged", "--partial"]);
    assert!(project.derived(&["rollback", "--partial"]).ok().contains("remains: the deletions"));
    assert_eq!(project.cluster.http().get("/v1/tables/raw.aged")["spec"]["families"]["data"]["gc"]["max_age_seconds"], CENTURY);
}

#[test]
fn one_rollback_restores_sources_metadata_and_frozen_windows() {
    let project = Project::served();
    let kept = |days: u32| format!("{DAILY}keep: {days}d\n");
    project.apply("derived/daily.yaml", &kept(36_500));
    project.write("sources/events.yaml", &format!("{EVENTS}lateness: 1h\n"));
    project.write("derived/totals.yaml", &format!("{TOTALS}description: changed\n"));
    project.apply("derived/daily.yaml", &kept(1));
    project.wait_for_number("select count(*) from app.daily", 0);
    project.compact_tablets("app.daily");
    // Nothing can recompute the windows.
    project.derived(&["pause", "app.daily"]).ok();

    project.derived(&["rollback"]).ok();
    project.wait_for_number("select count(*) from app.daily", 30);
    for (path, text) in [("sources/events.yaml", EVENTS), ("derived/totals.yaml", TOTALS), ("derived/daily.yaml", &kept(36_500))] {
        project.write(path, text);
    }
    project.derived(&["plan"]).ok();
}

#[test]
fn a_rollback_names_what_it_cannot_undo() {
    let project = Project::served();
    std::fs::create_dir(project.dir.path().join("access")).unwrap();
    project.write("derived/daily.yaml", &DAILY.replace("count(*)", "count(*) * 2"));
    assert!(project.apply("access/roles.yaml", "roles: {reader: {}}\n").contains("authentication is off"));
    // A later `table change` is no change of the project.
    project.write("sources/events.yaml", &format!("{EVENTS}lateness: 2h\n"));
    project.run(&["table", "change", &project.dir.path().join("sources/events.yaml").to_string_lossy()]).ok();

    project.derived(&["rollback"]).fails_with(&["nothing was rolled back", "access policy"]);
    assert_eq!(project.cluster.http().number("select cast(sum(events) as bigint) from app.daily"), 600);
    project.derived(&["rollback", "--partial"]).ok();
    project.wait_for_number("select cast(sum(events) as bigint) from app.daily", 300);
    assert_eq!(project.cluster.http().get("/v1/tables/raw.events")["spec"]["lateness"], "2h");
}
