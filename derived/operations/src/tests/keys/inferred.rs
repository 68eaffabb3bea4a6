//! Inferred keys: they change nothing that a reader sees, narrow the runs of tables without deltas, and serve the lookups of readers.

use crate::api::{self, Repair, VerifyState};
use crate::ops::table_diff::diff;
use crate::tests::harness::{Event, World};
use common::ids::Seq;
use protocol::catalog::MIN_DELTA_ROWS;
use runner::execute::key_layout::stored_layout;
use runner::table::snapshot::TargetSnapshot;

fn file(name: &str, settings: &str, sql: &str) -> (String, String) {
    (format!("{name}.yaml"), format!("name: test.{name}\n{settings}\nsql: |\n  {sql}\n"))
}

fn event(user: i64, id: i64, n: i64) -> Event {
    (format!("u{user}"), 0, id, n)
}

impl World {
    async fn deploy(&self, files: &[(String, String)]) {
        self.apply(&files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>()).await;
        self.fresh().await;
    }

    async fn layout(&self, name: &str) -> Vec<String> {
        let table = self.cluster.table(name).unwrap();
        stored_layout(&TargetSnapshot { cluster: &self.cluster, table: &table, version: Seq(self.version(name)) }).await.unwrap()
    }

    /// Asserts that a table is sound and equals `sql`, and returns the path and the rows read of its last run.
    async fn refreshed(&self, name: &str, sql: &str) -> (String, u64) {
        let status = self.settled().await;
        assert!(status.fresh, "{status:#?}");
        assert_eq!(self.rows(&format!("select * from {name}")).await, self.rows(sql).await, "{name}");
        assert_eq!(api::verify(&self.cluster, name, Repair::No).await.unwrap().state, VerifyState::Sound);
        self.runs().await;
        let last = self.rows(&format!("select path, rows_in from system.runs where table_name = '{name}' order by run desc limit 1")).await;
        last[0].rsplit_once(" | ").map(|(path, rows)| (path.to_owned(), rows.parse().unwrap())).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_without_deltas_is_refreshed_by_its_inferred_key_whatever_its_layout() {
    let world = World::new().await;
    world.put(&(0..MIN_DELTA_ROWS as i64 + 5_000).map(|id| event(id % 200, id, 1)).collect::<Vec<_>>()).await;
    // A covariance depends on the order of its rows, so it has no delta plan.
    let grouped = |by: &str| {
        format!(r#"select count(*) as events, nullif("user", 'u0') as who, covar_pop(n, n) > 0.25 as wide from raw.events group by {by}"#)
    };
    let (sql, unkeyed) = (grouped("2"), grouped("2, id % 2"));
    world.deploy(&[file("laid_out", "", &sql), file("plain", "", &unkeyed)]).await;
    world.deploy(&[file("laid_out", "", &sql), file("plain", "", &sql)]).await;
    assert_eq!((world.layout("test.laid_out").await, world.layout("test.plain").await), (vec!["who".to_owned()], vec![]));

    // The null key changes, one key is new, and another one goes.
    world.put(&[event(0, 0, 9), event(777, 0, 1)]).await;
    world.fresh().await;
    world.delete(&[event(777, 0, 1)]).await;
    for table in ["test.laid_out", "test.plain"] {
        assert_eq!(world.refreshed(table, &sql).await.0, "by key: 1");
    }

    // The layout stays, although its column is no longer unique.
    world.deploy(&[file("laid_out", "", &grouped("2, id % 3")), file("plain", "", &sql)]).await;
    world.put(&[event(5, 5, 3)]).await;
    assert_eq!(world.refreshed("test.laid_out", &grouped("2, id % 3")).await.0, "by key: 1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_nested_and_repeated_values_fail_no_run() {
    let world = World::new().await;
    world.put(&[event(1, 1, 1), event(2, 2, 1)]).await;
    let tables: [(&str, &str, &[&str]); 5] = [
        ("long", r#"select count(*) as events, repeat("user", 5000) as name from raw.events group by 2"#, &["name"]),
        ("list", "select count(*) as events, array[n, id] as pair from raw.events group by 2", &[]),
        ("float", "select count(*) as events, n::float8 as share from raw.events group by 2", &[]),
        ("row", r#"select n, id, at, "user" from raw.events"#, &["id", "at", "user"]),
        ("chained", "select events + 1 as more, name from test.long", &["name"]),
    ];
    world.deploy(&tables.map(|(name, sql, _)| file(name, "refresh: incremental", sql))).await;
    world.put(&[event(1, 3, 2), event(2, 2, 5)]).await;
    for (name, sql, layout) in tables {
        let name = format!("test.{name}");
        assert!(world.refreshed(&name, sql).await.0.starts_with("delta"), "{name}");
        assert_eq!(world.layout(&name).await, layout);
    }
    // All rows get the same key, and are equal.
    let same = "select 1::bigint as events, max('same') over () as name from raw.events";
    let mut files = tables.map(|(name, sql, _)| file(name, "refresh: incremental", sql));
    files[0] = file("long", "refresh: incremental", same);
    world.deploy(&files).await;
    world.delete(&[event(1, 3, 2)]).await;
    world.refreshed("test.long", same).await;
    world.refreshed("test.chained", tables[4].1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_looks_rows_up_by_the_inferred_key_and_wants_no_index() {
    let world = World::new().await;
    world.put(&(0..300).map(|id| event(id, id, id)).collect::<Vec<_>>()).await;
    world.put_users(&[("u1".into(), Some("at".into()))]).await;
    let joined = r#"select u."user", country, total from raw.users u join test.totals t on t."user" = u."user""#;
    let totals = file("totals", "", r#"select sum(n) as total, "user" from raw.events group by 2"#);
    world.deploy(&[totals, file("joined", "refresh: incremental", joined)]).await;
    world.put_users(&[("u2".into(), Some("be".into()))]).await;
    let (path, rows_read) = world.refreshed("test.joined", joined).await;
    assert!(path == "delta: 1" && rows_read < 10, "{path} has read {rows_read} rows");
    let explained = api::explain(&world.cluster, "test.totals", true).await.unwrap();
    assert!(explained["text"].as_str().unwrap().contains("its rows are stored by user"), "{explained}");
    let catalog = world.cluster.catalog();
    assert_eq!(catalog.published(catalog.table("test.joined").unwrap().id).unwrap().delta.as_ref().unwrap().lookups, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diff_matches_the_rows_of_tables_with_different_layouts() {
    let world = World::new().await;
    world.put(&(0..6).map(|id| event(id, id, id / 2)).collect::<Vec<_>>()).await;
    for (environment, sql) in [("a", "select distinct n from raw.events"), ("b", "select n from raw.events where n > 0")] {
        let options = api::ApplyOptions { files: [file("x", "", sql)].into(), environment: environment.into(), ..Default::default() };
        api::apply(&world.cluster, &world.sql, &options).await.unwrap();
    }
    world.settled().await;
    let found = diff(&world.cluster, Some(world.runner()), "test.x", ["a", "b"], false).await.unwrap();
    assert_eq!((found.same, found.only_first, found.only_second, found.changed), (2, 1, 2, 0));
}
