//! Partitioned runs: duplicates, constraints, merges and histories stay correct when the rows of a run are spread over partitions.
//!
//! The tasks execute in this process. The tests of the binary cover stage workers on other servers.

mod large_results;

use super::harness::{Event, World};
use crate::api::{self, Repair, VerifyState};
use query::distributed::Tasks;
use std::num::NonZeroUsize;

const DAILY: &str = "window: {every: day}\ntime_column: day\nretries: 0\n";

async fn partitioned_world() -> World {
    let world = World::new().await;
    world.sql.set_distribution(Tasks::Forced(NonZeroUsize::new(3).unwrap()));
    world
}

/// Events of 10 users in 3 days, with 4 different values.
fn events(ids: std::ops::Range<i64>) -> Vec<Event> {
    ids.map(|id| (format!("u{}", id % 10), id % 3 * 24, id, id % 4)).collect()
}

/// Asserts that a table equals `sql`, that its window records match its rows, and that all its runs were partitioned.
async fn assert_equals(world: &World, table: &str, columns: &str, sql: &str) {
    world.fresh().await;
    assert_eq!(world.rows(&format!("select {columns} from {table}")).await, world.rows(sql).await, "{table}");
    assert_eq!(api::verify(&world.cluster, table, Repair::No).await.unwrap().state, VerifyState::Sound, "{table}");
    world.runs().await;
    let stages = format!("select distinct left(stage, 11) from system.run_stages where table_name = '{table}'");
    assert_eq!(world.rows(&stages).await, ["compute", "query stage", "reach", "stage"], "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identical_rows_get_the_same_keys_as_in_one_process() {
    let (world, sql) = (partitioned_world().await, "select n, at::date as day from raw.events");
    world.put(&events(0..120)).await;
    world.apply(&[("all.yaml", &format!("name: test.dups\n{DAILY}key: {{partition: [day]}}\nsql: {sql}\n"))]).await;
    assert_equals(&world, "test.dups", "n, day", sql).await;
    world.delete(&events(0..7)).await;
    assert_equals(&world, "test.dups", "n, day", sql).await;

    world.sql.set_distribution(Tasks::Local);
    world.put(&events(1..2)).await;
    world.fresh().await;
    world.runs().await;
    assert_eq!(world.rows("select rows_changed from system.runs order by run desc limit 1").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_folds_the_rows_of_all_partitions() {
    let world = partitioned_world().await;
    let yaml = format!(
        "name: test.sums\n{DAILY}strategy: {{merge: {{key: [n], order_by: id, columns: {{total: sum, who: latest}}}}}}\n\
         key: {{partition: [n], unique: [n]}}\nsql: select n, at::date as day, id, id as total, \"user\" as who from raw.events\n"
    );
    let sql = r#"select n, sum(id), (array_agg("user" order by at desc, id desc))[1] from raw.events group by 1"#;
    world.put(&events(0..120)).await;
    world.apply(&[("sums.yaml", &yaml)]).await;
    assert_equals(&world, "test.sums", "n, total, who", sql).await;
    let gone: Vec<_> = events(0..120).into_iter().filter(|event| event.3 == 0 || event.2 > 100).collect();
    world.delete(&gone).await;
    assert_equals(&world, "test.sums", "n, total, who", sql).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_versions_of_an_entity_meet_in_one_partition() {
    let world = partitioned_world().await;
    let users = |country: &str| (0..10).map(|n| (format!("u{n}"), Some(country.to_owned()))).collect::<Vec<_>>();
    world.put_users(&users("de")).await;
    let yaml = "name: test.history\nstrategy: {scd2: {key: [user], check: [country]}}\nsql: select \"user\", country from raw.users\n";
    world.apply(&[("history.yaml", yaml)]).await;
    for country in ["fr", "it"] {
        world.fresh().await;
        world.put_users(&users(country)).await;
    }
    assert_equals(&world, "test.history", "count(*)", "select 30").await;
    assert_eq!(world.rows("select country, count(*) from test.history where valid_to is null group by 1").await, ["it | 10"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_violation_in_one_partition_publishes_nothing_of_the_run() {
    let world = partitioned_world().await;
    let sql = "sql: select \"user\", at::date as day, id, n from raw.events\n";
    let by_user = "key: {partition: [user], cluster: [day, id]";
    let cases = [
        ("row_key", "key: {partition: [day], cluster: [id], unique: [day, id]}".to_owned(), "same unique key"),
        ("in_window", format!("{by_user}, unique: [day, id]}}"), "same unique key"),
        ("in_table", format!("{by_user}, unique: [id]}}"), "same unique key: id = "),
        ("tested", format!("{by_user}}}\ncolumns: {{id: {{tests: [unique]}}}}"), "test 'id is unique' does not hold"),
        ("low", format!("{by_user}}}\ntests: [{{name: low, expect: n < 9}}]"), "does not hold for 1 row"),
    ];
    let files =
        cases.each_ref().map(|(name, settings, _)| (format!("{name}.yaml"), format!("name: test.{name}\n{DAILY}{settings}\n{sql}")));
    world.put(&events(0..30)).await;
    world.apply(&files.each_ref().map(|(file, text)| (file.as_str(), text.as_str()))).await;
    world.fresh().await;

    // All in the second day. Id 1 is taken in that day, and id 0 in the first.
    let valid = (100..120).map(|id| (format!("u{}", id % 10), 24, id, 1));
    world.put(&valid.chain([("other".to_owned(), 24, 1, 9), ("other".to_owned(), 24, 0, 1)]).collect::<Vec<_>>()).await;
    let status = world.settled().await;
    for (name, _, expected) in &cases {
        let table = status.tables.iter().find(|table| table.table == format!("test.{name}")).unwrap();
        assert!(table.failures[0].error.contains(expected), "{name}: {:?}", table.failures);
        assert_eq!(world.rows(&format!("select count(*) from test.{name}")).await, ["30"], "{name}");
    }

    world.delete(&[("other".to_owned(), 24, 1, 9)]).await;
    world.settled().await;
    for (name, rows) in [("row_key", "51"), ("in_window", "51"), ("in_table", "30"), ("tested", "30"), ("low", "51")] {
        assert_eq!(world.rows(&format!("select count(*) from test.{name}")).await, [rows], "{name}");
    }
}
