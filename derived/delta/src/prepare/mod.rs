//! Plan preparation: rewrites an optimized plan so that its result depends only on its input rows, and has a delta rule everywhere.
//!
//! A step retracts a row by computing it again, so it must get the very row that the rebuild got. Both therefore run the prepared plan.
//! Every rewrite keeps the schema of the node that it replaces, and gives one of the results that SQL allows for it.
//!
//! - `limits` gives each `LIMIT` a total order.
//! - `aggregates` and `windows` make each call independent of the order in which rows arrive.
//! - `subqueries` rewrites `NOT IN` and uncorrelated `EXISTS`, and moves scalar subqueries out of aggregates.
//! - `clock` leaves the clock only in filters and projections.
//! - `eager_aggregation` aggregates a stream below its join.
//! - `build` has the constructors that they share.

mod aggregates;
mod build;
mod clock;
mod eager_aggregation;
mod limits;
mod subqueries;
mod windows;

use crate::error::Unsupported;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, TableReference};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, GroupingSet, LogicalPlan};
pub(crate) use eager_aggregation::Stream;
use sql_dialect::plan_traversal::PlanNode;

/// A rebuild reads the input of an aggregate once for each grouping set. This is a `CUBE` of four columns.
const MAX_GROUPING_SETS: usize = 16;

pub(crate) fn prepare(plan: LogicalPlan, session: &SessionState, streams: &[Stream]) -> Result<LogicalPlan> {
    refuse_volatile(&plan)?;
    if crate::clock::only_copies_clock(&plan) {
        return Err(Unsupported::new("it copies now() to its rows, so each run changes all of them").into());
    }
    let plan = number_table_functions(plan)?;
    let plan = plan.transform_plans_down(limits::count_without_limit)?.data;
    // It precedes the expansion of grouping sets, each of which would store its own partial groups.
    let plan = plan.transform_plans_up(|node| Ok(eager_aggregation::rewrite(node, streams, session)))?.data;
    let plan = plan.transform_plans_up(expand_grouping_sets)?.data;
    let plan = plan.transform_plans_up(subqueries::rewrite)?.data;
    let plan = plan.transform_plans_up(clock::isolate)?.data;
    let plan = sql_dialect::make_sums_exact(plan)?;
    let ordered = plan.transform_plans_up(|node| match node {
        LogicalPlan::Aggregate(aggregate) => aggregates::break_ties(aggregate, session).map(Transformed::yes),
        LogicalPlan::Window(window) => windows::break_ties(window).map(Transformed::yes),
        LogicalPlan::Sort(sort) if sort.fetch.is_some() => limits::break_ties(sort).map(Transformed::yes),
        LogicalPlan::Limit(limit) => limits::as_top_k(&limit).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    });
    Ok(ordered?.data)
}

fn refuse_volatile(plan: &LogicalPlan) -> Result<()> {
    let check = |expr: &Expr| match expr.is_volatile() {
        true => Err(Unsupported::new("it has a value that differs from run to run").into()),
        false => Ok(TreeNodeRecursion::Continue),
    };
    plan.apply_plans(|node| node.apply_exprs(check)).map(|_| ())
}

/// Gives each call of a table function its own name. Plans compare scans by name, so calls with different arguments would be equal.
fn number_table_functions(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut calls = 0;
    let numbered = plan.transform_plans_up(|node| match node {
        LogicalPlan::TableScan(mut scan) if scan.table_name.schema().is_none() && scan.table_name.table().ends_with("()") => {
            calls += 1;
            scan.table_name = TableReference::bare(format!("{}{calls}", scan.table_name.table()));
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(numbered?.data)
}

fn expand_grouping_sets(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
    let [Expr::GroupingSet(sets)] = aggregate.group_expr.as_slice() else { return Ok(Transformed::no(node)) };
    let count = match sets {
        GroupingSet::Rollup(keys) => keys.len() + 1,
        GroupingSet::Cube(keys) => 1 << keys.len().min(16),
        GroupingSet::GroupingSets(sets) => sets.len(),
    };
    if count > MAX_GROUPING_SETS {
        return Err(Unsupported::new(format!("it has more than {MAX_GROUPING_SETS} grouping sets")).into());
    }
    sql_dialect::expand_grouping_sets(aggregate).map(Transformed::yes)
}
