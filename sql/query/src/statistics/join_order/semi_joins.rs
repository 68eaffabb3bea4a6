//! Cost-based rewrites of semi and anti joins, which stand for `IN`, `EXISTS` and `NOT EXISTS`.
//!
//! - *Pushdown.* A selective semi join moves below inner joins, to the relation that has its keys. The join order then sees its effect.
//! - *Inequalities.* A join tests `b.k = a.k AND b.x <> a.x` for every pair of rows with one key. If such pairs are many, `b` is grouped
//!   by `k` first: some `b.x` passes exactly if `min(b.x)` or `max(b.x)` does. The same holds for `<`, `<=`, `>` and `>=`.

use super::estimates::{ScanEstimator, estimate, join_estimate, matches};
use super::region::{has_unique_columns, selected};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::functions_aggregate::expr_fn::{max, min};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, ExprSchemable, Join, JoinConstraint, JoinType, LogicalPlan, Operator, binary_expr, ident,
};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;

/// A semi join is pushed down if it keeps at most this share of its relation.
const MAX_PUSHED_SHARE: f64 = 0.3;
/// An input is grouped if the join has at least this many pairs for each row of its inputs.
const MIN_PAIRS_PER_ROW: f64 = 2.0;
/// The names of the extremes.
const LEAST: &str = "__least";
const GREATEST: &str = "__greatest";

/// Rewrites a plan and its subqueries. Every operator keeps its schema.
pub(in crate::statistics) fn rewrite(plan: LogicalPlan, scans: &ScanEstimator<'_>) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_up(|node| {
        let replacement = match &node {
            LogicalPlan::Join(join) if join.null_aware => None,
            LogicalPlan::Join(join) if join.filter.is_some() => with_extremes(join, scans),
            LogicalPlan::Join(join) if join.join_type == JoinType::LeftSemi => pushed_down(join, scans),
            _ => None,
        };
        Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
    });
    Ok(rewritten?.data)
}

fn pushed_down(semi: &Join, scans: &ScanEstimator<'_>) -> Option<LogicalPlan> {
    let position = |(key, _): &(Expr, Expr)| semi.left.schema().maybe_index_of_column(key.try_as_col()?);
    let keys = semi.on.iter().map(position).collect::<Option<Vec<_>>>().filter(|keys| !keys.is_empty())?;
    // A subquery that is larger than the joined rows gains more from their runtime filter.
    if estimate(&semi.right, scans)?.rows >= estimate(&semi.left, scans)?.rows {
        return None;
    }
    sink(&semi.left, &keys, semi, false, scans)
}

/// `plan` with the semi join applied to the relation that supplies its columns `keys`. `None` if that gains nothing.
fn sink(plan: &LogicalPlan, keys: &[usize], semi: &Join, is_below_join: bool, scans: &ScanEstimator<'_>) -> Option<LogicalPlan> {
    let Some((side, below)) = source(plan, keys).filter(|_| has_inner_join(plan)) else {
        return if is_below_join { applied(plan, keys, semi, scans) } else { None };
    };
    let is_below_join = is_below_join || matches!(plan, LogicalPlan::Join(join) if join.join_type == JoinType::Inner);
    let mut inputs = [None, None];
    inputs[side] = Some(sink(plan.inputs()[side], &below, semi, is_below_join, scans)?);
    let mut inputs = inputs.into_iter();
    let replaced = plan.clone().map_children(|input| Ok(inputs.next().flatten().map_or(Transformed::no(input), Transformed::yes)));
    replaced.ok().map(|replaced| replaced.data)
}

fn has_inner_join(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Join(join) => join.join_type == JoinType::Inner || has_inner_join(&join.left),
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.inputs().into_iter().any(has_inner_join)
        }
        _ => false,
    }
}

/// The input that supplies all of these columns, and their positions in it. `None` unless a filter on them may move to that input.
fn source(plan: &LogicalPlan, keys: &[usize]) -> Option<(usize, Vec<usize>)> {
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => Some((0, keys.to_vec())),
        LogicalPlan::Projection(projection) => {
            let position = |key: &usize| projection.input.schema().maybe_index_of_column(selected(&projection.expr[*key])?);
            Some((0, keys.iter().map(position).collect::<Option<_>>()?))
        }
        LogicalPlan::Join(join) => {
            let width = join.left.schema().fields().len();
            match join.join_type {
                JoinType::Inner | JoinType::LeftSemi | JoinType::LeftAnti if keys.iter().all(|key| *key < width) => {
                    Some((0, keys.to_vec()))
                }
                JoinType::Inner => Some((1, keys.iter().map(|key| key.checked_sub(width)).collect::<Option<_>>()?)),
                _ => None,
            }
        }
        _ => None,
    }
}

