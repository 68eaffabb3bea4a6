//! Repeated subplans are evaluated once, different ones are not confused, and no result changes.

use super::exec::{SharedResult, SharedSubplanExec};
use crate::session_with;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::TaskContext;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::physical_plan::{ExecutionPlan, collect};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

fn batch(first: i64) -> RecordBatch {
    let column =
        |values: i64| Arc::new((first..first + 12).map(|row| (row % 5 != 0).then_some(row % values)).collect::<Int64Array>()) as ArrayRef;
    RecordBatch::try_from_iter_with_nullable([("k", column(4), true), ("v", column(7), true), ("w", column(3), true)]).unwrap()
}

fn sorted(batches: &[RecordBatch]) -> Vec<Vec<String>> {
    let row =
        |batch: &RecordBatch, row| batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap()).collect::<Vec<_>>();
    let mut rows: Vec<_> = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |at| row(batch, at))).collect();
    rows.sort();
    rows
}

/// The rows of a query, and how many copies of shared subplans it has.
async fn run(sql: &str, may_share: bool) -> (Vec<Vec<String>>, usize) {
    let table = |first| -> Arc<dyn TableProvider> {
        Arc::new(MemTable::try_new(batch(0).schema(), vec![vec![batch(first)], vec![batch(12)]]).unwrap())
    };
    let tables = vec![("t.a".to_owned(), table(0)), ("t.b".to_owned(), table(1))];
    let mut state = session_with(tables).unwrap().state();
    let options = state.config_mut().options_mut();
    (options.optimizer.prefer_hash_join, options.execution.target_partitions) = (may_share, if may_share { 3 } else { 1 });
    let plan = state.create_physical_plan(&crate::plan(&state, sql).await.unwrap()).await.unwrap();
    let mut copies = 0;
    let visited = plan.apply(|node| {
        copies += usize::from(node.is::<SharedSubplanExec>());
        Ok(TreeNodeRecursion::Continue)
    });
    visited.unwrap();
    (sorted(&collect(plan, state.task_ctx()).await.unwrap()), copies)
}

const TOTALS: &str = "with s as (select k, sum(v) as n from t.a group by k)";

#[tokio::test]
async fn only_equal_subplans_are_shared() {
    let both = |first: &str, second: &str| format!("select {first} union all select {second}");
    for (copies, sql) in [
        (2, format!("{TOTALS} select * from s x join s y on x.n > y.n")),
        (2, format!("{TOTALS} select * from s where n = (select max(n) from s)")),
        (3, format!("{TOTALS} select n from s union all select n + 1 from s union all select k from s where n > 9")),
        (2, format!("{TOTALS} select n from s union all (select n from s order by n limit 1)")),
        (2, both("x.k, max(x.v) from t.a x group by 1", "y.k, max(y.v) as other from t.a y group by 1")),
        (2, both("k, rank() over (order by v) from t.a", "k + 1, rank() over (order by v) from t.a")),
        (0, both("k, max(v) from t.a group by 1", "k, max(v) from t.b group by 1")),
        (0, both("k, max(v) from t.a group by 1", "k, max(w) from t.a group by 1")),
        (0, both("k, max(v) from t.a group by 1", "v, max(k) from t.a group by 1")),
        (0, both("k, max(v) from t.a group by 1", "k, min(v) from t.a group by 1")),
        (0, both("count(*) from t.a where v > 1", "count(*) from t.a where v > 2")),
        (0, both("rank() over (order by v) from t.a", "rank() over (order by v desc) from t.a")),
        (0, both("max(v) from t.a where random() < 2", "max(v) from t.a where random() < 2")),
    ] {
        let (expected, none) = run(&sql, false).await;
        assert_eq!((run(&sql, true).await, none), ((expected, copies), 0), "{sql}");
    }
}

/// The rows of two copies whose inputs differ, which shows whose input was read.
async fn two_copies(memory_bytes: usize) -> [Vec<Vec<String>>; 2] {
    let runtime = RuntimeEnvBuilder::new().with_memory_limit(memory_bytes, 1.0).build_arc().unwrap();
    let (context, result) = (Arc::new(TaskContext::default().with_runtime(runtime)), Arc::new(SharedResult::default()));
    let copy = |copy: usize, partitions: &[Vec<RecordBatch>]| -> Plan {
        let input: Plan = MemorySourceConfig::try_new_exec(partitions, batch(0).schema(), None).unwrap();
        Arc::new(SharedSubplanExec::new(1, copy, input, Arc::clone(&result)))
    };
    let first = copy(0, &[vec![batch(0), batch(1)], vec![batch(2)], Vec::new()]);
    let second = copy(1, &[vec![batch(3)], Vec::new()]);
    [sorted(&collect(first, Arc::clone(&context)).await.unwrap()), sorted(&collect(second, context).await.unwrap())]
}

#[tokio::test]
async fn copies_read_the_first_result_unless_it_does_not_fit() {
    let first = sorted(&[batch(0), batch(1), batch(2)]);
    assert_eq!(two_copies(1 << 20).await, [first.clone(), first.clone()]);
    assert_eq!(two_copies(1).await, [first, sorted(&[batch(3)])]);
}
