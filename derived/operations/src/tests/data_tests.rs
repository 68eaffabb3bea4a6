//! Data tests: they judge the rows that readers would see, and run again when the tests or the tables that they read change.

mod crossed;
mod unique;

use super::harness::{Event, World};
use crate::api::{self, TableState};

fn event(user: &str, day: i64, n: i64) -> Event {
    (user.to_owned(), day * 24, 0, n)
}

/// Waits until the tables have settled, and returns the names of the failed ones. All others must be fresh.
async fn failed(world: &World) -> Vec<String> {
    let status = world.settled().await;
    assert!(status.tables.iter().all(|table| matches!(table.state, TableState::Fresh | TableState::Failed)), "{status:#?}");
    status.tables.iter().filter(|table| table.state == TableState::Failed).map(|table| table.table.clone()).collect()
}

async fn apply(world: &World, definitions: &[String]) {
    let paths: Vec<_> = (0..definitions.len()).map(|at| format!("derived/{at}.yaml")).collect();
    world.apply(&paths.iter().zip(definitions).map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_test_runs_on_the_stored_rows_and_recomputes_nothing() {
    let world = World::new().await;
    let tables = |tests: &str| {
        let settings = [
            ("keys", "key: {unique: [user]}"),
            ("merged", "strategy: {merge: {key: [user], columns: {n: sum}}}\nwindow: {every: day}\ntime_column: at"),
            ("windows", "window: {every: day}\ntime_column: at"),
        ];
        settings.map(|(name, keys)| format!("name: a.{name}\n{keys}\nretries: 0\n{tests}sql: select \"user\", at, n from raw.events\n"))
    };
    let tests = "columns: {n: {tests: [not_null, unique, {range: {min: 0}}]}}\ntests: [{name: small, expect: n < 5}]\n";
    world.put(&[event("a", 0, -1), event("b", 0, 7), event("c", 1, 7)]).await;
    apply(&world, &tables("")).await;
    world.fresh().await;
    let runs = world.runs().await.len();
    apply(&world, &tables(tests)).await;
    assert_eq!((failed(&world).await.len(), world.runs().await.len()), (3, runs));
    let results = "select result, count(*) from system.tests group by 1";
    assert_eq!(world.rows(results).await, ["fails | 9", "holds | 3"]);

    world.put(&[event("d", 0, 3)]).await;
    assert_eq!(failed(&world).await.len(), 3);
    assert_eq!(world.rows("select count(*) from a.keys union all select count(*) from a.windows").await, ["3", "3"]);

    world.put(&[event("a", 0, 0), event("b", 0, 1), event("c", 1, 2)]).await;
    world.fresh().await;
    world.runs().await;
    assert_eq!(world.rows(results).await, ["holds | 12"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_may_reference_itself() {
    let world = World::new().await;
    let staff = "name: a.staff\nkey: {unique: [id]}\nretries: 0\ncolumns: {boss: {tests: [{references: {table: a.staff, column: id}}]}}\n\
                 sql: select id, max(nullif(n, 0)) as boss from raw.events group by 1\n";
    let person = |id, boss| ("u".to_owned(), 0, id, boss);
    world.put(&[person(1, 0), person(2, 1)]).await;
    apply(&world, &[staff.to_owned()]).await;
    world.fresh().await;
    world.put(&[person(3, 4)]).await;
    assert_eq!(failed(&world).await, ["a.staff"]);
    world.put(&[person(4, 1)]).await;
    world.fresh().await;
    world.delete(&[person(1, 0)]).await;
    assert_eq!(failed(&world).await, ["a.staff"], "unchanged rows lose their boss");
    assert_eq!(world.rows("select id from a.staff").await, ["1", "2", "3", "4"]);
    world.put(&[person(2, 0), person(4, 2)]).await;
    world.fresh().await;
    assert!(api::audit(&world.cluster, &world.sql, "a.staff").await.unwrap().holds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_may_reference_its_reader_or_a_view() {
    let world = World::new().await;
    let orders = |name: &str, table: &str| {
        format!(
            "name: {name}\nretries: 0\ncolumns: {{user: {{tests: [{{references: {{table: {table}}}}}]}}}}\nsql: select \"user\", n from raw.events\n"
        )
    };
    let customers = "name: a.customers\nsql: select c.\"user\", count(o.n) as n from raw.users c left join a.orders o on o.\"user\" = c.\"user\" group by 1\n";
    let view = "name: a.known\nkind: view\nsql: select \"user\" from raw.users\n";
    let user = |name: &str, is_there: bool| [(name.to_owned(), is_there.then(|| "c".to_owned()))];
    world.put_users(&user("a", true)).await;
    world.put(&[event("a", 0, 1)]).await;
    apply(&world, &[orders("a.orders", "a.customers"), orders("a.viewed", "a.known"), customers.to_owned(), view.to_owned()]).await;
    world.fresh().await;
    let failing = async || {
        let status = world.settled().await;
        status.tables.iter().filter(|table| table.state == TableState::Failed).map(|table| table.table.clone()).collect::<Vec<_>>()
    };
    world.put(&[event("b", 0, 1)]).await;
    assert_eq!(failing().await, ["a.orders", "a.viewed"]);
    assert_eq!(world.rows("select \"user\" from a.orders").await, ["a"]);
    world.put_users(&user("b", true)).await;
    world.fresh().await;
    assert_eq!(world.rows("select \"user\", n from a.customers").await, ["a | 1", "b | 1"]);
    apply(&world, &[view.replace("raw.users", "raw.users where \"user\" <> 'b'")]).await;
    assert_eq!(failing().await, ["a.viewed"]);
    apply(&world, &[view.to_owned()]).await;
    world.fresh().await;
    world.put_users(&user("a", false)).await;
    assert_eq!(failing().await, ["a.orders", "a.viewed"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_is_unique_in_the_columns_that_a_run_does_not_change() {
    let world = World::new().await;
    let merged = "name: a.merged\nstrategy: {merge: {key: [user], columns: {n: max}}}\nwindow: {every: day}\ntime_column: at\nretries: 0\n\
                  columns: {n: {tests: [unique]}}\nsql: select \"user\", at, n from raw.events\n";
    world.put(&[event("a", 0, 5)]).await;
    apply(&world, &[merged.to_owned()]).await;
    world.fresh().await;
    world.put(&[event("a", 1, 1), event("b", 1, 5)]).await;
    assert_eq!(failed(&world).await, ["a.merged"]);
}
