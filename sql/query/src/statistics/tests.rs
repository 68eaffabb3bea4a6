//! Join ordering keeps results under any estimates, and finds good orders for the join graphs of TPC-H.

use super::cardinality::{Domain, Estimate};
use super::join_order::{estimate, order_joins, rewrite_semi_joins};
use super::profile::Profile;
use super::{Shape, is_lookup};
use crate::session_with;
use cluster_client::TableSample;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::provider_as_source;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, col, lit};
use datafusion::physical_plan::collect;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sql_dialect::plan_traversal::TreeNode;
use std::cell::RefCell;
use std::sync::Arc;

fn batch(columns: &[&str], rows: i64, value: impl Fn(i64, i64) -> Option<i64>) -> RecordBatch {
    let column = |at: usize| Arc::new((0..rows).map(|row| value(row, at as i64)).collect::<Int64Array>()) as ArrayRef;
    RecordBatch::try_from_iter_with_nullable(columns.iter().enumerate().map(|(at, name)| (*name, column(at), true))).unwrap()
}

fn in_memory(batch: RecordBatch) -> Arc<dyn TableProvider> {
    Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]]).unwrap())
}

fn session(tables: Vec<(&str, RecordBatch)>) -> SessionState {
    let mut state = session_with(tables.into_iter().map(|(name, rows)| (format!("t.{name}"), in_memory(rows))).collect()).unwrap().state();
    let options = state.config_mut().options_mut();
    (options.optimizer.join_reordering, options.execution.target_partitions) = (false, 1);
    state
}

async fn optimized(state: &SessionState, sql: &str) -> LogicalPlan {
    state.optimize(&crate::plan(state, sql).await.unwrap()).unwrap()
}

async fn sorted_rows(state: &SessionState, plan: &LogicalPlan) -> Vec<Vec<String>> {
    let physical = DefaultPhysicalPlanner::default().create_physical_plan(plan, state).await.unwrap();
    let mut rows: Vec<Vec<String>> = Vec::new();
    for batch in collect(physical, state.task_ctx()).await.unwrap() {
        rows.extend(
            (0..batch.num_rows()).map(|row| batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect::<Vec<_>>()),
        );
    }
    rows.sort();
    rows
}

#[tokio::test]
async fn any_estimates_give_the_same_rows() {
    let table = |seed: i64| batch(&["x", "y", "z"], 9, move |row, at| Some((row * (at + seed) + row / 3 + at) % 5).filter(|n| *n != 4));
    let state = session(vec![("a", table(1)), ("b", table(2)), ("c", table(3))]);
    let chain: String = (1..12).map(|n| format!(" join (select distinct x from t.b) r{n} on r{n}.x = r{}.x", n - 1)).collect();
    let mut reordered = 0;
    for sql in [
        "select * from t.a, t.b, t.c where a.x = b.x and b.y = c.y",
        "select count(*) from t.a, t.b, t.c where a.x = b.x and b.x = c.x and a.y = c.x",
        "select a.z, c.z from t.a, t.b, t.c where a.x = b.x and a.y = b.y and b.z + 1 = c.z and a.z < c.x + b.y",
        "select a.x, b.y, c.z from t.a, t.b, t.c where a.x = b.x and c.y > 1",
        "select v.p, c.y from (select a.x as p, b.y as q from t.a join t.b on a.z = b.z) v join t.c on c.x = v.q",
        "with v as (select a.x, b.y from t.a join t.b on a.z = b.z) select * from v join v w on v.x = w.y",
        "select * from t.a left join t.b on a.x = b.x and a.y < b.y join t.c on c.z = a.z",
        "select * from t.a full join (t.b join t.c on b.y = c.y) on a.x = b.x",
        "select * from t.a join t.b on a.x is not distinct from b.x join t.c on c.y = b.y",
        "select * from t.a where exists (select 1 from t.b where b.x = a.x and b.y <> a.y)",
        "select * from t.a where not exists (select 1 from t.b, t.c where b.x = a.x and b.y = c.y)",
        "select * from t.a where a.y = 0 or exists (select 1 from t.b where b.x = a.x)",
        "select * from t.a where x not in (select y from t.b where y > 1)",
        "select x from t.a intersect select y from t.a",
        "select x from t.a where x < (select max(b.z) from t.b join t.c on b.x = c.x)",
        format!("select r0.y from t.a r0{chain}").as_str(),
    ] {
        let plan = optimized(&state, sql).await;
        let expected = sorted_rows(&state, &plan).await;
        for seed in 0..3 {
            let rng = RefCell::new(StdRng::seed_from_u64(seed));
            let random = |scan: &TableScan, _: Option<&Expr>| {
                let rows = 10_f64.powi(rng.borrow_mut().random_range(0..7));
                let values = if seed == 0 { rows } else { rows.sqrt() };
                Some(Estimate::new(rows, rows, vec![Domain { distinct: Some(values), keys: None }; scan.projected_schema.fields().len()]))
            };
            let (ordered, _) = order_joins(rewrite_semi_joins(plan.clone(), &random).unwrap(), &random).unwrap();
            assert_eq!(ordered.schema(), plan.schema(), "{sql}");
            assert_eq!(sorted_rows(&state, &ordered).await, expected, "{sql}\n{ordered}");
            reordered += usize::from(joins(&ordered) != joins(&plan));
        }
    }
    assert!(reordered > 10, "only {reordered} plans have changed");
}

