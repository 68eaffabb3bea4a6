//! Runtime filter pushdown: follows one output column of a plan down to the tablet scans that produce it.
//!
//! A filter passes an operator only if removing an input row changes nothing but output rows that fail the filter too. It never
//! passes a limit, a shared subplan, the null-padded side of an outer join, or an operator that is not listed here.

use super::{MAX_DEPTH, Plan, key_columns};
use crate::bounded_memory::window_of;
use crate::exec::{Publisher, TabletScanExec};
use datafusion::common::{JoinType, Result};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

/// A scan that is estimated to return fewer rows gets no filter, unless an index can spare it from reading more than these.
const MIN_SCAN_ROWS: usize = 4096;

/// The plan with its scans of `column` subscribed to the filter. `None` if no scan can use it.
pub(super) fn subscribe(plan: &Plan, column: usize, publisher: &Publisher, depth: usize) -> Result<Option<Plan>> {
    if depth > MAX_DEPTH || plan.fetch().is_some() {
        return Ok(None);
    }
    if let Some(scan) = plan.downcast_ref::<TabletScanExec>() {
        return subscribe_scan(scan, column, publisher);
    }
    let (mut children, mut found) = (plan.children().into_iter().cloned().collect::<Vec<Plan>>(), false);
    for (child, column) in origins(plan, column) {
        if let Some(filtered) = subscribe(&children[child], column, publisher, depth + 1)? {
            (children[child], found) = (filtered, true);
        }
    }
    found.then(|| replace_children_if_necessary(plan.clone(), children)).transpose()
}

fn subscribe_scan(scan: &TabletScanExec, column: usize, publisher: &Publisher) -> Result<Option<Plan>> {
    let schema = scan.schema();
    let name = schema.field(column).name();
    let statistics = StatisticsContext::new().compute(scan, &StatisticsArgs::new())?;
    let lookup = scan.join_lookup(name);
    let avoids_scan = lookup.as_ref().is_some_and(|lookup| lookup.index().is_some()) && scan.stored_rows() >= Some(MIN_SCAN_ROWS as u64);
    let is_small = !avoids_scan && statistics.num_rows.get_value().is_some_and(|rows| *rows < MIN_SCAN_ROWS);
    // Measures and truncated times are not values of the table's column.
    let grouping = scan.wanted().grouping.as_ref();
    let is_stored = grouping.is_none_or(|grouping| grouping.keys.iter().any(|key| key.column == *name && key.grain == 1));
    if is_small || !is_stored {
        return Ok(None);
    }
    let hints = scan.hints().with_filter(publisher.subscribe(column, name).with_lookup(lookup, scan.stored_rows().unwrap_or(0)));
    Ok(hints.map(|hints| Arc::new(scan.clone().with_hints(hints)) as Plan))
}

/// The children, and their columns, to which a filter on an output column applies.
fn origins(plan: &Plan, column: usize) -> Vec<(usize, usize)> {
    let plain = |expr: &Arc<dyn PhysicalExpr>| expr.downcast_ref::<Column>().map(|column| (0, column.index()));
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return plain(&projection.expr()[column].expr).into_iter().collect();
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        return vec![(0, filter.projection().as_ref().map_or(column, |projection| projection[column]))];
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr();
        let key = groups.expr().get(column).filter(|_| !groups.has_grouping_set() && aggregate.limit_options().is_none());
        return key.and_then(|(expr, _)| plain(expr)).into_iter().collect();
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return join_origins(join, join.projection.as_ref().map_or(column, |projection| projection[column]));
    }
    if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        let column = join.projection().as_ref().map_or(column, |projection| projection[column]);
        return preserved_input(plan.as_ref(), *join.join_type(), column).into_iter().collect();
    }
    if plan.is::<CrossJoinExec>() {
        return preserved_input(plan.as_ref(), JoinType::Inner, column).into_iter().collect();
    }
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    if let Some(calls) = bounded.or_else(|| window_of(plan).map(WindowAggExec::window_expr)) {
        // A filter on a partition key removes whole partitions.
        let is_key = !calls.is_empty() && calls.iter().all(|call| call.partition_by().iter().any(|key| plain(key) == Some((0, column))));
        return is_key.then_some((0, column)).into_iter().collect();
    }
    let keeps_columns = plan.is::<CooperativeExec>()
        || plan.is::<sql_dialect::HidePropertiesExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<SortExec>()
        || plan.is::<SortPreservingMergeExec>()
        || plan.is::<UnionExec>()
        || plan.is::<InterleaveExec>();
    if keeps_columns { (0..plan.children().len()).map(|child| (child, column)).collect() } else { Vec::new() }
}

/// The input that supplies a column of a join, and the column's position there. `None` if the join can pad it with nulls.
fn preserved_input(join: &dyn ExecutionPlan, kind: JoinType, column: usize) -> Option<(usize, usize)> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
    let [left, right] = [0, 1].map(|side| join.children()[side].schema().fields().len());
    match kind {
        Inner | Left | LeftSemi | LeftAnti | LeftMark if column < left => Some((0, column)),
        Inner | Right if column >= left => Some((1, column - left)),
        RightSemi | RightAnti | RightMark if column < right => Some((1, column)),
        _ => None,
    }
}

/// As [`preserved_input`]. If the column is a join key, the filter applies to the other input's key too.
fn join_origins(join: &HashJoinExec, column: usize) -> Vec<(usize, usize)> {
    let Some((side, column)) = preserved_input(join, *join.join_type(), column) else { return Vec::new() };
    let mut keys = key_columns(join).into_iter().map(|(left, right)| [left, right]);
    let equal = keys.find(|key| key[side] == column && !join.null_aware).map(|key| (1 - side, key[1 - side]));
    std::iter::once((side, column)).chain(equal).collect()
}
