//! Unique keys and uniqueness tests of derived tables.

use crate::tests::harness::World;

const FIRST: &str = "name: a.first\nwindow: {every: hour}\ntime_column: hour\nkey: {partition: [hour], unique: [hour]}\nretries: 0\ncolumns: {who: {tests: [unique]}}\nsql: select date_trunc('hour', at) as hour, min(\"user\") as who from raw.events group by 1\n";

/// Each hour's least user; no user is that of two hours.
#[tokio::test(flavor = "multi_thread")]
async fn unique_is_held_for_changed_rows_against_all_others() {
    let world = World::new().await;
    world.apply(&[("derived/first.yaml", FIRST)]).await;
    world.put(&[("u1".into(), 1, 1, 1), ("u2".into(), 2, 2, 1)]).await;
    world.fresh().await;
    let rows = "select who from a.first";
    assert_eq!(world.rows(rows).await, ["u1", "u2"]);
    world.put(&[("u1".into(), 3, 3, 1)]).await;
    let status = world.settled().await;
    let table = status.tables.iter().find(|t| t.table == "a.first").unwrap();
    assert_eq!(table.failures[0].test.as_deref(), Some("who is unique"));
    assert!(table.failures[0].error.contains("test 'who is unique' does not hold"), "{:?}", table.failures);
    assert_eq!(world.rows(rows).await, ["u1", "u2"], "what was published before serves");
    world.delete(&[("u1".into(), 1, 1, 1)]).await;
    world.put(&[("u0".into(), 1, 4, 1)]).await;
    world.settled().await;
    assert!(world.rows(rows).await.contains(&"u0".to_owned()), "other windows go on");
}

const OF_USERS: &str = "name: a.of_users\nwindow: {every: day}\ntime_column: day\nkey: {partition: [user], cluster: [day], unique: [user, day]}\nretries: 0\ncolumns: {user: {tests: [{references: {table: raw.users}}]}}\nsql: select \"user\", at::date as day, count(*) as n from raw.events group by 1, 2\n";

#[tokio::test(flavor = "multi_thread")]
async fn references_is_held_for_changed_rows_and_again_when_the_referenced_table_loses_rows() {
    let world = World::new().await;
    let user = |name: &str, country: Option<&str>| [(name.to_owned(), country.map(str::to_owned))];
    world.put_users(&[user("u0", Some("c")), user("u1", Some("c"))].concat()).await;
    world.put(&[("u0".into(), 1, 1, 1), ("u1".into(), 25, 2, 1)]).await;
    world.apply(&[("derived/of_users.yaml", OF_USERS)]).await;
    world.fresh().await;
    let (rows, first) = ("select \"user\" from a.of_users", world.version("a.of_users"));
    world.put_users(&user("u0", Some("d"))).await;
    world.fresh().await;
    assert_eq!((world.rows(rows).await, world.version("a.of_users")), (vec!["u0".to_owned(), "u1".to_owned()], first));
    for (name, event) in [("u9", Some(("u9".to_owned(), 26, 3, 1))), ("u0", None)] {
        match &event {
            Some(event) => world.put(std::slice::from_ref(event)).await,
            None => world.put_users(&user(name, None)).await,
        }
        let status = world.settled().await;
        let table = status.tables.iter().find(|t| t.table == "a.of_users").unwrap();
        assert!(table.failures[0].error.contains("test 'user is in raw.users.user' does not hold for 1 "), "{name}: {:?}", table.failures);
        world.put_users(&user(name, Some("c"))).await;
        world.fresh().await;
    }
    assert_eq!(world.rows(rows).await, ["u0", "u1", "u9"]);
}

const ORDERS: &str = "name: a.orders\nwindow: {every: day}\ntime_column: at\nkey: {partition: [user], cluster: [at], unique: [id]}\nretries: 0\nsql: select \"user\", at, id from raw.events\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_unique_key_is_held_against_the_rows_of_other_windows() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1), ("u1".into(), 1, 2, 1)]).await;
    world.apply(&[("derived/orders.yaml", ORDERS)]).await;
    world.fresh().await;
    world.put(&[("u2".into(), 30, 2, 1)]).await;
    let status = world.settled().await;
    assert!(status.tables[0].failures[0].error.contains("have the same unique key: id = 2"), "{:?}", status.tables[0].failures);
    assert_eq!(world.rows("select \"user\", id from a.orders").await, ["u1 | 1", "u1 | 2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_may_change_places_between_a_complete_window_and_an_open_one() {
    let world = World::new().await;
    let yaml = "name: test.latest\nwindow: {every: day}\neager: true\nretries: 0\ntime_column: at\n\
                key: {partition: [n], unique: [n]}\nsql: select n, at from raw.events\n";
    world.complete_until(24).await;
    world.put(&[("u".into(), 1, 1, 1), ("u".into(), 25, 2, 2)]).await;
    world.apply(&[("latest.yaml", yaml)]).await;
    world.fresh().await;
    world.put(&[("u".into(), 1, 1, 2), ("u".into(), 25, 2, 1)]).await;
    assert_eq!(world.settled().await.tables[0].watermark.as_deref(), Some("2026-01-02T00:00:00Z"));
    assert_eq!(world.rows("select n, at::date from test.latest").await, ["1 | 2026-01-02", "2 | 2026-01-01"]);
}