/// The plan of `sql` after the rewrites of semi joins, which must not change its rows. `t.c` has few rows, and all columns few values.
async fn rewritten(state: &SessionState, sql: &str) -> LogicalPlan {
    let scans = |scan: &TableScan, _: Option<&Expr>| {
        let rows = if scan.table_name.table() == "c" { 10.0 } else { 1e6 };
        Some(Estimate::new(rows, rows, vec![Domain { distinct: Some(rows.min(1e3)), keys: None }; scan.projected_schema.fields().len()]))
    };
    let plan = optimized(state, sql).await;
    let rewritten = rewrite_semi_joins(plan.clone(), &scans).unwrap();
    let expected = sorted_rows(state, &plan).await;
    assert_eq!(sorted_rows(state, &order_joins(rewritten.clone(), &scans).unwrap().0).await, expected, "{sql}\n{rewritten}");
    rewritten
}

fn tables_with_nulls() -> SessionState {
    let table = |seed: i64| batch(&["x", "y", "z"], 14, move |row, at| Some((row * (at + seed) + row / 3 + at) % 5).filter(|n| *n != 4));
    session(vec![("a", table(1)), ("b", table(2)), ("c", table(3))])
}

#[tokio::test]
async fn an_existence_test_with_an_inequality_reads_only_the_extremes() {
    let state = tables_with_nulls();
    for (condition, is_grouped) in [
        ("b.y <> a.y", true),
        ("b.y < a.y", true),
        ("b.y <= a.y + 1", true),
        ("a.y < b.y", true),
        ("b.y >= a.z", true),
        ("b.y > a.y and b.z < a.z", false),
        ("b.y + b.z > a.y", false),
    ] {
        for test in ["exists", "not exists"] {
            let plan =
                rewritten(&state, &format!("select * from t.a where {test} (select 1 from t.b where b.x = a.x and {condition})")).await;
            assert_eq!(plan.to_string().contains("Aggregate"), is_grouped, "{test} {condition}\n{plan}");
        }
    }
}

#[tokio::test]
async fn a_selective_semi_join_moves_below_inner_joins() {
    let state = tables_with_nulls();
    for (condition, below) in [
        ("a.z in (select z from t.c)", ("a", "c")),
        ("b.y in (select x from t.c)", ("b", "c")),
        ("exists (select 1 from t.c where c.x = a.y and c.y = b.y)", ("a", "b")),
        ("not exists (select 1 from t.c where c.x = a.y)", ("a", "b")),
    ] {
        let plan = rewritten(&state, &format!("select a.y, b.z from t.a join t.b on a.x = b.x where {condition}")).await;
        assert_eq!(joins(&plan).pop(), Some((below.0.to_owned(), below.1.to_owned())), "{condition}\n{plan}");
    }
}

