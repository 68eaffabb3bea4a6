//! Plan estimation: a logical plan and estimates of its scans go in, and the estimate of its output comes out. Joins keep their order.

use super::graph::{Graph, members};
use crate::statistics::cardinality::{self, Estimate, inherited};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan, TableScan};

/// The least share of its rows that an anti join is assumed to keep.
const MIN_ANTI_SHARE: f64 = 0.25;

/// Estimates a scan together with the filter above it. `None` for a table of unknown size.
pub(in crate::statistics) type ScanEstimator<'a> = dyn Fn(&TableScan, Option<&Expr>) -> Option<Estimate> + 'a;

/// `None` if the size of one of the plan's tables is unknown.
pub(in crate::statistics) fn estimate(plan: &LogicalPlan, scans: &ScanEstimator<'_>) -> Option<Estimate> {
    if let Some((scan, filter)) = filtered_scan(plan) {
        return scans(scan, filter);
    }
    let inputs = plan.inputs().into_iter().map(|input| estimate(input, scans)).collect::<Option<Vec<_>>>()?;
    Some(match (plan, inputs.as_slice()) {
        (LogicalPlan::Join(join), [left, right]) => join_estimate(join, left, right),
        _ => cardinality::estimate(plan, &inputs),
    })
}

pub(super) fn filtered_scan(plan: &LogicalPlan) -> Option<(&TableScan, Option<&Expr>)> {
    match plan {
        LogicalPlan::TableScan(scan) => Some((scan, None)),
        LogicalPlan::Filter(filter) => match filter.input.as_ref() {
            LogicalPlan::TableScan(scan) => Some((scan, Some(&filter.predicate))),
            _ => None,
        },
        _ => None,
    }
}

/// The pairs of rows that have equal keys.
pub(super) fn matches(join: &Join, left: &Estimate, right: &Estimate) -> f64 {
    let class = |(l, r): &(Expr, Expr)| members(&[(0, left.of_expr(join.left.schema(), l)), (1, right.of_expr(join.right.schema(), r))]);
    let graph = Graph::new(&[left.clone(), right.clone()], join.on.iter().map(class).collect(), Vec::new());
    graph.rows(graph.all())
}

/// The estimate of a join that keeps its place.
pub(super) fn join_estimate(join: &Join, left: &Estimate, right: &Estimate) -> Estimate {
    let matches = matches(join, left, right);
    let unmatched = |rows: f64| (rows - matches).max(rows * MIN_ANTI_SHARE);
    let larger = left.unfiltered_rows.max(right.unfiltered_rows);
    let (rows, unfiltered) = match join.join_type {
        JoinType::Inner => (matches, larger),
        JoinType::Left => (matches.max(left.rows), larger),
        JoinType::Right => (matches.max(right.rows), larger),
        JoinType::Full => (matches.max(left.rows).max(right.rows), larger),
        JoinType::LeftSemi => (matches.min(left.rows), left.unfiltered_rows),
        JoinType::RightSemi => (matches.min(right.rows), right.unfiltered_rows),
        JoinType::LeftAnti => (unmatched(left.rows), left.unfiltered_rows),
        JoinType::RightAnti => (unmatched(right.rows), right.unfiltered_rows),
        JoinType::LeftMark => (left.rows, left.unfiltered_rows),
        JoinType::RightMark => (right.rows, right.unfiltered_rows),
    };
    let inputs: [(&DFSchema, &Estimate); 2] = [(join.left.schema().as_ref(), left), (join.right.schema().as_ref(), right)];
    Estimate::new(rows, unfiltered, inherited(&join.schema.columns(), &inputs))
}
