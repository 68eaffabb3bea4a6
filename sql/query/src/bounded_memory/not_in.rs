//! `NOT IN` without a hash table. DataFusion's null-aware anti join holds all outer rows in memory.
//!
//! `x NOT IN (SELECT y FROM r)` holds if `r` is empty, or if `x` has no match and neither `x` nor any `y` is null.

use datafusion::common::{Column, JoinType, Result};
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, lit};

const ROWS: &str = "__listed_rows";
const VALUES: &str = "__listed_values";

/// The replacement of a null-aware anti join.
pub(super) fn as_anti_join(join: &Join) -> Result<Option<LogicalPlan>> {
    let is_not_in = join.null_aware && join.join_type == JoinType::LeftAnti && join.filter.is_none();
    let ([(outer, listed)], true) = (join.on.as_slice(), is_not_in) else { return Ok(None) };
    let counts = [count(lit(1_i64)).alias(ROWS), count(listed.clone()).alias(VALUES)];
    let counts = LogicalPlanBuilder::from(join.right.clone()).aggregate(Vec::<Expr>::new(), counts)?;
    let unmatched = LogicalPlan::Join(Join { null_aware: false, ..join.clone() });
    let [rows, values] = [ROWS, VALUES].map(|name| Expr::Column(Column::new_unqualified(name)));
    let holds = rows.clone().eq(lit(0_i64)).or(outer.clone().is_not_null().and(rows.eq(values)));
    counts.cross_join(unmatched)?.filter(holds)?.project(join.schema.columns().into_iter().map(Expr::Column))?.build().map(Some)
}
