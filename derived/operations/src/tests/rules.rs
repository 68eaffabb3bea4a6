//! Cases where a table differs from its SQL over all inputs: declared exceptions, expired rows, and floating-point sums.

use super::harness::{BEGIN, COUNTS, DEADLINE, HOUR, World, days};
use crate::api::{self, ApplyOptions};
use common::schema::{DATA_FAMILY, FamilySpec, GcRule};
use common::time::Micros;
use common::value::Value;
use derived::artifact::retained_history::Frozen;
use protocol::rpc::master::{Command, Procedure};

const COUNTED: &str = "select day, events from test.counts";

fn hour(n: i64) -> Micros {
    Micros(BEGIN + n * HOUR)
}

async fn backfill(world: &World, table: &str, range: Option<(Micros, Micros)>) {
    api::backfill(&world.cluster, world.runner.as_ref(), table, range, api::BackfillOptions::default()).await.unwrap();
    world.fresh().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_need_last_complete_a_window_reads_what_is_complete_and_runs_again_once_more_is() {
    let world = World::new().await;
    world.put(&[0, 24, 40, 50, 70].map(|at| ("u0".to_owned(), at, 0, 1))).await;
    world.complete_until(36).await;
    world.apply(&[("counts.yaml", &format!("{COUNTS}inputs: {{raw.events: {{need: last_complete}}}}\n"))]).await;
    world.fresh().await;
    assert_eq!(world.rows(COUNTED).await, ["2026-01-01 | 1", "2026-01-02 | 1"], "the second day neither waits nor reads on");
    // No row changes.
    world.complete_until(72).await;
    world.fresh().await;
    assert_eq!(world.rows(COUNTED).await, ["2026-01-01 | 1", "2026-01-02 | 2", "2026-01-03 | 2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_late_ignore_a_window_stays_as_it_was_first_written_until_a_backfill() {
    let world = World::new().await;
    world.put(&days(2)).await;
    world.complete_until(48).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("strategy: replace", "strategy: append\nlate: ignore"))]).await;
    world.fresh().await;
    world.put(&[("u9".into(), 25, 98, 1), ("u9".into(), 49, 99, 1)]).await;
    world.delete(&days(1)).await;
    world.complete_until(72).await;
    world.fresh().await;
    assert_eq!(world.rows(COUNTED).await, ["2026-01-01 | 1", "2026-01-02 | 1", "2026-01-03 | 1"]);
    backfill(&world, "test.counts", Some((hour(24), hour(48)))).await;
    assert_eq!(world.rows(COUNTED).await, ["2026-01-01 | 1", "2026-01-02 | 2", "2026-01-03 | 1"]);
}

