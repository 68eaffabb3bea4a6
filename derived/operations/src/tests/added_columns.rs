//! Added columns: if a table's rows stay the same, only the new columns are computed.

use super::harness::start_runner;
use super::harness::{BEGIN, HOUR, World, days};
use crate::api::{self, ApplyOptions, Repair};
use crate::ops::verify;
use common::time::Micros;
use common::version::RangeSet;
use runner::report::string_enums::TableState;

/// By user and day; `high` is null in most rows, which then have no cell at all.
const DAILY: &str = "
name: test.t
window: {every: day}
time_column: day
retries: 0
key: {partition: [user], cluster: [day], unique: [user, day]}
sql: select user, at::date as day, nullif(max(n) / 2, 0) as high from raw.events group by 1, 2
";
/// The same without windows.
const WHOLE: &str = "
name: test.t
key: {partition: [user], unique: [user]}
sql: select user, nullif(max(n) / 2, 0) as high from raw.events group by 1
";

/// With a column before the old one, which is null in some rows.
fn wider(definition: &str) -> String {
    definition.replace("nullif(max", "nullif(sum(id) % 4, 0) as more, nullif(max").replace("group by 1, 2", "group by user, day")
}

fn day(n: i64) -> RangeSet {
    RangeSet::of(Micros(BEGIN + n * 24 * HOUR), Micros(BEGIN + (n + 1) * 24 * HOUR))
}

impl World {
    async fn with(definition: &str) -> Self {
        let world = Self::new().await;
        world.put(&days(12)).await;
        world.apply(&[("t.yaml", definition)]).await;
        world.fresh().await;
        world
    }

    /// Holds the table against its SQL and its window records; path and windows of the runs that have built it beside the old one.
    async fn rebuilt(&self, definition: &str) -> Vec<(String, RangeSet)> {
        self.fresh().await;
        let sql = definition.split_once("sql: ").unwrap().1;
        let [table, wanted] = ["test.t", &format!("({sql})")].map(|from| format!("select user, more, high from {from}"));
        assert_eq!(self.rows(&table).await, self.rows(&wanted).await);
        let serving = self.cluster.catalog().definition("test.t").unwrap().clone();
        assert_eq!(verify::verify(&self.cluster, &serving, Repair::No).await.unwrap().state, api::VerifyState::Sound);
        self.runs().await.into_iter().filter(|run| run.table == "test__next.t").map(|run| (run.path, run.windows)).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_column_is_computed_alone() {
    let tested = format!("tests: [{{name: low, expect: high < 9}}]{DAILY}");
    for definition in [DAILY, WHOLE, &tested] {
        let world = World::with(definition).await;
        world.apply(&[("t.yaml", &wider(definition))]).await;
        let runs = world.rebuilt(&wider(definition)).await;
        assert!(!runs.is_empty() && runs.iter().all(|(path, _)| path == "only more"), "{runs:?}");
        world.put(&[("u1".into(), 24, 98, 9)]).await;
        world.rebuilt(&wider(definition)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_that_are_due_for_more_are_computed_whole() {
    let mut world = World::with(DAILY).await;
    world.runner.take().unwrap().stop().await;
    // The same keys with other values: only the refresh state shows the difference.
    world.put(&[("u1".into(), 24, 98, 9)]).await;
    world.apply(&[("t.yaml", &wider(DAILY))]).await;
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "second".into()));
    let runs = world.rebuilt(&wider(DAILY)).await;
    let whole: Vec<_> = runs.iter().filter(|(path, _)| path.is_empty()).map(|(_, windows)| windows).collect();
    assert!(whole.len() < runs.len() && whole == [&day(1)], "{runs:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_rows_may_be_others_all_columns_are_computed() {
    let ignores = DAILY.replace("retries: 0", "inputs: {raw.events: {on_change: ignore}}");
    let ties = DAILY.replace(", unique: [user, day]", "");
    let further = DAILY.replace("retries: 0", "inputs: {raw.events: {back: 1d, ahead: 0s}}");
    let other = wider(DAILY).replace("/ 2", "* 2");
    for (old, new) in [(DAILY, other), (&ignores, wider(&ignores)), (&ties, wider(&ties)), (DAILY, wider(&further))] {
        let world = World::with(old).await;
        world.put(&[("u1".into(), 24, 98, 9)]).await;
        world.fresh().await;
        world.apply(&[("t.yaml", &new)]).await;
        let runs = world.rebuilt(&new).await;
        assert!(runs.iter().all(|(path, _)| path.is_empty()), "{new}: {runs:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tests_of_an_added_column_are_held() {
    for test in ["not_null", "unique"] {
        let world = World::with(DAILY).await;
        world.apply(&[("t.yaml", &format!("columns: {{more: {{tests: [{test}]}}}}{}", wider(DAILY)))]).await;
        let status = world.settled().await;
        assert!(status.tables.iter().any(|t| t.table == "test__next.t" && t.state == TableState::Failed), "{test}: {status:#?}");
        assert!(world.cluster.table("test.t").unwrap().column("more").is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_windows_keep_their_rows_without_the_column() {
    let world = World::with(DAILY).await;
    world.keep_events_from(BEGIN + (5 * 24 + 12) * HOUR).await;
    let files = [("t.yaml".to_owned(), wider(DAILY))].into();
    api::apply(
        &world.cluster,
        &world.sql,
        &ApplyOptions { files, frozen: Some(derived::artifact::retained_history::Frozen::Keep), ..ApplyOptions::default() },
    )
    .await
    .unwrap();
    world.fresh().await;
    assert_eq!(
        world.rows("select count(*), count(high), count(more), min(day) filter (where more > 0) from test.t").await,
        ["12 | 4 | 5 | 2026-01-07"]
    );
}
