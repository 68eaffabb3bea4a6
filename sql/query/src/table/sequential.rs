//! Sequential scans: a window whose partitions follow the leading key part reads the tablets one after the other.
//!
//! ```sql
//! select sum(cents) over (partition by user_id order by at) from events  -- with the key (user_id, at desc)
//! ```
//!
//! All rows then arrive in key order, and only those of one user need sorting. Tablets that are read at once would interleave, and the
//! whole table would be sorted on disk. An aggregate whose keys include the leading key part can stream in the same way.

use super::TabletTable;
use super::top_n::position_in;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, TableScan, Window};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;

/// Marks the scans below such windows.
pub(crate) fn scan_windows_in_sequence(plan: LogicalPlan) -> Result<LogicalPlan> {
    let marked = plan.transform_plans_up(|node| match &node {
        LogicalPlan::Window(window) if follows_key(window) => scan_in_sequence(node),
        _ => Ok(Transformed::no(node)),
    });
    Ok(marked?.data)
}

/// Marks the scans below `node`.
pub(crate) fn scan_in_sequence(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    node.transform_up(|below| Ok(mark(below)))
}

/// Whether a group key is the leading key part of the only scan below the aggregate.
pub(crate) fn groups_follow_key(aggregate: &Aggregate) -> bool {
    aggregate.group_expr.iter().filter_map(|key| position_in(&aggregate.input, key)).any(|at| is_leading_part(&aggregate.input, at))
}

fn follows_key(window: &Window) -> bool {
    let Some(Expr::WindowFunction(call)) = window.window_expr.first().map(|call| call.clone().unalias()) else { return false };
    call.params.partition_by.iter().filter_map(|key| position_in(&window.input, key)).any(|at| is_leading_part(&window.input, at))
}

/// Whether the column at `position` leads the row key of the only scan below `node`. In a salted key, the salt leads.
fn is_leading_part(node: &LogicalPlan, position: usize) -> bool {
    match node {
        LogicalPlan::TableScan(scan) => TabletTable::behind(&scan.source)
            .is_some_and(|source| source.table.key.first().is_some_and(|part| part.name == *scan.projected_schema.field(position).name())),
        LogicalPlan::Projection(projection) => {
            position_in(&projection.input, &projection.expr[position]).is_some_and(|at| is_leading_part(&projection.input, at))
        }
        LogicalPlan::Filter(filter) => is_leading_part(&filter.input, position),
        LogicalPlan::SubqueryAlias(alias) => is_leading_part(&alias.input, position),
        _ => false,
    }
}

fn mark(node: LogicalPlan) -> Transformed<LogicalPlan> {
    let LogicalPlan::TableScan(scan) = &node else { return Transformed::no(node) };
    let Some(mut source) = TabletTable::behind(&scan.source).filter(|source| source.restriction().is_none()) else {
        return Transformed::no(node);
    };
    source.usage.in_sequence = true;
    source.usage.any_order = false;
    Transformed::yes(LogicalPlan::TableScan(TableScan { source: provider_as_source(Arc::new(source)), ..scan.clone() }))
}
