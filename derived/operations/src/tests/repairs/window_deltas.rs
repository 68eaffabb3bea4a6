//! Deltas of tables with windows and of merges. They equal the same definitions with `refresh: full`, and read little.

use crate::api::{self, Repair, VerifyState};
use crate::tests::harness::{BEGIN, Event, HOUR, World, size};
use common::ids::RunId;
use protocol::catalog::MIN_DELTA_ROWS;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

const DAILY: &str = "window: {every: day}\ntime_column: day\neager: true";
const JOINED: &str = r#"raw.events e join raw.users u on u."user" = e."user""#;

/// Names, settings and SQL. `JOINED` stands for the constant, and `DAILY` in the settings too.
const TABLES: &[(&str, &str, &str)] = &[
    (
        "sums",
        "DAILY\nkey: {unique: [day, country]}",
        r#"select country, at::date as day, sum(n * 0.1::float8) as s, max(n) as top, count(distinct e."user") as users from JOINED
           group by 1, 2 having count(*) > 1"#,
    ),
    ("copies", "window: {every: day, zone: Asia/Tokyo}\ntime_column: at\neager: true", "select at, n / 4 as n, country from JOINED"),
    (
        "ranks",
        "DAILY",
        r#"select day, "user", rank() over (partition by day order by s) as place
           from (select date_trunc('day', at) as day, "user", sum(n) as s from raw.events group by 1, 2) q"#,
    ),
    (
        "enriched",
        "DAILY",
        r#"select day, country, events from (select at::date as day, "user", count(*) as events from raw.events group by 1, 2) e
           join raw.users u on u."user" = e."user""#,
    ),
    (
        "totals",
        "DAILY\nstrategy: {merge: {key: [country], columns: {day: max, s: sum}}}",
        "select country, at::date as day, sum(n * 0.1::float8) as s from JOINED group by 1, 2",
    ),
    (
        "folded",
        "window: {every: day}\ntime_column: at\neager: true\nstrategy: {merge: {key: [country], columns: {n: sum, low: min, seen: count}}}",
        "select country, at, n, n as low, nullif(n, 0) as seen from JOINED",
    ),
    (
        "newest",
        "window: {every: day}\ntime_column: at\neager: true\nstrategy: {merge: {key: [user], order_by: at, columns: {n: latest}}}",
        r#"select "user", at, n from raw.events"#,
    ),
    ("whole", "strategy: {merge: {key: [country], columns: {n: sum, top: max}}}", "select country, n, id as top from JOINED"),
];

fn file(name: &str, settings: &str, sql: &str) -> (String, String) {
    let (settings, sql) = (settings.replace("DAILY", DAILY), sql.replace("JOINED", JOINED).replace('\n', " "));
    (format!("{name}.yaml"), format!("name: test.{name}\n{settings}\nsql: |\n  {sql}\n"))
}

impl World {
    /// Deploys each table with `refresh`, and as `NAME_full` with `refresh: full`.
    async fn deploy_twins(&self, tables: &[(&str, &str, &str)], refresh: &str) {
        let twins = |(name, settings, sql): &(&str, &str, &str)| {
            let full = file(&format!("{name}_full"), &format!("{settings}\nrefresh: full"), sql);
            [file(name, &format!("{settings}\nrefresh: {refresh}"), sql), full]
        };
        let files: Vec<_> = tables.iter().flat_map(twins).collect();
        self.apply(&files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>()).await;
        self.fresh().await;
    }

    /// Asserts that each table equals its twin. The twin's float sums are not exact, so numbers are compared by their first digits.
    async fn assert_twins(&self, tables: &[(&str, &str, &str)], what: &str) {
        self.fresh().await;
        let rounded = |rows: Vec<String>| {
            let value = |text: &str| text.parse::<f64>().map_or_else(|_| text.to_owned(), |n| format!("{:.6}", n + 1e-9));
            let mut rows: Vec<Vec<_>> = rows.iter().map(|row| row.split(" | ").map(value).collect()).collect();
            rows.sort();
            rows
        };
        for (name, ..) in tables {
            let [own, full] = [String::new(), "_full".into()].map(|suffix| format!("select * from test.{name}{suffix}"));
            assert_eq!(rounded(self.rows(&own).await), rounded(self.rows(&full).await), "{name} {what}");
            assert_eq!(api::verify(&self.cluster, &format!("test.{name}"), Repair::No).await.unwrap().state, VerifyState::Sound);
        }
    }