const COUNTRIES: &str = r#"
name: test.countries
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
inputs: {raw.users: {on_change: ignore}}
sql: select e.at::date as day, max(u.country) as country, count(*) as events from raw.events e join raw.users u on u."user" = e."user" group by 1
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_on_change_ignore_only_windows_that_run_for_another_reason_see_the_change() {
    let world = World::new().await;
    let all_in = |country: &str| ["u0", "u1"].map(|user| (user.to_owned(), Some(country.to_owned())));
    world.put(&days(2)).await;
    world.put_users(&all_in("de")).await;
    world.complete_until(48).await;
    world.apply(&[("countries.yaml", COUNTRIES)]).await;
    world.fresh().await;
    let runs = world.runs().await.len();
    world.put_users(&all_in("fr")).await;
    world.fresh().await;
    assert_eq!(world.runs().await.len(), runs);
    world.put(&[("u1".into(), 25, 99, 1)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select day, country, events from test.countries").await, ["2026-01-01 | de | 1", "2026-01-02 | fr | 2"]);
}

/// Counts of four days, of which two are frozen: since they were made, events have gone up to noon of the second.
async fn half_frozen() -> World {
    let world = World::new().await;
    world.put(&days(4)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    let age = u64::try_from((world.cluster.clock().now().0 - hour(36).0) / 1_000_000).unwrap();
    let gc = Some(GcRule::Union(vec![GcRule::default(), GcRule::MaxAgeSeconds(age)]));
    let mut spec = world.events.spec.clone();
    spec.families.insert(DATA_FAMILY.into(), FamilySpec { gc, hidden: false, value_type: None });
    world.cluster.submit(Command::ChangeTable { spec }).await.unwrap();
    world.fresh().await;
    world
}

/// Other counts, and a column more.
fn changed(frozen: Option<Frozen>) -> ApplyOptions {
    let more = COUNTS.replace("count(*) as events", "count(*) * 10 as events, max(n) as most");
    ApplyOptions { files: [("counts.yaml".to_owned(), more)].into(), frozen, ..ApplyOptions::default() }
}

async fn rows_after_a_change(world: &World, frozen: Frozen) -> Vec<String> {
    api::apply(&world.cluster, &world.sql, &changed(Some(frozen))).await.unwrap();
    world.fresh().await;
    world.rows("select day, events, most from test.counts").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_expiry_nor_late_rows_nor_a_backfill_change_a_frozen_window() {
    let world = half_frozen().await;
    // None of them is old enough to go.
    world.put_into("raw.events", &[46, 47, 50].map(|at| ("u9".to_owned(), at, 99, 1))).await;
    world.fresh().await;
    let rows = ["2026-01-01 | 1", "2026-01-02 | 1", "2026-01-03 | 2", "2026-01-04 | 1"];
    assert_eq!(world.rows(COUNTED).await, rows);
    let status = world.settled().await;
    assert!(status.tables[0].waits.iter().any(|wait| wait.why.contains("more than raw.events keeps")), "{status:#?}");
    backfill(&world, "test.counts", Some((hour(0), hour(96)))).await;
    assert_eq!(world.rows(COUNTED).await, rows);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_needs_frozen_windows_stops_the_plan_and_keep_frozen_leaves_them_their_rows() {
    let world = half_frozen().await;
    let problems = api::show_plan(&world.cluster, &world.sql, &changed(None)).await.unwrap().problems;
    assert!(problems.iter().any(|p| p.contains("2 windows cannot be recomputed") && p.contains("--keep-frozen")), "{problems:?}");
    let rows = rows_after_a_change(&world, Frozen::Keep).await;
    assert_eq!(rows, ["2026-01-01 | 1 | ", "2026-01-02 | 1 | ", "2026-01-03 | 10 | 2", "2026-01-04 | 10 | 0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_drop_frozen_a_changed_table_has_only_windows_that_can_be_computed() {
    let world = half_frozen().await;
    assert_eq!(rows_after_a_change(&world, Frozen::Drop).await, ["2026-01-03 | 10 | 2", "2026-01-04 | 10 | 0"]);
}

/// Relative, as `stele derived test` compares floats: each tablet's rows are summed apart, so the last bits may differ.
const TOLERANCE: f64 = 1e-9;

const ROOTS: &str = r#"
name: test.roots
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
sql: select at::date as day, sum(sqrt(cast(n as double))) as total, avg(sqrt(cast(n as double))) as mean from raw.events group by 1
"#;

/// Total and mean of each day.
async fn roots(world: &World) -> Vec<f64> {
    let rows = world.rows("select day, total, mean from test.roots").await;
    rows.iter().flat_map(|row| row.split(" | ").skip(1)).map(|value| value.parse().unwrap()).collect()
}

/// Cuts the last tablet of the events at a user, and waits until both parts serve.
async fn split_events(world: &World, user: &str) {
    let (table, mut catalog) = (world.events.id, world.cluster.catalog());
    let tablet = catalog.tablets_of(table).last().unwrap().id;
    let at = world.events.key_schema().encode_prefix(&[Some(Value::String(user.into()))]).unwrap().into();
    world.cluster.submit(Command::Begin { procedure: Procedure::Split { tablet, at: Some(at) } }).await.unwrap();
    while !catalog.tablets_of(table).iter().all(|t| t.open && t.id != tablet) {
        catalog = world.cluster.catalog_after(catalog.version).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn float_aggregates_agree_within_the_tolerance_whatever_the_tablets() {
    let world = World::new().await;
    world.put(&(0..600).map(|n| (format!("u{}", n % 9), n % 48, n, n * n * n + 1)).collect::<Vec<_>>()).await;
    world.complete_until(48).await;
    world.apply(&[("roots.yaml", ROOTS)]).await;
    world.fresh().await;
    let of_one = roots(&world).await;
    for user in ["u3", "u6"] {
        tokio::time::timeout(DEADLINE, split_events(&world, user)).await.unwrap();
    }
    backfill(&world, "test.roots", Some((hour(0), hour(48)))).await;
    assert!(world.runs().await.iter().any(|run| run.reason == "backfill"));
    let of_three = roots(&world).await;
    assert_eq!((of_one.len(), of_three.len()), (4, 4));
    assert!(of_one.iter().zip(&of_three).all(|(a, b)| (a - b).abs() <= TOLERANCE * a.abs()), "{of_one:?} and {of_three:?}");
}
