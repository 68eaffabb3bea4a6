//! Refresh by key prefix: a late row recomputes the rows of its user, and reads no row of another user.

use crate::api::{self, Repair, VerifyState};
use crate::tests::harness::{Event, World};

const USERS: i64 = 20;
const DAYS: i64 = 4;

const DAYS_SQL: &str = r#"select "user", at::date as day, count(*) as events, sum(n) as total from raw.events group by 1, 2"#;
/// The second key part is an aggregate, so no changed row gives the whole key.
const SESSIONS_SQL: &str = r#"select "user", min(at) as started_at, count(*) as events from (
    select "user", at, sum(starts) over (partition by "user" order by at, id rows unbounded preceding) as number from (
      select "user", at, id,
             case when at <= lag(at) over (partition by "user" order by at, id) + interval '2 hours' then 0 else 1 end as starts
      from raw.events) marked) numbered group by "user", number"#;
const DAILY: &str = "window: {every: day}\ntime_column: day\n";
const BY_DAY: &str = "key: {partition: [user], cluster: [day], unique: [user, day]}\n";

fn definition(name: &str, settings: &str, sql: &str) -> String {
    format!("name: test.{name}\n{settings}sql: >-\n  {}\n", sql.replace('\n', " "))
}

/// Each user has two events a day, five hours apart.
async fn world_with(definitions: &[(&str, &str)]) -> World {
    let world = World::new().await;
    let event = |id: i64| (format!("u{}", id % USERS), id / USERS / 2 * 24 + id / USERS % 2 * 5, id, 1);
    world.put(&(0..USERS * DAYS * 2).map(event).collect::<Vec<_>>()).await;
    world.apply(definitions).await;
    world.fresh().await;
    world
}

/// An event of user 3 in the third day.
fn late(hour: i64) -> [Event; 1] {
    [("u3".into(), 48 + hour, 1_000 + hour, 7)]
}

/// The path, the rows read and the rows changed of a table's last run. The window records must still match the rows.
async fn last_run(world: &World, table: &str) -> String {
    world.fresh().await;
    assert_eq!(api::verify(&world.cluster, table, Repair::No).await.unwrap().state, VerifyState::Sound, "{table}");
    world.runs().await;
    let sql = format!("select path, rows_in, rows_changed from system.runs where table_name = '{table}' order by run desc limit 1");
    world.rows(&sql).await.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_row_reads_one_user_of_its_window_and_of_the_merge_below() {
    let merge = "strategy: {merge: {key: [user], columns: {events: sum}}}\nkey: {partition: [user], unique: [user]}\n";
    let users = definition("users", &format!("{DAILY}{merge}"), r#"select "user", day, events from test.days"#);
    let world = world_with(&[("days.yaml", &definition("days", &format!("{DAILY}{BY_DAY}"), DAYS_SQL)), ("users.yaml", &users)]).await;
    world.put(&late(1)).await;
    assert_eq!(last_run(&world, "test.days").await, "by key prefix: 1 | 3 | 1");
    assert_eq!(last_run(&world, "test.users").await, "by key prefix: 1 | 1 | 1");
    assert_eq!(world.rows(r#"select events from test.users where "user" = 'u3'"#).await, ["9"]);

    let newcomer: [Event; 1] = [("new".into(), 50, 2_000, 1)];
    world.put(&newcomer).await;
    assert_eq!(last_run(&world, "test.days").await, "by key prefix: 1 | 1 | 1");
    world.delete(&newcomer).await;
    // Each scan examines the tombstone of the one row.
    assert_eq!(last_run(&world, "test.days").await, "by key prefix: 1 | 1 | 1");
    assert_eq!(last_run(&world, "test.users").await, "by key prefix: 1 | 1 | 1");
    assert_eq!(world.rows(r#"select "user", day, events, total from test.days"#).await, world.rows(DAYS_SQL).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_without_windows_are_recomputed_for_one_user() {
    let key = "key: {partition: [user], cluster: [started_at], unique: [user, started_at]}\n";
    let world = world_with(&[("sessions.yaml", &definition("sessions", key, SESSIONS_SQL))]).await;
    // This starts the second session of the day earlier, so its key changes.
    world.put(&late(4)).await;
    assert_eq!(last_run(&world, "test.sessions").await, "by key prefix: 1 | 9 | 2");
    // This joins both sessions.
    world.put(&late(2)).await;
    assert_eq!(last_run(&world, "test.sessions").await, "by key prefix: 1 | 10 | 2");
    assert_eq!(world.rows(r#"select "user", started_at, events from test.sessions"#).await, world.rows(SESSIONS_SQL).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_row_recomputes_every_user_whose_row_depends_on_it() {
    let shares = format!(r#"select "user", day, events, sum(events) over (partition by day) as everybody from ({DAYS_SQL}) counted"#);
    let world = world_with(&[("shares.yaml", &definition("shares", &format!("{DAILY}{BY_DAY}"), &shares))]).await;
    world.put(&late(1)).await;
    assert_eq!(last_run(&world, "test.shares").await, format!("by key prefix: {USERS} | {} | {USERS}", USERS * 2 + 1));
    assert_eq!(world.rows(r#"select "user", day, events, everybody from test.shares"#).await, world.rows(&shares).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ignored_input_or_a_unique_key_without_the_prefix_rules_it_out() {
    let joined = r#"select e."user", e.at::date as day, max(u.country) as country, count(*) as events
        from raw.events e left join raw.users u on u."user" = e."user" group by 1, 2"#;
    let ignoring = definition("ignoring", &format!("{DAILY}{BY_DAY}inputs: {{raw.users: {{on_change: ignore}}}}\n"), joined);
    let key = "key: {partition: [user], cluster: [day, id], unique: [day, id]}\n";
    let ids = definition("ids", &format!("{DAILY}{key}"), r#"select "user", at::date as day, id from raw.events"#);
    let world = world_with(&[("ignoring.yaml", &ignoring), ("ids.yaml", &ids)]).await;
    world.put(&late(1)).await;
    for table in ["test.ignoring", "test.ids"] {
        assert_eq!(last_run(&world, table).await, format!(" | {} | 1", USERS * 2 + 1), "{table}");
    }
}