    async fn last_run_id(&self) -> RunId {
        self.runs().await.last().unwrap().run
    }

    /// The table, path and rows read of the runs after `run`, without those of the twins.
    async fn runs_after(&self, run: RunId) -> Vec<(String, String, u64)> {
        self.runs().await;
        let sql = format!("select table_name, path, rows_in from system.runs where run > {} and table_name not like '%full'", run.0);
        let parse = |row: &String| {
            let values: Vec<_> = row.split(" | ").collect();
            (values[0].to_owned(), values[1].to_owned(), values[2].parse().unwrap())
        };
        self.rows(&sql).await.iter().map(parse).collect()
    }

    /// Hours from [`BEGIN`] to now.
    fn hour(&self) -> i64 {
        (self.cluster.clock().now().0 - BEGIN) / HOUR
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deltas_of_windows_and_merges_equal_a_recomputation() {
    let seed = std::env::var("STELE_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(3);
    let (world, mut random) = (World::new().await, StdRng::seed_from_u64(seed));
    let with_timestamps = [TABLES[1], TABLES[2], TABLES[6]];
    let (now, tables) = (world.hour(), size(&with_timestamps[..], TABLES));
    let event = |random: &mut StdRng| -> Event {
        let hours_ago = 12 * random.random_range(0..7_i64);
        (format!("u{}", random.random_range(0..5)), now - hours_ago, random.random_range(0..2), random.random_range(-2..6))
    };
    let user = |random: &mut StdRng| {
        (format!("u{}", random.random_range(0..5)), random.random_bool(0.8).then(|| format!("c{}", random.random_range(0..3))))
    };
    let mut events: BTreeMap<_, Event> = (0..25).map(|_| event(&mut random)).map(|e| ((e.0.clone(), e.1, e.2), e)).collect();
    // It fixes the first window.
    world.put(&[("u9".into(), now - 120, 0, 1)]).await;
    world.put(&events.values().cloned().collect::<Vec<_>>()).await;
    world.put_users(&(0..4).map(|u| (format!("u{u}"), Some(format!("c{}", u % 2)))).collect::<Vec<_>>()).await;
    world.deploy_twins(tables, "incremental").await;
    world.assert_twins(tables, "at first").await;
    let built = world.last_run_id().await;
    for step in 0..size(2, 60) {
        let written: Vec<_> = (0..random.random_range(1..4_usize)).map(|_| event(&mut random)).collect();
        for event in &written {
            events.insert((event.0.clone(), event.1, event.2), event.clone());
            world.put(std::slice::from_ref(event)).await;
        }
        let gone = events.keys().nth(random.random_range(0..events.len())).cloned().and_then(|key| events.remove(&key));
        world.delete(&Vec::from_iter(gone)).await;
        world.put_users(&[user(&mut random)]).await;
        world.assert_twins(tables, &format!("after step {step} of seed {seed}")).await;
    }
    let runs = world.runs_after(built).await;
    for (name, ..) in tables {
        let paths: Vec<_> = runs.iter().filter(|run| run.0 == format!("test.{name}")).map(|run| run.1.as_str()).collect();
        // A new day may begin meanwhile.
        let others: Vec<_> = paths.iter().filter(|path| !path.starts_with("delta")).collect();
        assert!(paths.len() > others.len() && others.len() <= 2 && others.iter().all(|path| path.is_empty()), "{name}: {paths:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_eager_day_reads_its_new_rows_and_a_dimension_row_its_own_events() {
    let (world, tables) = (World::new().await, [TABLES[0], TABLES[4], TABLES[5]]);
    let (now, rows) = (world.hour(), MIN_DELTA_ROWS as i64 + 4_000);
    world.put(&(0..rows).map(|id| (format!("u{}", id % 1_000), now - 24 * (id % 3), id, 1 + id % 7)).collect::<Vec<_>>()).await;
    world.put_users(&(0..1_000).map(|u| (format!("u{u}"), Some(format!("c{}", u % 2)))).collect::<Vec<_>>()).await;
    world.deploy_twins(&tables, "auto").await;
    for is_dimension in [false, true] {
        let before = world.last_run_id().await;
        match is_dimension {
            false => world.put(&[("u5".into(), now, -1, 4)]).await,
            true => {
                // A removed extreme would need the other rows of its group.
                world.put(&[("new".into(), now, 0, 3), ("new".into(), now - 24, 0, 4), ("new".into(), now - 48, 0, 5)]).await;
                for country in ["c0", "c1"] {
                    world.fresh().await;
                    world.put_users(&[("new".into(), Some(country.into()))]).await;
                }
            }
        }
        world.assert_twins(&tables, "").await;
        let runs = world.runs_after(before).await;
        assert!(runs.len() >= tables.len() && runs.iter().all(|(_, path, rows)| path.starts_with("delta") && *rows < 60), "{runs:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_that_are_recomputed_replace_their_state_and_earlier_rows_move_the_start() {
    let world = World::new().await;
    let (now, tables) = (world.hour(), [TABLES[0], TABLES[4]]);
    let event = |days_ago: i64, id: i64| -> Event { ("u1".into(), now - 24 * days_ago, id, id) };
    world.put(&[event(0, 1), event(1, 2), event(2, 3), ("u2".into(), now - 96, 0, 1), ("u2".into(), now - 96, 1, 1)]).await;
    world.put_users(&[("u1".into(), Some("at".into()))]).await;
    world.deploy_twins(&tables, "incremental").await;
    let state_rows =
        || world.cluster.catalog().published(world.cluster.table("test.sums").unwrap().id).unwrap().delta.clone().unwrap().state_rows;
    assert_eq!(state_rows(), 6, "a group and a user for each of three days");

    // No state follows these changes, so the groups that HAVING hides are stale afterwards.
    world.deploy_twins(&tables, "full").await;
    world.delete(&[event(1, 2)]).await;
    world.fresh().await;
    world.put(&[event(0, 4)]).await;
    world.assert_twins(&tables, "without deltas").await;
    assert_eq!(state_rows(), 0);

    world.deploy_twins(&tables, "incremental").await;
    for (what, events) in
        [("a late row", [event(1, 5)]), ("a delta", [event(1, 6)]), ("an earlier row", [event(9, 7)]), ("its pair", [event(9, 8)])]
    {
        world.put(&events).await;
        world.assert_twins(&tables, what).await;
    }
    world.put_users(&[("u2".into(), Some("be".into())), ("u1".into(), None)]).await;
    world.assert_twins(&tables, "after a change of all windows").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_with_its_own_query_takes_deltas() {
    let world = World::new().await;
    let sql = r#"select {{ window.start }} as day, count(*) as events, count(distinct "user") as users from raw.events
                 where at >= {{ window.start }} and at < {{ window.end }}"#;
    let (now, tables) = (world.hour(), [("pieces", "DAILY\nmeaning: per_window", sql)]);
    world.put(&[("u1".into(), now - 48, 0, 1)]).await;
    world.deploy_twins(&tables, "incremental").await;
    // The first late row builds the state of its window.
    for id in 1..3 {
        let before = world.last_run_id().await;
        world.put(&[(format!("u{id}"), now - 48, id, 1)]).await;
        world.assert_twins(&tables, "").await;
        assert_eq!(world.runs_after(before).await.iter().any(|run| run.1 == "delta: 1"), id == 2);
    }
}