/// The semi join over `relation`, if it is selective there.
fn applied(relation: &LogicalPlan, keys: &[usize], semi: &Join, scans: &ScanEstimator<'_>) -> Option<LogicalPlan> {
    if !has_unique_columns([relation]) {
        return None;
    }
    let columns = relation.schema().columns();
    let on = keys.iter().zip(&semi.on).map(|(key, (_, right))| (Expr::Column(columns[*key].clone()), right.clone())).collect();
    let (left, right) = (Arc::new(relation.clone()), Arc::clone(&semi.right));
    let join = Join::try_new(left, right, on, None, JoinType::LeftSemi, JoinConstraint::On, semi.null_equality, false).ok()?;
    let before = estimate(relation, scans)?;
    let after = join_estimate(&join, &before, &estimate(&semi.right, scans)?);
    (after.rows <= before.rows * MAX_PUSHED_SHARE).then_some(LogicalPlan::Join(join))
}

fn with_extremes(join: &Join, scans: &ScanEstimator<'_>) -> Option<LogicalPlan> {
    let keeps_left = match join.join_type {
        JoinType::LeftSemi | JoinType::LeftAnti => true,
        JoinType::RightSemi | JoinType::RightAnti => false,
        _ => return None,
    };
    let (kept, tested) = if keeps_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    let (column, op, bound) = inequality(join.filter.as_ref()?, kept, tested)?;
    let mut keys: Vec<Expr> = Vec::new();
    for key in join.on.iter().map(|(left, right)| if keeps_left { right } else { left }) {
        if !keys.contains(key) {
            keys.push(Expr::Column(ordered_column(key, tested)?.clone()));
        }
    }
    let (left, right) = (estimate(&join.left, scans)?, estimate(&join.right, scans)?);
    if matches(join, &left, &right) < (left.rows + right.rows) * MIN_PAIRS_PER_ROW {
        return None;
    }
    let (least, greatest) = (min(Expr::Column(column.clone())).alias(LEAST), max(Expr::Column(column.clone())).alias(GREATEST));
    let test = |extreme: &str| binary_expr(ident(extreme), op, bound.clone());
    let (extremes, filter) = match op {
        Operator::Lt | Operator::LtEq => (vec![least], test(LEAST)),
        Operator::Gt | Operator::GtEq => (vec![greatest], test(GREATEST)),
        _ => (vec![least, greatest], test(LEAST).or(test(GREATEST))),
    };
    let grouped = Arc::new(LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(tested), keys, extremes).ok()?));
    if !has_unique_columns([kept.as_ref(), tested.as_ref()]) || !has_unique_columns([kept.as_ref(), grouped.as_ref()]) {
        return None;
    }
    let (left, right) = if keeps_left { (Arc::clone(kept), grouped) } else { (grouped, Arc::clone(kept)) };
    Some(LogicalPlan::Join(Join { left, right, filter: Some(filter), ..join.clone() }))
}

/// A filter in the form `column op bound`, where the column belongs to `tested` and the bound is computed from `kept`.
fn inequality<'a>(filter: &'a Expr, kept: &LogicalPlan, tested: &LogicalPlan) -> Option<(&'a Column, Operator, &'a Expr)> {
    use Operator::{Gt, GtEq, Lt, LtEq, NotEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (NotEq | Lt | LtEq | Gt | GtEq), right }) = filter else { return None };
    let forms = [(left.as_ref(), *op, right.as_ref()), (right.as_ref(), op.swap()?, left.as_ref())];
    forms.into_iter().find_map(|(column, op, bound)| {
        let is_bound = !bound.is_volatile() && bound.column_refs().iter().all(|column| kept.schema().has_column(column));
        Some((ordered_column(column, tested).filter(|_| is_bound)?, op, bound))
    })
}

/// The column of `input` that `expr` is, if grouping, `min` and `max` compare its values exactly as the operators do.
fn ordered_column<'a>(expr: &'a Expr, input: &LogicalPlan) -> Option<&'a Column> {
    let column = expr.try_as_col().filter(|column| input.schema().has_column(column))?;
    let ty = expr.get_type(input.schema()).ok()?;
    (ty.is_integer() || matches!(ty, DataType::Date32 | DataType::Timestamp(..) | DataType::Decimal128(..) | DataType::Utf8))
        .then_some(column)
}
