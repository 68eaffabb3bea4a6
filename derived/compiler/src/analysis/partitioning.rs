//! Partitioning analysis: finds the output columns to which a row policy of an input can move.
//!
//! An output column *carries* an input column if each output row depends only on input rows that have the same value in it. Filtering
//! the output by that column then hides everything that was computed from hidden input rows.
//!
//! ```sql
//! select region, sum(amount) from shop.orders group by region           -- region carries shop.orders.region
//! select region, rank() over (order by amount) from shop.orders         -- nothing does: ranks count other regions
//! ```

use super::lineage::ColumnRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Distinct, Expr, Join, LogicalPlan, Operator};
use sql_dialect::plan_traversal::PlanNode;
use std::collections::BTreeSet;

type Positions = BTreeSet<usize>;

/// The positions of the columns that carry `source` in an analyzed plan. `None` if the plan does not read its table.
#[must_use]
pub fn carriers(plan: &LogicalPlan, source: &ColumnRef) -> Option<Positions> {
    if has_dependent_subquery(plan, source) {
        return Some(Positions::new());
    }
    match plan {
        LogicalPlan::TableScan(scan) => {
            let position = || plan.schema().fields().iter().position(|field| *field.name() == source.column);
            (scan.table_name.to_string() == source.table).then(|| position().into_iter().collect())
        }
        LogicalPlan::Join(join) => through_join(join, carriers(&join.left, source), carriers(&join.right, source)),
        LogicalPlan::Union(union) => union.inputs.iter().filter_map(|input| carriers(input, source)).reduce(|a, b| &a & &b),
        _ => match plan.inputs().as_slice() {
            [input] => Some(through_operator(plan, input.schema(), carriers(input, source)?)),
            inputs => inputs.iter().any(|input| carriers(input, source).is_some()).then(Positions::new),
        },
    }
}

fn has_dependent_subquery(plan: &LogicalPlan, source: &ColumnRef) -> bool {
    let mut found = false;
    let walked = plan.apply_subplans(|subquery| {
        found |= carriers(subquery, source).is_some();
        Ok(TreeNodeRecursion::Continue)
    });
    found || walked.is_err()
}

fn through_operator(plan: &LogicalPlan, input: &DFSchema, carried: Positions) -> Positions {
    let carries = |expr: &Expr| position(expr, input).is_some_and(|at| carried.contains(&at));
    let among = |exprs: &[Expr]| (0..exprs.len()).filter(|at| carries(&exprs[*at])).collect();
    let is_partitioned =
        |expr: &Expr| matches!(unaliased(expr), Expr::WindowFunction(call) if call.params.partition_by.iter().any(carries));
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            carried
        }
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => carried,
        LogicalPlan::Window(window) if window.window_expr.iter().all(is_partitioned) => carried,
        LogicalPlan::Projection(projection) => among(&projection.expr),
        LogicalPlan::Aggregate(aggregate) if !aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) => {
            among(&aggregate.group_expr)
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) if distinct.on_expr.iter().any(carries) => among(&distinct.select_expr),
        LogicalPlan::Unnest(unnest) => {
            (0..unnest.dependency_indices.len()).filter(|at| carried.contains(&unnest.dependency_indices[*at])).collect()
        }
        _ => Positions::new(),
    }
}

/// A column of a side carries the source if that side is never padded with nulls, and the column bounds what both sides contribute.
fn through_join(join: &Join, left: Option<Positions>, right: Option<Positions>) -> Option<Positions> {
    let pairs = equal_columns(join);
    let of_left = of_side(left.as_ref(), right.as_ref(), pairs.iter().copied())?;
    let of_right = of_side(right.as_ref(), left.as_ref(), pairs.iter().map(|&(left, right)| (right, left)))?;
    let shifted = of_right.iter().map(|at| at + join.left.schema().fields().len());
    Some(match sql_dialect::dependency_join_type(join) {
        JoinType::Inner => shifted.chain(of_left).collect(),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => of_left,
        JoinType::Right => shifted.collect(),
        _ => Positions::new(),
    })
}

fn of_side(own: Option<&Positions>, other: Option<&Positions>, pairs: impl Iterator<Item = (usize, usize)>) -> Option<Positions> {
    let Some(other) = other else { return own.cloned() };
    Some(pairs.filter(|(here, there)| other.contains(there) && own.is_none_or(|own| own.contains(here))).map(|(here, _)| here).collect())
}

/// The pairs of a left and a right column that the join condition requires to be equal.
fn equal_columns(join: &Join) -> Vec<(usize, usize)> {
    let in_filter = join.filter.iter().flat_map(split_conjunction).filter_map(|term| match term {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => Some((left.as_ref(), right.as_ref())),
        _ => None,
    });
    let pair = |left: &Expr, right: &Expr| position(left, join.left.schema()).zip(position(right, join.right.schema()));
    let keys = join.on.iter().filter_map(|(left, right)| pair(left, right));
    keys.chain(in_filter.filter(|(a, b)| a != b).filter_map(|(a, b)| pair(a, b).xor(pair(b, a)))).collect()
}

fn position(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    schema.maybe_index_of_column(unaliased(expr).try_as_col()?)
}

fn unaliased(expr: &Expr) -> &Expr {
    if let Expr::Alias(alias) = expr { unaliased(&alias.expr) } else { expr }
}
