//! Finds the aggregates by a table's leading key part whose groups are estimated to outgrow the memory, and has them stream.
//!
//! Their scan returns its rows in key order, so a group is complete when that key part changes. Tablets then compute no partial
//! aggregates, which is why smaller results keep their hash tables.

use super::{Profiles, Shape, join_order};
use crate::exec::MAX_SEQUENTIAL_TABLETS;
use crate::memory::pool_bytes;
use crate::table::{groups_follow_key, scan_in_sequence};
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use sql_dialect::plan_traversal::PlanNode;

/// The bytes of the pool for each key and each result of a group, in the partial and the final hash table together.
const POOL_BYTES_PER_VALUE: u64 = 64;
/// Larger groups keep their partial aggregates at the tablets, which leave few rows to send and to spill.
const MAX_ROWS_PER_GROUP: f64 = 100.0;

pub(crate) async fn stream_large_groups(plan: LogicalPlan, session: &dyn Session) -> Result<LogicalPlan> {
    let Some(pool) = pool_bytes(session.runtime_env()) else { return Ok(plan) };
    let mut widest = 0;
    plan.apply_plans(|node| {
        widest = group_bytes(node).unwrap_or(0).max(widest);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let Some(min_rows) = pool.checked_div(widest) else { return Ok(plan) };
    let shape = Shape::of(&plan)?;
    if !shape.can_keep_key_order() {
        return Ok(plan);
    }
    for source in &shape.tables {
        if source.table.is_metrics() || source.status().await.is_none_or(|tablets| tablets.len() > MAX_SEQUENTIAL_TABLETS) {
            return Ok(plan);
        }
    }
    let Some(profiles) = Profiles::fetch(&shape.tables, min_rows).await else { return Ok(plan) };
    let scans = |scan: &TableScan, filter: Option<&Expr>| profiles.estimate(scan, filter, session);
    let marked = plan.transform_plans_up(|node| {
        if let Some(bytes) = group_bytes(&node)
            && let LogicalPlan::Aggregate(aggregate) = &node
            && let Some(input) = join_order::estimate(&aggregate.input, &scans)
            && let Some(groups) = join_order::estimate(&node, &scans)
            && groups.rows * bytes as f64 > pool as f64
            && input.rows <= groups.rows * MAX_ROWS_PER_GROUP
        {
            return scan_in_sequence(node);
        }
        Ok(Transformed::no(node))
    });
    Ok(marked?.data)
}

/// The estimated size of one group. `None` unless `node` is an aggregate that can stream.
fn group_bytes(node: &LogicalPlan) -> Option<u64> {
    let LogicalPlan::Aggregate(aggregate) = node else { return None };
    groups_follow_key(aggregate).then(|| aggregate.schema.fields().len() as u64 * POOL_BYTES_PER_VALUE)
}
