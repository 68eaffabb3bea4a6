//! Each plan gives the same rows under a small memory pool as DataFusion's own operators give without a limit.

use super::Footprint;
use crate::from_datafusion;
use crate::memory::AdjustablePool;
use common::{Reason, Result};
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::datasource::MemTable;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::physical_plan::{ExecutionPlan, collect};
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

const BATCHES: i64 = 250;
/// That of every footprint. A sort would count the whole batch for each slice of a larger one.
const BATCH_ROWS: i64 = 16;
/// Half of the table.
const POOL_BYTES: u64 = 2 << 20;

/// `k` is null in the first rows, has small groups in the next, and one large group. `text` has 1,000 bytes.
fn batch(number: i64) -> RecordBatch {
    let ids = || number * BATCH_ROWS..(number + 1) * BATCH_ROWS;
    let columns: [(&str, ArrayRef, bool); 3] = [
        ("id", Arc::new(ids().collect::<Int64Array>()), false),
        ("k", Arc::new(ids().map(|id| (id >= 5).then_some(id.min(400) / 7)).collect::<Int64Array>()), true),
        ("text", Arc::new(StringArray::from_iter_values(ids().map(|id| format!("{:01000}", id % 3900)))), false),
    ];
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

fn session(pool_bytes: u64, footprint: Footprint) -> SessionState {
    let batches: Vec<_> = (0..BATCHES).map(batch).collect();
    let table = Arc::new(MemTable::try_new(batches[0].schema(), vec![batches]).unwrap());
    let mut session = crate::session_with(vec![("d.t".to_owned(), table as _)]).unwrap().state();
    let config = session.config_mut();
    *config = config.clone().with_batch_size(BATCH_ROWS as usize).with_target_partitions(1).with_sort_spill_reservation_bytes(32 << 10);
    config.options_mut().execution.sort_in_place_threshold_bytes = 0;
    footprint.apply(&mut session);
    let pool = Arc::new(AdjustablePool::new(Arc::new(AtomicU64::new(pool_bytes))).with_headroom());
    // The merges of a few sorts then fit into this pool, as those of a worker do into its own.
    let disk = crate::spill::disk_manager().with_max_spill_merge_fan_in(3);
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(pool).with_disk_manager_builder(disk).build_arc().unwrap();
    SessionStateBuilder::new_from_existing(session).with_runtime_env(runtime).build()
}

async fn sorted_rows(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Vec<Vec<String>>> {
    let (batches, mut rows) = (collect(plan, session.task_ctx()).await.map_err(|e| from_datafusion(&e))?, Vec::new());
    for batch in &batches {
        let row = |row| batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap()).collect::<Vec<_>>();
        rows.extend((0..batch.num_rows()).map(row));
    }
    rows.sort();
    Ok(rows)
}

async fn run(sql: &str, pool_bytes: u64, footprint: Footprint) -> Result<Vec<Vec<String>>> {
    let session = session(pool_bytes, footprint);
    let plan = session.create_physical_plan(&crate::plan(&session, sql).await?).await.unwrap();
    sorted_rows(plan, &session).await
}

async fn expected(sql: &str) -> Vec<Vec<String>> {
    let session = session(1 << 40, Footprint::Normal);
    let logical = session.optimize(&crate::plan(&session, sql).await.unwrap()).unwrap();
    let plan = DefaultPhysicalPlanner::default().create_physical_plan(&logical, &session).await.unwrap();
    sorted_rows(plan, &session).await.unwrap()
}

async fn assert_same(sql: &str, footprint: Footprint) {
    let rows = run(sql, POOL_BYTES, footprint).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    assert!(rows == expected(sql).await, "{sql}");
}

#[tokio::test]
async fn window_partitions_of_any_size_give_the_same_rows() {
    for calls in [
        "sum(id) over (partition by k), count(*) over (partition by k)",
        "ntile(3) over (partition by k order by id), percent_rank() over (partition by k order by id)",
        "max(id) over ()",
        "ntile(2) over (partition by k order by id), sum(id) over (partition by k order by id rows between 2 following and 5 following)",
        "cume_dist() over (order by k), count(k) over (order by k range between 3 preceding and 2 preceding)",
        "count(*) filter (where id % 2 = 0) over (partition by id / 150)",
    ] {
        assert_same(&format!("select id, text, {calls} from d.t"), Footprint::Normal).await;
    }
}

/// The last group of `k` is too large for a segment.
#[tokio::test]
async fn segments_give_the_same_rows() {
    let rows = "select id, k, id / 37 as g, nullif(id % 5, 0) as tied, nullif(id % 3, 1) as v, id / 7e0 as f from d.t";
    for window in ["k order by id", "k order by tied desc", "g order by tied", "g, v order by tied, id rows unbounded preceding"] {
        let calls = ["sum(v)", "count(v)", "count(*)", "min(f)", "avg(v)", "rank()", "dense_rank()"];
        let calls = calls.map(|call| format!("{call} over (partition by {window})")).join(", ");
        assert_same(&format!("select id, {calls} from ({rows}) r"), Footprint::Normal).await;
    }
    for key in ["k", "g"] {
        let calls = [("row_number()", "tied, id"), ("lag(v)", "v desc, id"), ("lead(id)", "v, id desc")];
        let calls = calls.map(|(call, order)| format!("{call} over (partition by {key} order by {order})")).join(", ");
        let (sql, session) = (format!("select id, {calls} from ({rows}) r"), session(POOL_BYTES, Footprint::Normal));
        assert_same(&sql, Footprint::Normal).await;
        let plan = session.create_physical_plan(&crate::plan(&session, &sql).await.unwrap()).await.unwrap();
        for name in ["SortExec", "BoundedWindowAggExec"] {
            assert!(plan.exists(|node| Ok(node.name() == name && super::segmented::original(node).is_some())).unwrap(), "{name}");
        }
    }
}

/// Every other 500 rows are one group. The last one ends with the input.
#[tokio::test]
async fn segments_resume_after_a_large_group() {
    let rows = "select id, id % 7 as v, case when id / 500 % 2 = 1 then id / 500 * 500 else id / 10 * 10 end as g from d.t";
    let calls = "sum(v) over (partition by g order by v, id), row_number() over (partition by g order by v desc, id)";
    assert_same(&format!("select id, {calls} from ({rows}) r"), Footprint::Normal).await;
}

#[tokio::test]
async fn hash_joins_spill_in_their_first_attempt() {
    let (a, b) = ("(select id, nullif(id, 9) + 50 as n, text from d.t) a", "(select id, nullif(id, 70) as n, text from d.t) b");
    let lengths = "length(a.text) + length(b.text)";
    for sql in [
        format!("select a.id, b.id from {a} join {b} on a.text = b.text"),
        format!("select a.id, b.id, {lengths} from {a} full join {b} on a.n = b.n and a.text < b.text"),
        format!("select a.id, b.id, {lengths} from {a} left join {b} on a.n is not distinct from b.n"),
        format!("select a.id from {a} where not exists (select 1 from {b} where a.text = b.text and a.id < b.id)"),
    ] {
        let session = session(POOL_BYTES, Footprint::Normal);
        let plan = session.create_physical_plan(&crate::plan(&session, &sql).await.unwrap()).await.unwrap();
        assert!(sorted_rows(plan.clone(), &session).await.unwrap() == expected(&sql).await, "{sql}");
        assert!(plan.exists(|node| Ok(node.metrics().and_then(|metrics| metrics.spill_count()) > Some(0))).unwrap(), "{sql}");
    }
}

#[tokio::test]
async fn a_window_frame_that_cannot_fit_says_so() {
    let error = run("select percent_rank() over (order by text) from d.t", POOL_BYTES, Footprint::Normal).await.unwrap_err();
    assert!(error.has_reason(Reason::OutOfMemory) && error.message.contains("a window frame of 4000 rows"), "{error}");
}

#[tokio::test]
async fn plans_that_run_out_of_memory_finish_with_a_smaller_footprint() {
    for sql in [
        "select count(distinct text), count(distinct k) filter (where id > 100), sum(distinct k), count(*) from d.t",
        "select id from d.t order by text, id limit 2 offset 3900",
        "select count(*), max(a.id - b.id) from d.t a join d.t b on a.text = b.text",
        "select count(*), count(b.id), max(a.text) from d.t a left join (select * from d.t where id < 3) b on a.text < b.text",
    ] {
        assert_same(sql, Footprint::Reduced).await;
    }
    let error = run("select count(distinct text), count(*) from d.t", POOL_BYTES, Footprint::Normal).await.unwrap_err();
    assert!(error.has_reason(Reason::OutOfMemory), "{error}");
}

#[tokio::test]
async fn distinct_aggregates_over_grouping_sets_finish_with_a_smaller_footprint() {
    assert_same("select k, count(distinct text), count(*) from d.t group by rollup(k)", Footprint::Reduced).await;
    for sets in ["cube(a, b)", "rollup(a, b)", "grouping sets ((b), (a, b), (), (b))"] {
        for condition in ["id < 100", "id < 0"] {
            let rows = format!("select id, nullif(id % 3, 0) as a, k as b, id % 5 as v from d.t where {condition}");
            let calls = "grouping(a), count(distinct v), sum(distinct v) filter (where id > 10), max(id)";
            assert_same(&format!("select a, b, {calls} from ({rows}) r group by {sets}"), Footprint::Reduced).await;
        }
    }
}

#[tokio::test]
async fn a_reduced_footprint_spills_groups_long_before_the_pool_is_full() {
    let sql = "select text, count(*) from d.t group by 1";
    for (footprint, spills) in [(Footprint::Normal, false), (Footprint::Reduced, true)] {
        let session = session(1 << 30, footprint);
        let plan = session.create_physical_plan(&crate::plan(&session, sql).await.unwrap()).await.unwrap();
        let runtime = Footprint::runtime(&session);
        let session = SessionStateBuilder::new_from_existing(session).with_runtime_env(runtime).build();
        assert!(sorted_rows(plan.clone(), &session).await.unwrap() == expected(sql).await);
        assert_eq!(plan.exists(|node| Ok(node.metrics().and_then(|metrics| metrics.spill_count()) > Some(0))).unwrap(), spills);
    }
}

#[tokio::test]
async fn not_in_keeps_its_nulls_with_a_smaller_footprint() {
    for listed in ["id < 0", "id < 20", "id between 10 and 20"] {
        assert_same(&format!("select id from d.t where k not in (select k from d.t where {listed})"), Footprint::Reduced).await;
    }
}
