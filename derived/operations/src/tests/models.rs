//! Tables without a key, views, and the `scd2` strategy.

use super::harness::World;
use crate::api::{self, ApplyOptions, Repair, VerifyState};
use crate::ops::commands::find;
use crate::ops::verify::verify;

const VIEW: &str = "name: test.big\nkind: view\nsql: select at::date as day, n from raw.events where n > 1\n";
const READER: &str = "name: test.sums\nwindow: {every: day}\ntime_column: day\nsql: select day, count(*) as n from test.big group by 1\n";
const CHECKED: &str = "name: test.history
strategy: {scd2: {key: [user], check: [country], invalidate_deletes: true}}
sql: select \"user\", country from raw.users
";
const TIMED: &str = "name: test.history
strategy: {scd2: {key: [user], updated_at: seen}}
sql: select \"user\", max(at) as seen, count(*) as n from raw.events group by 1
";

fn in_environment(environment: &str, files: &[(&str, &str)]) -> ApplyOptions {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
    ApplyOptions { files, environment: environment.to_owned(), ..ApplyOptions::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_without_a_key_keeps_duplicates() {
    let world = World::new().await;
    let events: Vec<_> = (0..3).map(|id| ("u".to_owned(), 1, id, 7)).collect();
    world.put(&events).await;
    world.apply(&[("all.yaml", "name: test.plain\nsql: select n from raw.events\n")]).await;
    world.fresh().await;
    assert_eq!(world.rows("select * from test.plain").await, ["7"; 3]);
    world.delete(&events[..1]).await;
    world.fresh().await;
    assert_eq!(world.rows("select * from test.plain").await, ["7"; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_and_tables_read_through_a_view_in_each_environment() {
    let world = World::new().await;
    world.put(&[("u".into(), 1, 1, 1), ("u".into(), 2, 2, 2)]).await;
    world.complete_until(24).await;
    world.apply(&[("big.yaml", VIEW), ("sums.yaml", READER)]).await;
    world.fresh().await;
    world.put(&[("u".into(), 3, 3, 3)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select n from test.big").await, ["2", "3"]);
    assert_eq!(world.rows("select n from test.sums").await, ["2"]);
    let runs = world.runs().await;
    assert_eq!(runs.iter().filter(|run| run.table == "test.big").count(), 1, "new input rows do not run a view");

    let edited = VIEW.replace("> 1", "> 2");
    api::apply(&world.cluster, &world.sql, &in_environment("dev", &[("big.yaml", &edited), ("sums.yaml", READER)])).await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select n from test__dev.big").await, ["3"]);
    assert_eq!(world.rows("select n from test__dev.sums").await, ["1"]);
    assert_eq!(world.rows("select n from test.big").await, ["2", "3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checked_columns_start_versions_and_a_backfill_keeps_them() {
    let world = World::new().await;
    let put = async |user: &str, country: Option<&str>| {
        world.put_users(&[(user.to_owned(), country.map(str::to_owned))]).await;
        world.fresh().await;
    };
    world.put_users(&[("a".into(), Some("de".into())), ("b".into(), Some("fr".into()))]).await;
    world.apply(&[("history.yaml", CHECKED)]).await;
    world.fresh().await;
    put("a", Some("us")).await;
    put("b", None).await;
    let versions = r#"select "user", country, valid_to is null from test.history"#;
    assert_eq!(world.rows(versions).await, ["a | de | false", "a | us | true", "b | fr | false"]);
    put("b", Some("fr")).await;
    assert_eq!(world.rows(versions).await, ["a | de | false", "a | us | true", "b | fr | false", "b | fr | true"]);

    let before = world.rows("select * from test.history").await;
    api::backfill(&world.cluster, Some(world.runner()), "test.history", None, api::BackfillOptions::default()).await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select * from test.history").await, before);
    let definition = find(&world.cluster, "test.history").unwrap();
    assert_eq!(verify(&world.cluster, &definition, Repair::No).await.unwrap().state, VerifyState::Sound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_later_updated_at_starts_a_version() {
    let world = World::new().await;
    world.put(&[("u".into(), 5, 1, 0)]).await;
    world.apply(&[("history.yaml", TIMED)]).await;
    world.fresh().await;
    for (hour, id) in [(2, 2), (9, 3)] {
        world.put(&[("u".into(), hour, id, 0)]).await;
        world.fresh().await;
    }
    let want = ["1 | 2026-01-01T05:00:00 | 2026-01-01T09:00:00", "3 | 2026-01-01T09:00:00 | "];
    assert_eq!(world.rows("select n, valid_from, valid_to from test.history").await, want);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_key_fails_an_scd2_run() {
    let world = World::new().await;
    world.put(&[("u".into(), 1, 1, 0), ("u".into(), 2, 2, 0)]).await;
    let yaml = "name: test.history\nretries: 0\nstrategy: {scd2: {key: [user], updated_at: at}}\nsql: select * from raw.events\n";
    world.apply(&[("history.yaml", yaml)]).await;
    let status = format!("{:?}", world.settled().await);
    assert!(status.contains("two rows have the same unique key: user = 'u'"), "{status}");
    assert_eq!(world.version("test.history"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_row_starts_after_its_deletion_and_follows_later_updates() {
    let world = World::new().await;
    world.apply(&[("history.yaml", &TIMED.replace("seen}", "seen, invalidate_deletes: true}"))]).await;
    for (hour, is_deleted) in [(1, false), (1, true), (1, false), (2, false)] {
        let event = [("u".into(), hour, hour, 0)];
        if is_deleted {
            world.delete(&event).await
        } else {
            world.put(&event).await
        }
        world.fresh().await;
    }
    let versions = "select n, valid_from < valid_to and valid_to <= lead(valid_from) over (order by valid_from) from test.history";
    assert_eq!(world.rows(versions).await, ["1 | true", "1 | true", "2 | "]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_column_that_counts_only_in_some_windows_is_followed() {
    let world = World::new().await;
    let yaml = "name: test.t\nwindow: {every: day}\ntime_column: at\nmeaning: per_window\nsql: |\n  \
        select at, case when {{ window.start }} > '2020-01-01' then n end as n from raw.events e \
        where at >= {{ window.start }} and at < {{ window.end }} and not exists (select 1 from raw.users u where u.user = e.user)\n";
    world.complete_until(24).await;
    world.apply(&[("t.yaml", yaml)]).await;
    for n in [1, 2] {
        world.put(&[("u".into(), 1, 1, n)]).await;
        world.fresh().await;
        assert_eq!(world.rows("select n from test.t").await, [n.to_string()]);
    }
}
