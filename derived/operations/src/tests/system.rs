//! System tables: what exists, who changed it, and the results of its tests.

use super::harness::{COUNTS, DEADLINE, World, days};
use crate::api;
use cluster_client::with_author;
use protocol::catalog::Author;

/// Reads a derived table, and fails for days with more than one event.
const PAIRS: &str = r#"
name: test.pairs
description: days by their events
owner: ann
strategy: replace
window: {every: day}
time_column: day
retries: 0
key: {partition: [day], unique: [day]}
columns:
  events: {description: how many, tests: [not_null, {range: {max: 1}}]}
sql: select day, events from test.counts where events > 0
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_can_be_queried() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.apply(&[("counts.yaml", COUNTS), ("pairs.yaml", PAIRS)]).await;
    world.fresh().await;
    let pairs = "where table_name = 'test.pairs'";
    let tables =
        world.rows(&format!("select kind, description, owner, strategy, window->>'every', version from system.tables {pairs}")).await;
    assert_eq!(tables, ["derived | days by their events | ann | replace | day | 1"]);
    let columns = world.rows(&format!("select column_name, position, key_position, type, description from system.columns {pairs}")).await;
    assert_eq!(columns, ["day | 1 | 1 | date | ", "events | 2 |  | int64 | how many"]);
    let lineage = format!("select column_name, input_table, input_column from system.lineage {pairs}");
    assert_eq!(
        world.rows(&lineage).await,
        [" | test.counts | events", "day | test.counts | day", "events | test.counts | events"],
        "the last decides which rows there are"
    );
    world.runs().await;
    let waited = world.rows(&format!("select waited_for->>0 from system.runs {pairs}")).await;
    assert!(waited.iter().any(|why| why.starts_with("test.counts is not complete up to its end yet, since 20")), "{waited:?}");
    let tests = format!("select test, result from system.tests {pairs}");
    assert_eq!(world.rows(&tests).await, ["events is at most 1 | holds", "events is not null | holds"]);
    world.put(&[("u9".into(), 0, 99, 1)]).await;
    world.settled().await;
    world.runs().await;
    assert_eq!(world.rows(&tests).await, ["events is at most 1 | fails", "events is not null | holds"]);
    assert!(world.rows("select table_name from information_schema.tables where table_schema = 'system'").await.len() >= 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_kept_with_who_and_why() {
    let world = World::new().await;
    let author = Author { who: "ann".into(), why: "für Bob".into(), commit: "c0ffee".into() };
    with_author(author, async {
        world.apply(&[("counts.yaml", COUNTS)]).await;
        api::pause(&world.cluster, None, "test.counts", true).await.unwrap();
        api::pause(&world.cluster, None, "test.counts", true).await.unwrap();
    })
    .await;
    api::pause(&world.cluster, None, "test.counts", false).await.unwrap();
    let moved = async {
        while !world.cluster.catalog().change_records.is_empty() {
            world.cluster.catalog_after(world.cluster.catalog().version).await;
        }
    };
    tokio::time::timeout(DEADLINE, moved).await.unwrap();
    let changes = world.rows("select change, kind, tables->>0, who, why, \"commit\" from system.changes").await;
    let without_number: Vec<_> = changes.iter().map(|c| c.split_once(" | ").unwrap().1).collect();
    let by_ann = |kind: &str| format!("{kind} | test.counts | ann | für Bob | c0ffee");
    assert_eq!(without_number, [by_ann("apply"), by_ann("pause"), "resume | test.counts |  |  | ".into()]);
}