#[tokio::test]
async fn a_filter_on_a_calendar_is_estimated_within_the_days_of_the_facts() {
    let days = batch(&["day", "year", "month"], 4000, |row, at| Some([row, row / 100, row % 10][at as usize]));
    let facts = batch(&["sold"], 1000, |row, _| Some(2000 + row % 200));
    let profile = |rows: &RecordBatch, total: u64| {
        let sample = TableSample::new(&rows.schema(), std::slice::from_ref(rows), total, Micros(0)).unwrap();
        Profile::new(total as f64, Some(Arc::new(sample)))
    };
    let (of_days, of_facts) = (profile(&days, 4000), profile(&facts, 1_000_000));
    let state = session(vec![("days", days), ("facts", facts)]);
    for (filter, share) in [("days.year = 20", 0.5), ("days.month = 3", 0.1)] {
        let plan = optimized(&state, &format!("select sold from t.facts join t.days on sold = days.day where {filter}")).await;
        let scans = |scan: &TableScan, above: Option<&Expr>| {
            let profile = if scan.table_name.table() == "days" { &of_days } else { &of_facts };
            Some(profile.estimate(scan, above, None, &state))
        };
        let rows = estimate(&plan, &scans).unwrap().rows;
        assert!((rows / 1e6 - share).abs() < 0.01, "{filter}: {rows}");
    }
}

