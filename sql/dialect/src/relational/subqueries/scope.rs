//! Name resolution for outer references. A reference belongs to the nearest enclosing node whose input has that column.

use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Subquery};
use std::collections::BTreeSet;
use std::sync::Arc;

/// An outer column, and the column that replaces references to it.
pub(super) type Binding = (Column, Column);

pub(super) fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(query) => Some(query),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

fn subquery_of_mut(expr: &mut Expr) -> Option<&mut Subquery> {
    match expr {
        Expr::ScalarSubquery(query) => Some(query),
        Expr::Exists(exists) => Some(&mut exists.subquery),
        Expr::InSubquery(within) => Some(&mut within.subquery),
        Expr::SetComparison(comparison) => Some(&mut comparison.subquery),
        _ => None,
    }
}

pub(super) fn subquery(plan: LogicalPlan) -> Subquery {
    Subquery { outer_ref_columns: outer_references(&plan), subquery: Arc::new(plan), spans: datafusion::common::Spans::new() }
}

/// One reference for each of the [`free_columns`].
fn outer_references(plan: &LogicalPlan) -> Vec<Expr> {
    let (mut free, mut references) = (free_columns(plan), Vec::new());
    // The closure never fails.
    let _ = plan.apply_plans(|node| {
        walk(node, |e| references.extend(matches!(e, Expr::OuterReferenceColumn(_, column) if free.remove(column)).then(|| e.clone())));
        Ok(if free.is_empty() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    references
}

/// Lists the outer references of a subquery, and marks the right input of a join if it is lateral. The planner overlooks references
/// from deeper subqueries and from nested joins, and lists those of inner lateral joins. Apply it from the bottom up.
pub(super) fn record_references(node: LogicalPlan) -> Transformed<LogicalPlan> {
    match node {
        LogicalPlan::Subquery(query) => {
            Transformed::yes(LogicalPlan::Subquery(Subquery { outer_ref_columns: outer_references(&query.subquery), ..query }))
        }
        LogicalPlan::Join(mut join)
            if matches!(join.join_type, JoinType::Inner | JoinType::Left)
                && !is_lateral(&join.right)
                && free_columns(&join.right).iter().any(|column| join.left.schema().has_column(column)) =>
        {
            join.right = Arc::new(LogicalPlan::Subquery(subquery(Arc::unwrap_or_clone(join.right))));
            Transformed::yes(LogicalPlan::Join(join))
        }
        other => Transformed::no(other),
    }
}

/// The columns of a join's left input to which its right input refers.
pub(super) fn lateral_columns(join: &Join) -> BTreeSet<Column> {
    let mut used = if is_lateral(&join.right) { free_columns(&join.right) } else { BTreeSet::new() };
    used.retain(|column| join.left.schema().has_column(column));
    used
}

/// Turns the columns of `outer` into outer references, for an expression that moves into a subquery.
pub(super) fn as_outer(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    let moved = expr.transform_up(|e| match e {
        Expr::Column(name) if outer.has_column(&name) => {
            let field = Arc::clone(outer.qualified_field_from_column(&name)?.1);
            Ok(Transformed::yes(Expr::OuterReferenceColumn(field, name)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(moved.data)
}

pub(super) fn has_subquery(expr: &Expr) -> bool {
    expr.exists(|e| Ok(subquery_of(e).is_some())).unwrap_or(false)
}

/// Calls `visit` for every subexpression of one node.
fn walk(node: &LogicalPlan, mut visit: impl FnMut(&Expr)) {
    // The closure never fails.
    let _ = node.apply_exprs(|expr| {
        expr.apply(|e| {
            visit(e);
            Ok(TreeNodeRecursion::Continue)
        })
    });
}

/// The subquery expressions of one node.
pub(super) fn subquery_exprs(node: &LogicalPlan) -> Vec<Expr> {
    let mut found = Vec::new();
    walk(node, |e| found.extend(subquery_of(e).map(|_| e.clone())));
    found
}

/// Whether the right input of a join may refer to the left one.
fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Subquery(_) => true,
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        // A list of column aliases is a projection.
        LogicalPlan::Projection(projection) => matches!(projection.input.as_ref(), LogicalPlan::Subquery(_)),
        _ => false,
    }
}

/// The outer columns to which the subqueries of an expression refer.
pub(super) fn free_in_expr(expr: &Expr) -> BTreeSet<Column> {
    let mut free = BTreeSet::new();
    // The closure never fails.
    let _ = expr.apply(|e| {
        free.extend(subquery_of(e).into_iter().flat_map(|query| free_columns(&query.subquery)));
        Ok(TreeNodeRecursion::Continue)
    });
    free
}

/// The columns of enclosing queries to which a plan refers, at any depth.
pub(in crate::relational) fn free_columns(plan: &LogicalPlan) -> BTreeSet<Column> {
    let mut free = BTreeSet::new();
    // The closure never fails.
    let _ = plan.apply(|node| {
        let inputs = node.inputs();
        let is_free = |column: &Column| !inputs.iter().any(|input| input.schema().has_column(column));
        walk(node, |e| {
            if let Expr::OuterReferenceColumn(_, column) = e {
                free.insert(column.clone());
            } else if let Some(query) = subquery_of(e) {
                free.extend(free_columns(&query.subquery).into_iter().filter(is_free));
            }
        });
        if let LogicalPlan::Join(join) = node
            && is_lateral(&join.right)
        {
            free.extend(free_columns(&join.left));
            free.extend(free_columns(&join.right).into_iter().filter(|column| !join.left.schema().has_column(column)));
            return Ok(TreeNodeRecursion::Jump);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    free
}

pub(super) fn input_schemas(node: &LogicalPlan) -> Vec<DFSchemaRef> {
    node.inputs().into_iter().map(|input| Arc::clone(input.schema())).collect()
}

/// Replaces outer references in an expression of a node with these `inputs`. They become plain columns unless the node is `nested` in
/// a further subquery, where they stay outer references and become nullable.
pub(super) fn rebind(expr: Expr, bindings: &[Binding], inputs: &[DFSchemaRef], nested: bool) -> Result<Expr> {
    let rebound = expr.transform_up(|mut e| {
        if let Expr::OuterReferenceColumn(field, column) = &e
            && let Some((_, inner)) = bindings.iter().find(|(outer, _)| outer == column)
        {
            let (inner, field) = (inner.clone(), Arc::new(field.as_ref().clone().with_nullable(true)));
            return Ok(Transformed::yes(if nested { Expr::OuterReferenceColumn(field, inner) } else { Expr::Column(inner) }));
        }
        let Some(query) = subquery_of_mut(&mut e) else { return Ok(Transformed::no(e)) };
        let visible: Vec<_> = bindings.iter().filter(|(outer, _)| !inputs.iter().any(|input| input.has_column(outer))).cloned().collect();
        *query = subquery(rebind_nested(query.subquery.as_ref().clone(), &visible)?);
        Ok(Transformed::yes(e))
    })?;
    Ok(rebound.data)
}

/// Redirects the outer references of a plan, which stay outer references.
pub(super) fn rebind_nested(plan: LogicalPlan, bindings: &[Binding]) -> Result<LogicalPlan> {
    let node = match plan {
        LogicalPlan::Subquery(query) => LogicalPlan::Subquery(subquery(rebind_nested(Arc::unwrap_or_clone(query.subquery), bindings)?)),
        LogicalPlan::Join(mut join) if is_lateral(&join.right) => {
            let visible: Vec<_> = bindings.iter().filter(|(outer, _)| !join.left.schema().has_column(outer)).cloned().collect();
            join.left = Arc::new(rebind_nested(Arc::unwrap_or_clone(join.left), bindings)?);
            join.right = Arc::new(rebind_nested(Arc::unwrap_or_clone(join.right), &visible)?);
            LogicalPlan::Join(join)
        }
        other => other.map_children(|input| rebind_nested(input, bindings).map(Transformed::yes))?.data,
    };
    let (inputs, names) = (input_schemas(&node), NamePreserver::new(&node));
    let rebound = node.map_exprs(|expr| map_named(expr, &names, &mut |e| rebind(e, bindings, &inputs, true).map(Transformed::yes)))?;
    Ok(rebound.data)
}

/// Rewrites an expression of a node, and keeps the names of its output columns. A grouping set has several.
pub(super) fn map_named(
    expr: Expr,
    names: &NamePreserver,
    rewrite: &mut dyn FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<Expr>> {
    if matches!(expr, Expr::GroupingSet(_)) {
        let mut done: Vec<(Expr, Expr)> = Vec::new();
        return expr.map_children(|key| {
            let new = match done.iter().find(|(old, _)| *old == key) {
                Some((_, new)) => new.clone(),
                None => map_named(key.clone(), names, rewrite)?.data,
            };
            let is_changed = new != key;
            done.extend(is_changed.then(|| (key, new.clone())));
            Ok(Transformed::new_transformed(new, is_changed))
        });
    }
    let name = names.save(&expr);
    Ok(rewrite(expr)?.update_data(|e| name.restore(e)))
}
