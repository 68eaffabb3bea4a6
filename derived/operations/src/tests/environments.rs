//! Schema changes, environments and rollbacks.

use super::harness::start_runner;
use super::harness::{BEGIN, COUNTS, DEADLINE, HOUR, World, days};
use crate::api::{self, ApplyOptions};
use common::ErrorKind;
use common::time::Micros;
use common::version::RangeSet;
use derived::artifact::retained_history::Frozen;
use derived::deploy::dev_environment::Inputs;
use std::collections::BTreeMap;

/// Reads `test.counts`.
const WEEKS: &str = r#"
name: test.weeks
window: {every: week}
time_column: week
key: {partition: [week], unique: [week]}
sql: select date_trunc('week', day)::date as week, sum(events) as events from test.counts group by 1
"#;

/// Each of its days is in `test.counts`.
const SEEN: &str = r#"
name: test.seen
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
columns: {day: {tests: [{references: {table: test.counts}}]}}
sql: select at::date as day, count(*) as events from raw.events group by 1
"#;

fn order(environment: &str, files: &[(&str, &str)]) -> ApplyOptions {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect::<BTreeMap<_, _>>();
    ApplyOptions { files, environment: environment.into(), ..ApplyOptions::default() }
}

impl World {
    /// Applies, and gives what became of each table.
    async fn order(&self, order: &ApplyOptions) -> Vec<(String, &'static str)> {
        let found = api::apply(&self.cluster, &self.sql, order).await.unwrap();
        found.tables.into_iter().map(|f| (f.name, f.status)).collect()
    }

    /// Promotes `dev` once it is fresh; why that is refused.
    async fn refusal(&self) -> Option<String> {
        self.fresh().await;
        api::promote(&self.cluster, self.runner.as_ref(), "dev").await.err().map(|e| e.message)
    }

