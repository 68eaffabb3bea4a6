//! The estimates by which repeated subplans are shared.

use super::join_order::{ScanEstimator, estimate};
use crate::shared_subplans::Costs;
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan};

/// A runtime filter saves more than sharing if it passes at most this share of a key's values.
const SELECTIVE_SHARE: f64 = 0.1;

/// Estimates plans by their scans. Without statistics, it finds no small join and no selective filter.
pub(super) struct SharingCosts<'a, 'b>(pub(super) &'a ScanEstimator<'b>);

impl Costs for SharingCosts<'_, '_> {
    fn rows(&self, plan: &LogicalPlan) -> Option<f64> {
        estimate(plan, self.0).map(|estimate| estimate.rows)
    }

    fn filtered_keys(&self, join: &Join) -> Vec<usize> {
        use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, RightSemi};
        if join.null_aware || !matches!(join.join_type, Inner | Left | LeftSemi | LeftAnti | LeftMark | RightSemi) {
            return Vec::new();
        }
        let Some((build, probe)) = estimate(&join.left, self.0).zip(estimate(&join.right, self.0)) else { return Vec::new() };
        let filtered = |(left, right): &(Expr, Expr)| {
            let position = join.right.schema().maybe_index_of_column(right.try_as_col()?)?;
            let keys = build.of_expr(join.left.schema(), left).distinct.map_or(build.rows, |distinct| distinct.min(build.rows));
            (keys <= probe.columns.get(position)?.distinct? * SELECTIVE_SHARE).then_some(position)
        };
        join.on.iter().filter_map(filtered).collect()
    }
}
