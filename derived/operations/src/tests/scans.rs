//! Predicate pushdown and scan order: queries over real tablets give the same results as queries over rows in memory.

use super::harness::{Event, World, size};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::catalog::MemTable;
use datafusion::physical_plan::{collect, displayable};
use datafusion::prelude::SessionContext;
use query::{Sql, plan, plan_for_run};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::HashMap;
use std::sync::Arc;

const CONDITIONS: [&str; 18] = [
    "n = 3",
    "n <> 3",
    "3 > n",
    "n between 2 and 4 and id < 100",
    "n in (1, 5, 9)",
    "n not in (1, 5, 9)",
    "n is null",
    "n is not null and \"user\" > 'u1'",
    "n = 1 or id = 7",
    "not (n = 3)",
    "id % 2 = 0 and n <= 2",
    "at::date = date '2026-01-02'",
    "at::date <> date '2026-01-02'",
    "at >= timestamp '2026-01-02 06:00:00' and at < timestamp '2026-01-03'",
    "at in (timestamp '2026-01-02 06:00:00', timestamp '2026-01-02 07:00:00')",
    "\"user\" = 'u2' and n >= 2",
    "\"user\" in ('u0', 'u3', 'nobody') and id > 50",
    "\"user\" like '%1' and n < 5",
];

const QUERIES: [&str; 5] = [
    "select \"user\", at, id, n from raw.events where {}",
    "select at::date as day, count(*) as events, sum(n) as n, avg(n) as mean from raw.events where {} group by 1",
    "select count(*), min(at::date), max(n) filter (where id > 20) from raw.events where {}",
    "select b.n, count(*) as pairs from (select * from raw.events where {}) a join raw.events b on a.id = b.n group by 1",
    "select \"user\", day, row_number() over (partition by \"user\" order by day) as nth from (
       select distinct \"user\", at::date as day from raw.events where {})",
];

/// Random events; some come again, so that SSTables overlap.
fn events(random: &mut StdRng, count: usize) -> Vec<Event> {
    (0..count)
        .map(|_| {
            (format!("u{}", random.random_range(0..5)), random.random_range(0..72), random.random_range(0..200), random.random_range(0..8))
        })
        .collect()
}

pub(super) async fn answer(context: &SessionContext, sql: &str, any_order: bool) -> (Vec<String>, String) {
    let mut session = context.state();
    if any_order {
        plan_for_run(&mut session, 1);
    }
    let planned = plan(&session, sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let physical = session.create_physical_plan(&planned).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let batches = collect(physical.clone(), context.task_ctx()).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let line = |batch: &arrow::array::RecordBatch, row: usize| {
        batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect::<Vec<_>>().join(" | ")
    };
    let mut rows: Vec<_> = batches.iter().flat_map(|b| (0..b.num_rows()).map(|row| line(b, row)).collect::<Vec<_>>()).collect();
    rows.sort();
    (rows, displayable(physical.as_ref()).indent(false).to_string())
}

/// All rows of these tables, in memory.
pub(super) async fn in_memory(sql: &Sql, names: &[&str]) -> SessionContext {
    let (context, mut tables) = (sql.context(HashMap::new()).unwrap(), Vec::new());
    for name in names {
        let rows = context.sql(&format!("select * from {name}")).await.unwrap();
        let schema = rows.schema().as_arrow().clone();
        let rows = MemTable::try_new(Arc::new(schema), vec![rows.collect().await.unwrap()]).unwrap();
        tables.push(((*name).to_owned(), Arc::new(rows) as _));
    }
    sql.session_with(tables).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_and_order_left_to_tablets_change_no_answer() {
    let world = World::with_memtable(64 << 10).await;
    let random = &mut StdRng::seed_from_u64(7);
    for _ in 0..12 {
        let events = events(random, 400);
        world.put(&events).await;
        world.delete(&events[..5]).await;
    }
    let (tablets, memory) = (world.sql.context(HashMap::new()).unwrap(), in_memory(&world.sql, &["raw.events"]).await);
    // The short form pairs each condition with every third query, starting from a different query each time.
    let stride: usize = size(3, 1);
    for (number, condition) in CONDITIONS.iter().enumerate() {
        for query in QUERIES.iter().skip(number % stride).step_by(stride) {
            let sql = query.replace("{}", condition);
            let (want, _) = answer(&memory, &sql, false).await;
            for any_order in [false, true] {
                assert_eq!(answer(&tablets, &sql, any_order).await.0, want, "{sql}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tablets_do_what_they_can() {
    let world = World::new().await;
    world.put(&[("a".into(), 0, 1, 2)]).await;
    let context = world.sql.context(HashMap::new()).unwrap();
    let plan_of = async |sql: &str, any_order| answer(&context, sql, any_order).await.1;
    let counts = "select at::date as day, count(*) from raw.events where n = 2 group by 1";
    let plan = plan_of(counts, false).await;
    assert!(
        plan.contains("n = Int64(2), grouped by [at to 86400 s], in any order") && plan.contains("day_of(") && !plan.contains("FilterExec"),
        "{plan}"
    );
    // Sums of floats hang on the order of rows, and so does what is first among equals.
    for sql in ["select sum(n::double) from raw.events", "select first_value(n) from raw.events", "select n from raw.events limit 3"] {
        assert!(!plan_of(sql, true).await.contains("in any order"), "{sql}");
    }
    let rows = "select n from raw.events where id > 0";
    assert!(!plan_of(rows, false).await.contains("in any order"));
    assert!(plan_of(rows, true).await.contains("in any order"));
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_remember_the_smaller_side() {
    let world = World::new().await;
    world.put(&(0..500).map(|n| ("a".to_owned(), 0, n, 2)).collect::<Vec<_>>()).await;
    world.put_users(&[("a".into(), Some("x".into()))]).await;
    let context = world.sql.context(HashMap::new()).unwrap();
    let sql = "select country, count(*) from raw.events e join raw.users u on u.\"user\" = e.\"user\" group by 1";
    let (rows, plan) = answer(&context, sql, true).await;
    assert_eq!(rows, ["x | 500"]);
    // The first input of a join is the one that it keeps in memory.
    assert!(plan.find("raw.users") < plan.find("raw.events"), "{plan}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn functions_that_give_rows_are_no_tables_of_the_cluster() {
    let world = World::new().await;
    world.put(&super::harness::days(2)).await;
    let sql = "select id, g.i from raw.events cross join generate_series(1, 2) as g(i)";
    world.apply(&[("t.yaml", &format!("name: test.t\nkey: {{partition: [id]}}\nsql: {sql}\n"))]).await;
    world.fresh().await;
    assert_eq!(world.rows("select id, i from test.t").await, ["0 | 1", "0 | 2", "1 | 1", "1 | 2"]);
    assert_eq!(world.rows("select count(*) from range(5)").await, ["5"]);
}
