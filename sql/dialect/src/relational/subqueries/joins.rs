//! Lateral joins, and subqueries in the `ON` clause of outer joins.

use super::domain::{Domain, Names};
use super::scope::{as_outer, free_columns, free_in_expr, lateral_columns, subquery};
use super::shapes::{is_plain_aggregate, is_plain_filter, needs_join};
use super::values::Joiner;
use crate::error::sql_err;
use crate::plan_traversal::TreeNode;
use crate::random::is_random;
use crate::relational::plans::{columns, filter, join, named, null_of, project, rejoin, union_all};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::expr::Exists;
use datafusion::logical_expr::logical_plan::{Distinct, DistinctOn, FetchType, Join, SkipType};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;

/// Computes each subquery of the condition on the side to which it refers.
pub(super) fn in_outer_join(node: &Join, names: &Names<'_>) -> Result<LogicalPlan> {
    let condition = node.filter.clone().unwrap_or_else(|| lit(true));
    let mut sides = [&node.left, &node.right].map(|side| Joiner::new(side.as_ref().clone(), names));
    let is_lateral = !lateral_columns(node).is_empty();
    let mut uses_both = is_lateral;
    let lowered = condition.clone().transform_down(|e| {
        if !needs_join(&e) || uses_both {
            return Ok(Transformed::no(e));
        }
        let mut used = free_in_expr(&e);
        used.extend(e.column_refs().into_iter().cloned());
        match [&node.right, &node.left].iter().position(|other| !used.iter().any(|column| other.schema().has_column(column))) {
            Some(side) => Ok(Transformed::new(sides[side].lower(e, false)?.data, true, TreeNodeRecursion::Jump)),
            None => {
                uses_both = true;
                Ok(Transformed::no(e))
            }
        }
    })?;
    if uses_both {
        return as_lateral(node, &condition);
    }
    let [left, right] = sides;
    rejoin(node, left.rows, right.rows, vec![lowered.data])
}

/// Moves the condition into a subquery on the side whose rows the join does not keep.
fn as_lateral(node: &Join, condition: &Expr) -> Result<LogicalPlan> {
    let (left, right) = (node.left.as_ref(), node.right.as_ref());
    let matches = |kept: &LogicalPlan, other: &LogicalPlan| filter(other.clone(), vec![as_outer(condition.clone(), kept.schema())?]);
    let padded = |kept: &LogicalPlan, other| {
        join(kept.clone(), LogicalPlan::Subquery(subquery(matches(kept, other)?)), JoinType::Left, vec![lit(true)])
    };
    let matched = |kept: &LogicalPlan, other, negated| {
        filter(kept.clone(), vec![Expr::Exists(Exists { subquery: subquery(matches(kept, other)?), negated })])
    };
    match node.join_type {
        JoinType::Left => padded(left, right),
        JoinType::Right => padded(right, left),
        JoinType::LeftSemi | JoinType::LeftAnti => matched(left, right, node.join_type == JoinType::LeftAnti),
        JoinType::RightSemi | JoinType::RightAnti => matched(right, left, node.join_type == JoinType::RightAnti),
        _ => {
            let nulls = left.schema().iter().map(|field| Ok(named(null_of(field.1)?, field.into())));
            let unmatched = project(matched(right, left, true)?, nulls.chain(columns(right).into_iter().map(Ok)).collect::<Result<_>>()?)?;
            union_all(vec![padded(left, right)?, unmatched])
        }
    }
}

/// A lateral join as an ordinary one, which may have more columns. `None` if the join is not lateral.
pub(super) fn lateral(node: &Join, names: &Names<'_>) -> Result<Option<LogicalPlan>> {
    let outer = lateral_columns(node);
    if outer.is_empty() {
        return Ok(None);
    }
    if let Some(joined) = without_domain(node, names) {
        return Ok(Some(joined));
    }
    // The left input is read twice, and no row count reveals a difference between the two reads.
    if node.left.exists(is_unstable)? {
        return sql_err!(
            FeatureNotSupported,
            "this LATERAL subquery needs repeatable rows on its left: add ORDER BY to their LIMIT, and remove random()"
        );
    }
    let domain = Domain::new(&node.left, outer, names)?;
    let right = project(domain.push(&node.right)?, [columns(&node.right), domain.columns()].concat())?;
    let mut conditions = domain.matches_outer();
    conditions.extend(node.filter.clone());
    rejoin(node, node.left.as_ref().clone(), right, conditions).map(Some)
}

fn is_unstable(node: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::Limit(limit) = node else { return Ok(node.expressions().iter().any(is_random)) };
    let keeps_all = matches!((limit.get_skip_type()?, limit.get_fetch_type()?), (SkipType::Literal(0), FetchType::Literal(None)));
    Ok(!keeps_all
        && limit.input.max_rows() != Some(1)
        && !limit.input.exists(|below| {
            Ok(matches!(below, LogicalPlan::Sort(_) | LogicalPlan::Distinct(Distinct::On(DistinctOn { sort_expr: Some(_), .. }))))
        })?)
}

/// The subquery of a lateral join, if DataFusion's rule applies to it.
fn plain_subquery(node: &Join) -> Option<&LogicalPlan> {
    let LogicalPlan::SubqueryAlias(alias) = node.right.as_ref() else { return None };
    let LogicalPlan::Subquery(query) = alias.input.as_ref() else { return None };
    Some(query.subquery.as_ref()).filter(|body| is_plain_filter(body) || is_plain_aggregate(body))
}

/// That rule moves a condition above `DISTINCT`. Beside an aggregate of no rows, it gives null for a constant.
fn is_misjoined(body: &LogicalPlan) -> bool {
    body.exists(|part| Ok(matches!(part, LogicalPlan::Distinct(_)) && !free_columns(part).is_empty())).unwrap_or(true)
        || (is_plain_aggregate(body) && !body.expressions().iter().all(Expr::any_column_refs))
}

/// Applies DataFusion's rule, which reads the left input only once, to the shapes that it gets right.
fn without_domain(node: &Join, names: &Names<'_>) -> Option<LogicalPlan> {
    plain_subquery(node).filter(|body| !is_misjoined(body))?;
    let joined = DecorrelateLateralJoin::new().rewrite(LogicalPlan::Join(node.clone()), names.optimizer?).ok()?;
    joined.transformed.then_some(joined.data)
}