    async fn first_tables() -> Self {
        let world = Self::new().await;
        world.put(&days(20)).await;
        world.apply(&[("counts.yaml", COUNTS), ("weeks.yaml", WEEKS)]).await;
        world.fresh().await;
        world
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_another_form_is_built_beside_the_one_that_serves_and_then_takes_its_place() {
    let mut world = World::first_tables().await;
    let (old, weeks) = (world.cluster.table("test.counts").unwrap().id, world.rows("select * from test.weeks").await);
    let more = COUNTS.replace("count(*) as events", "count(*) as events, max(n) as most");
    if let Some(runner) = world.runner.take() {
        runner.stop().await;
    }
    assert_eq!(world.order(&order("", &[("counts.yaml", &more), ("weeks.yaml", WEEKS)])).await[0], ("test.counts".into(), "rebuilt"));
    // Nobody builds it now: the old form serves, whole.
    assert_eq!(world.rows("select count(*), sum(events) from test.counts").await, ["20 | 20"]);
    assert!(world.cluster.table("test__next.counts").is_ok());
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "second".into()));
    world.fresh().await;
    assert_ne!(world.cluster.table("test.counts").unwrap().id, old);
    assert_eq!(world.rows("select count(*), sum(events), max(most) from test.counts").await, ["20 | 20 | 2"]);
    assert_eq!(world.rows("select * from test.weeks").await, weeks);
    assert!(world.cluster.table("test__next.counts").is_err());
    // New rows reach the table that took the place, and what reads it.
    world.put(&[("u9".into(), 24, 99, 7)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select events, most from test.counts where day = '2026-01-02'").await, ["2 | 7"]);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["21"]);
    let kept = api::environments(&world.cluster.catalog());
    assert!(kept.len() == 1 && kept[0].until.is_some() && kept[0].tables[0].name == "test.counts", "{kept:?}");
    // Taken back, it follows what it has missed.
    api::promote(&world.cluster, world.runner.as_ref(), &kept[0].name).await.unwrap();
    world.fresh().await;
    assert_eq!(world.cluster.table("test.counts").unwrap().id, old);
    assert_eq!(world.rows("select events from test.counts where day = '2026-01-02'").await, ["2"]);
    assert!(world.cluster.table("test.counts").unwrap().column("most").is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_tables_that_read_each_other_change_together() {
    let world = World::first_tables().await;
    let more = COUNTS.replace("count(*) as events", "count(*) as events, max(n) as most");
    let weeks = WEEKS.replace("sum(events) as events", "sum(events) as events, max(most) as most");
    let found = world.order(&order("", &[("counts.yaml", &more), ("weeks.yaml", &weeks)])).await;
    assert_eq!(found, [("test.counts".into(), "rebuilt"), ("test.weeks".into(), "rebuilt")]);
    world.fresh().await;
    assert_eq!(world.rows("select sum(events), max(most) from test.weeks").await, ["20 | 2"]);
    let kept = api::environments(&world.cluster.catalog());
    assert_eq!(kept.iter().map(|e| e.tables.len()).collect::<Vec<_>>(), [2], "one change is kept as one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_has_tables_of_its_own_until_it_is_promoted_or_dropped() {
    let world = World::first_tables().await;
    let ten = COUNTS.replace("count(*)", "count(*) * 10");
    let dev = order("dev", &[("counts.yaml", &ten), ("weeks.yaml", WEEKS)]);
    assert_eq!(world.order(&dev).await, [("test.counts".into(), "changed"), ("test.weeks".into(), "rebuilt")]);
    world.fresh().await;
    assert_eq!(world.rows("select sum(events) from test__dev.weeks").await, ["200"]);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["20"]);
    // It follows the same rows.
    world.put(&[("u9".into(), 24, 99, 7)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select sum(events) from test__dev.weeks").await, ["210"]);
    api::promote(&world.cluster, world.runner.as_ref(), "dev").await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["210"]);
    assert!(world.cluster.table("test__dev.weeks").is_err());
    let gone = api::promote(&world.cluster, world.runner.as_ref(), "dev").await.unwrap_err();
    assert_eq!(gone.kind, ErrorKind::NotFound);
    world.order(&order("dev", &[("counts.yaml", COUNTS)])).await;
    api::discard(&world.cluster, "dev").await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["210"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_begins_as_production_and_computes_what_differs() {
    let world = World::first_tables().await;
    let one_more = "count(*) + max(case when at::date = date '2026-01-02' then 1 else 0 end) as events";
    let dev = order("dev", &[("counts.yaml", &COUNTS.replace("count(*) as events", one_more)), ("weeks.yaml", WEEKS)]);
    world.order(&dev).await;
    world.fresh().await;
    assert_eq!(world.rows("select sum(events) from test__dev.weeks").await, ["21"]);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["20"]);
    let weeks: Vec<_> =
        world.runs_in("system__dev.runs").await.into_iter().filter(|r| r.table == "test__dev.weeks").map(|r| r.windows).collect();
    let first = RangeSet::of(Micros(BEGIN - 3 * 24 * HOUR), Micros(BEGIN + 4 * 24 * HOUR));
    assert!(!weeks.is_empty() && weeks.iter().all(|windows| *windows == first), "other weeks are production's: {weeks:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_takes_no_place_before_it_is_computed() {
    let world = World::first_tables().await;
    world.order(&order("dev", &[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 10"))])).await;
    // Refused, unless it was computed by then.
    let promoted = api::promote(&world.cluster, world.runner.as_ref(), "dev").await.is_ok();
    assert_eq!(world.rows("select sum(events) from test.counts").await, [if promoted { "200" } else { "20" }]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn references_within_an_environment_are_audited_against_its_own_tables() {
    let world = World::new().await;
    world.put(&days(4)).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("from raw.events", "from raw.events where id < 2"))]).await;
    world.fresh().await;
    world.order(&order("dev", &[("counts.yaml", COUNTS), ("seen.yaml", SEEN)])).await;
    world.fresh().await;
    assert_eq!(world.rows("select count(*) from test__dev.seen").await, ["4"]);
    let audited = api::audit(&world.cluster, &world.sql, "test__dev.seen").await.unwrap();
    assert!(audited.holds && audited.tests.len() == 1, "{audited:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_says_what_changes_and_is_refused_once_definitions_are_others() {
    let world = World::first_tables().await;
    let less = COUNTS.replace("count(*) as events", "count(*) as rows");
    let weeks = WEEKS.replace("sum(events)", "sum(rows)");
    let mut order = order("", &[("counts.yaml", &less), ("weeks.yaml", &weeks)]);
    let plan = api::show_plan(&world.cluster, &world.sql, &order).await.unwrap();
    let counts = serde_json::to_value(&plan.tables[0]).unwrap();
    let told = ["change", "columns_added", "columns_lost", "affects"].map(|key| counts[key].to_string());
    assert_eq!(told, [r#""breaking""#, r#"["rows"]"#, r#"["events"]"#, r#"["test.weeks"]"#]);
    assert!(counts["windows"].as_u64().unwrap() >= 20, "those without rows, up to now, count too");
    assert!(plan.changes && plan.problems.is_empty());
    // Somebody applies something else meanwhile.
    world.apply(&[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 2")), ("weeks.yaml", WEEKS)]).await;
    order.base = Some(plan.base);
    let refused = api::apply(&world.cluster, &world.sql, &order).await.unwrap_err();
    assert!(refused.kind == ErrorKind::FailedPrecondition && refused.message.contains("plan again"), "{refused}");
    let alone = ApplyOptions { prune: true, ..self::order("", &[("counts.yaml", COUNTS)]) };
    let plan = api::show_plan(&world.cluster, &world.sql, &alone).await.unwrap();
    assert_eq!(serde_json::to_value(&plan.tables[1]).unwrap()["change"], "removed");
    world.order(&alone).await;
    assert!(world.cluster.table("test.weeks").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_in_place_is_taken_back_too() {
    let world = World::first_tables().await;
    let id = world.cluster.table("test.counts").unwrap().id;
    world.apply(&[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 10")), ("weeks.yaml", WEEKS)]).await;
    // A rollback is a change like others.
    for sum in ["200", "20", "200"] {
        world.fresh().await;
        assert_eq!(world.rows("select sum(events) from test.weeks").await, [sum]);
        let kept = api::environments(&world.cluster.catalog());
        assert!(kept.len() == 1 && kept[0].tables[0].table == "test.counts", "{kept:?}");
        api::promote(&world.cluster, None, &kept[0].name).await.unwrap();
    }
    api::discard(&world.cluster, &api::environments(&world.cluster.catalog())[0].name).await.unwrap();
    assert_eq!(world.cluster.table("test.counts").unwrap().id, id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_column_rebuilds_no_descendant_and_other_rows_only_the_windows_that_they_reach() {
    let world = World::first_tables().await;
    let weeks = async || world.runs().await.into_iter().filter(|run| run.table == "test.weeks").collect::<Vec<_>>();
    let before = weeks().await.len();
    let more = COUNTS.replace("count(*) as events", "count(*) as events, max(n) as most");
    world.apply(&[("counts.yaml", &more), ("weeks.yaml", WEEKS)]).await;
    world.fresh().await;
    assert!(world.cluster.table("test.counts").unwrap().column("most").is_some());
    assert_eq!(weeks().await.len(), before);
    let other = COUNTS.replace("count(*) as events", "count(*) filter (where id <> 5) as events");
    world.apply(&[("counts.yaml", &other), ("weeks.yaml", WEEKS)]).await;
    world.fresh().await;
    let week = RangeSet::of(Micros(BEGIN + 4 * 24 * HOUR), Micros(BEGIN + 11 * 24 * HOUR));
    assert_eq!(weeks().await[before..].iter().map(|run| &run.windows).collect::<Vec<_>>(), [&week]);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["19"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_that_fails_holds_up_no_other() {
    let world = World::new().await;
    world.put(&days(2)).await;
    let other = COUNTS.replace("test.counts", "test.other");
    world.apply(&[("counts.yaml", COUNTS), ("other.yaml", &other)]).await;
    world.fresh().await;
    let with = |yaml: &str, column: &str| format!("retries: 0{}", yaml.replace("as events", &format!("as events, {column} as more")));
    world.apply(&[("counts.yaml", &with(COUNTS, "1 / min(n)")), ("other.yaml", &with(&other, "max(n)"))]).await;
    world.settled().await;
    assert_eq!(["test.counts", "test.other"].map(|name| world.cluster.table(name).unwrap().column("more").is_some()), [false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promote_is_refused_once_production_has_moved_in_touched_or_upstream_tables() {
    let world = World::first_tables().await;
    let times = |n: i64| WEEKS.replace("sum(events)", &format!("sum(events) * {n}"));
    let counts = COUNTS.replace("count(*)", "count(*) * 3");
    for (before, hotfix, moved) in [(COUNTS, (COUNTS, times(5)), "test.weeks"), (COUNTS, (counts.as_str(), times(5)), "test.counts")] {
        world.order(&order("dev", &[("counts.yaml", before), ("weeks.yaml", &times(2))])).await;
        world.apply(&[("counts.yaml", hotfix.0), ("weeks.yaml", &hotfix.1)]).await;
        assert!(world.refusal().await.unwrap().contains(&format!("production has changed '{moved}'")));
    }
    let files = [("counts.yaml", counts.as_str()), ("weeks.yaml", &times(2))];
    world.order(&order("dev", &files)).await;
    world.apply(&[("other.yaml", &COUNTS.replace("test.counts", "test.other"))]).await;
    assert_eq!(world.refusal().await, None);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["120"]);
    assert!(!api::show_plan(&world.cluster, &world.sql, &order("", &files)).await.unwrap().changes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_on_clones_stays_at_their_versions_until_it_is_told_to_follow() {
    let world = World::first_tables().await;
    let dev = order("dev", &[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 1")), ("weeks.yaml", WEEKS)]);
    world.order(&ApplyOptions { inputs: Inputs::Clone, ..dev.clone() }).await;
    world.put(&[("u9".into(), 24, 99, 7)]).await;
    assert!(world.refusal().await.unwrap().contains("--inputs follow"));
    assert_eq!(world.rows("select sum(events) from test__dev.weeks").await, ["20"]);
    let found = api::diff(&world.cluster, world.runner.as_ref(), "test.counts", ["", "dev"], false).await.unwrap();
    assert_eq!((found.differs, found.same), (false, 19), "the day of the new row is left out");
    world.order(&dev).await;
    assert_eq!(world.refusal().await, None);
    assert_eq!(world.rows("select sum(events) from test.weeks").await, ["21"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_takes_no_frozen_windows_away_unasked() {
    let world = World::first_tables().await;
    world.keep_events_from(BEGIN + (9 * 24 + 12) * HOUR).await;
    let dev = order("dev", &[("counts.yaml", &COUNTS.replace("as events", "as events, max(n) as most"))]);
    world.order(&dev).await;
    assert!(world.refusal().await.unwrap().contains("--keep-frozen"));
    world.order(&ApplyOptions { frozen: Some(Frozen::Keep), ..dev }).await;
    assert_eq!(world.refusal().await, None);
    assert_eq!(world.rows("select sum(events), count(most) from test.counts").await, ["20 | 10"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_environment_has_its_own_system_tables_while_it_is_there() {
    let world = World::first_tables().await;
    let dev = order("dev", &[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 10")), ("weeks.yaml", WEEKS)]);
    for promoted in [false, true] {
        let before = world.runs().await;
        world.order(&dev).await;
        world.fresh().await;
        assert_eq!(world.runs().await, before, "production's log has nothing of it");
        for table in ["runs", "run_stages", "tables where kind = 'derived'", "lineage"] {
            let told = world.rows(&format!("select distinct table_name from system__dev.{table} order by 1")).await;
            assert_eq!(told, ["test__dev.counts", "test__dev.weeks"], "{table}");
        }
        assert_eq!(world.rows("select kind, environment from system__dev.changes order by at desc limit 1").await, ["apply | dev"]);
        assert_eq!(world.rows("select distinct environment from system__dev.changes").await, ["dev"]);
        match promoted {
            true => assert_eq!(world.refusal().await, None),
            false => api::discard(&world.cluster, "dev").await.unwrap(),
        }
        assert!(world.cluster.catalog().tables.iter().all(|table| !table.name.contains("__dev")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nor_does_it_take_them_away_where_no_time_bounds_what_they_read() {
    let world = World::new().await;
    let lagged = |more: &str| {
        let sql = format!("select day, lag(n) over (order by day) as before{more} from (select at::date as day, count(*) as n");
        format!(
            "start: 2026-01-01{}",
            COUNTS.replace("select at::date as day, count(*) as events", &sql).replace("group by 1", "group by 1)")
        )
    };
    world.put(&days(20)).await;
    world.apply(&[("counts.yaml", &lagged(""))]).await;
    world.fresh().await;
    world.keep_events_from(BEGIN + (9 * 24 + 12) * HOUR).await;
    let dev = order("dev", &[("counts.yaml", &lagged(", n"))]);
    world.order(&dev).await;
    assert!(world.refusal().await.unwrap().contains("--keep-frozen"));
    world.order(&ApplyOptions { frozen: Some(Frozen::Keep), ..dev }).await;
    assert_eq!(world.refusal().await, None);
    assert_eq!(world.rows("select count(*), count(n) from test.counts").await, ["20 | 10"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_definition_is_not_put_back_over_rows_that_it_would_never_compute() {
    let world = World::first_tables().await;
    for (times, forward_only) in [(2, Some(Micros(BEGIN + 5 * 24 * HOUR))), (3, None)] {
        let counts = COUNTS.replace("count(*)", &format!("count(*) * {times}"));
        world.order(&ApplyOptions { forward_only, ..order("", &[("counts.yaml", &counts)]) }).await;
        world.fresh().await;
    }
    let newest = format!("undo{}", world.cluster.catalog().definitions_version);
    let refused = api::promote(&world.cluster, None, &newest).await.unwrap_err();
    assert!(refused.message.contains("before 2026-01-06"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promote_completes_the_windows_that_a_sample_has_left_out() {
    // As a clone with production's rows, and as an empty table.
    for column in ["count(*) * 10 as events", "count(*) * 10 as events, max(n) as most"] {
        let world = World::first_tables().await;
        let counts = COUNTS.replace("count(*) as events", column);
        let sample_from = Some(Micros(BEGIN + 13 * 24 * HOUR));
        let dev = ApplyOptions { sample_from, ..order("dev", &[("counts.yaml", &counts), ("weeks.yaml", WEEKS)]) };
        world.order(&dev).await;
        world.put(&[("u9".into(), 24, 99, 7)]).await;
        world.fresh().await;
        let first = world.runs_in("system__dev.runs").await.iter().map(|run| run.windows.ranges()[0].0).min();
        assert_eq!(first, Some(Micros(BEGIN + 11 * 24 * HOUR)), "the Monday of the sample's first week");
        assert_eq!(world.rows("select events from test__dev.weeks where week = '2026-01-12'").await, ["70"]);
        let found = api::diff(&world.cluster, world.runner.as_ref(), "test.counts", ["", "dev"], false).await.unwrap();
        assert_eq!((found.changed, found.same, found.only_first), (9, 0, 0));
        assert!(!api::show_plan(&world.cluster, &world.sql, &dev).await.unwrap().changes);

        for (promotion, sum) in [(api::Promotion::Completing, "21"), (api::Promotion::Done, "210")] {
            assert_eq!(api::promote(&world.cluster, world.runner.as_ref(), "dev").await.unwrap(), promotion);
            assert_eq!(world.rows("select sum(events) from test.weeks").await, [sum]);
            world.fresh().await;
        }
        let refused = api::apply(&world.cluster, &world.sql, &ApplyOptions { environment: String::new(), ..dev }).await.unwrap_err();
        assert!(refused.message.contains("name an environment"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sample_is_completed_at_once_whatever_its_schedule_and_with_the_frozen_windows_that_are_kept() {
    let world = World::first_tables().await;
    world.keep_events_from(BEGIN + (9 * 24 + 12) * HOUR).await;
    let counts = format!("schedule: every 24h{}", COUNTS.replace("count(*) as events", "count(*) * 10 as events, max(n) as most"));
    let (frozen, sample_from) = (Some(Frozen::Keep), Some(Micros(BEGIN + 15 * 24 * HOUR)));
    world.order(&ApplyOptions { frozen, sample_from, ..order("dev", &[("counts.yaml", &counts)]) }).await;
    // Until the masters know that it waits for its next scheduled time.
    let id = world.cluster.table("test__dev.counts").unwrap().id;
    let mut catalog = world.cluster.catalog();
    while catalog.published(id).is_none_or(|state| state.caught_up.is_none()) {
        catalog = tokio::time::timeout(DEADLINE, world.cluster.catalog_after(catalog.version)).await.unwrap();
    }
    assert_eq!([world.refusal().await, world.refusal().await], [None, None]);
    assert_eq!(world.rows("select sum(events), count(most) from test.counts").await, ["110 | 10"]);
}