/// The tables on the build side and on the probe side of each join, from the top.
fn joins(plan: &LogicalPlan) -> Vec<(String, String)> {
    let tables = |side: &LogicalPlan| {
        let mut names = Vec::new();
        let visited = side.apply(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                names.push(scan.table_name.table().to_owned());
            }
            Ok(TreeNodeRecursion::Continue)
        });
        visited.unwrap();
        names.sort();
        names.join(" ")
    };
    let mut found = Vec::new();
    let visited = plan.apply(|node| {
        if let LogicalPlan::Join(join) = node {
            found.push((tables(&join.left), tables(&join.right)));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.unwrap();
    found
}

/// A table's name, its rows at scale factor 1, and its key columns with their distinct values.
type TpchTable = (&'static str, f64, &'static [(&'static str, f64)]);

const TPCH: [TpchTable; 8] = [
    ("region", 5.0, &[("r_regionkey", 5.0)]),
    ("nation", 25.0, &[("n_nationkey", 25.0), ("n_regionkey", 5.0)]),
    ("supplier", 1e4, &[("s_suppkey", 1e4), ("s_nationkey", 25.0)]),
    ("customer", 15e4, &[("c_custkey", 15e4), ("c_nationkey", 25.0)]),
    ("part", 2e5, &[("p_partkey", 2e5)]),
    ("partsupp", 8e5, &[("ps_partkey", 2e5), ("ps_suppkey", 1e4)]),
    ("orders", 15e5, &[("o_orderkey", 15e5), ("o_custkey", 1e5)]),
    ("lineitem", 6e6, &[("l_orderkey", 15e5), ("l_partkey", 2e5), ("l_suppkey", 1e4)]),
];

/// The joins of a query over TPC-H whose filters keep these shares of their tables.
async fn tpch_joins(from: &str, conditions: &str, shares: &[(&str, f64)]) -> Vec<(String, String)> {
    let empty = |columns: &[(&str, f64)]| batch(&columns.iter().map(|column| column.0).collect::<Vec<_>>(), 0, |_, _| None);
    let state = session(TPCH.iter().map(|(name, _, columns)| (*name, empty(columns))).collect());
    let from: Vec<_> = from.split(' ').map(|table| format!("t.{table}")).collect();
    let plan = optimized(&state, &format!("select count(*) from {} where {conditions}", from.join(", "))).await;
    let estimate = |scan: &TableScan, _: Option<&Expr>| {
        let (name, rows, columns) = *TPCH.iter().find(|table| table.0 == scan.table_name.table())?;
        let share = shares.iter().find(|share| share.0 == name).map_or(1.0, |share| share.1);
        let distinct =
            |field: &str| Domain { distinct: columns.iter().find(|column| column.0 == field).map(|column| column.1), keys: None };
        Some(Estimate::new(rows * share, rows, scan.projected_schema.fields().iter().map(|field| distinct(field.name())).collect()))
    };
    joins(&order_joins(plan, &estimate).unwrap().0)
}

/// The tables from which the join that probes only `table` builds.
fn build_side_for<'a>(joins: &'a [(String, String)], table: &str) -> &'a str {
    joins
        .iter()
        .find(|(_, probe)| probe == table)
        .map_or_else(|| panic!("{table} is no probe side: {joins:?}"), |(build, _)| build.as_str())
}

#[tokio::test]
async fn tpch_reduces_lineitem_by_its_most_selective_partner_first() {
    let q5 = "c_custkey = o_custkey and l_orderkey = o_orderkey and l_suppkey = s_suppkey and c_nationkey = s_nationkey \
              and s_nationkey = n_nationkey and n_regionkey = r_regionkey";
    let q5 = tpch_joins("customer orders lineitem supplier nation region", q5, &[("region", 0.2), ("orders", 0.15)]).await;
    assert_eq!(build_side_for(&q5, "lineitem"), "customer nation orders region");

    let q9 = "s_suppkey = l_suppkey and ps_suppkey = l_suppkey and ps_partkey = l_partkey and p_partkey = l_partkey \
              and o_orderkey = l_orderkey and s_nationkey = n_nationkey";
    let q9 = tpch_joins("part supplier lineitem partsupp orders nation", q9, &[("part", 0.05)]).await;
    assert!(build_side_for(&q9, "lineitem").split(' ').any(|table| table == "part"), "{q9:?}");
    assert!(build_side_for(&q9, "orders").contains("lineitem"), "{q9:?}");

    let q21 = "s_suppkey = l_suppkey and o_orderkey = l_orderkey and s_nationkey = n_nationkey";
    let q21 = tpch_joins("supplier lineitem orders nation", q21, &[("nation", 0.04), ("orders", 0.5), ("lineitem", 0.6)]).await;
    assert_eq!(build_side_for(&q21, "lineitem"), "nation supplier");
}

#[test]
fn filters_are_estimated_on_the_sample_and_statistics_are_inexact() {
    let rows = batch(&["a", "b"], 1000, |row, _| Some(row % 10));
    let sample = TableSample::new(&rows.schema(), std::slice::from_ref(&rows), 1_000_000, Micros(0)).unwrap();
    let profile = Profile::new(1e6, Some(Arc::new(sample)));
    let plan = LogicalPlanBuilder::scan("t", provider_as_source(in_memory(rows)), None).unwrap().build().unwrap();
    let (LogicalPlan::TableScan(scan), state) = (&plan, session(Vec::new())) else { panic!("{plan}") };
    let estimate = |filter: Expr| profile.estimate(scan, Some(&filter), None, &state);
    // Independent columns would give a quarter.
    let correlated = estimate(col("a").lt(lit(5_i64)).and(col("b").lt(lit(5_i64))));
    assert_eq!((correlated.rows, correlated.columns[0].distinct), (5e5, Some(5.0)));
    assert!(estimate(col("a").eq(lit(77_i64))).rows < 1000.0);

    let statistics = profile.statistics(scan, &correlated, true);
    assert_eq!(
        (statistics.num_rows, &statistics.column_statistics[0].max_value),
        (Precision::Inexact(500_000), &Precision::Inexact(9_i64.into()))
    );
    assert_eq!(statistics.clone().to_inexact(), statistics);
    assert_eq!(profile.statistics(scan, &correlated, false).column_statistics[0].max_value, Precision::Absent);
    assert!(Shape::of(&LogicalPlanBuilder::from(plan.clone()).filter(col("a").is_null()).unwrap().build().unwrap()).unwrap().has_filter);
}

#[test]
fn only_listed_values_of_the_leading_key_part_are_a_lookup() {
    let spec = serde_json::json!({"name": "raw.n", "key": [{"k": "int64"}, {"at": "int64"}], "columns": {"v": "int64"}});
    let table = Table::create(TableId(2), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap();
    let is = |name: &str| col(name).eq(lit(1_i64));
    assert!(is_lookup(&table, &[is("v"), is("k")]) && is_lookup(&table, &[is("k").or(is("k"))]));
    assert!(!is_lookup(&table, &[is("at")]) && !is_lookup(&table, &[is("k").or(is("v"))]) && !is_lookup(&table, &[]));
}
