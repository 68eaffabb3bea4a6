//! Casts a column of local times where it meets a column of instants. Each function returns whether it has changed the plan.

use super::scope::{Scope, is_timestamp};
use crate::client::is_wall_clock;
use crate::temporal::{INSTANT, WALL_CLOCK, marked};
use datafusion::common::{JoinConstraint, JoinType, NullEquality, Result, ScalarValue};
use datafusion::logical_expr::{Distinct, Expr, Join, LogicalPlan, LogicalPlanBuilder, Projection, Union, Values, lit};
use std::mem::take;
use std::sync::Arc;

pub(super) fn align(node: &mut LogicalPlan) -> Result<bool> {
    match node {
        LogicalPlan::Union(union) => {
            let changed = align_inputs(union.inputs.iter_mut().collect())?;
            let types = |plan: &LogicalPlan| plan.schema().fields().iter().map(|field| is_timestamp(field.data_type())).collect::<Vec<_>>();
            // A nested union can have changed the type of the first input.
            let is_stale = types(&union.inputs[0]) != types(&LogicalPlan::Union(union.clone()));
            if changed || is_stale {
                *union = Union::try_new_with_loose_types(take(&mut union.inputs))?;
            }
            Ok(changed || is_stale)
        }
        LogicalPlan::Join(join) if is_set_operation(join) => align_inputs(vec![&mut join.left, &mut join.right]),
        LogicalPlan::Join(join) => Ok(align_keys(join)),
        LogicalPlan::Values(values) if values.schema.fields().iter().any(|field| is_timestamp(field.data_type())) => {
            *node = aligned_values(values)?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// `value IN (query)`, and comparisons with `ANY` or `ALL` of a query.
pub(super) fn align_search(value: &mut Expr, query: &mut Arc<LogicalPlan>, scope: &Scope) -> Result<bool> {
    if !scope.is_instant(value) {
        return Ok(has_instants(query, 0) && scope.make_instant(value));
    }
    let Some(mut column) = query.schema().columns().pop().map(Expr::Column) else { return Ok(false) };
    let changed = Scope(query.clone()).make_instant(&mut column);
    if changed {
        // Decorrelation fails if a converted constant keeps its name.
        *query = Arc::new(LogicalPlan::Projection(Projection::try_new(vec![column.alias("__instant")], query.clone())?));
    }
    Ok(changed)
}

/// `INTERSECT` or `EXCEPT`.
fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti) && join.null_equality == NullEquality::NullEqualsNull
}

fn has_instants(plan: &LogicalPlan, at: usize) -> bool {
    plan.schema().fields().get(at).is_some_and(|field| is_timestamp(field.data_type())) && !is_wall_clock(plan, at)
}

fn align_inputs(inputs: Vec<&mut Arc<LogicalPlan>>) -> Result<bool> {
    let width = inputs.first().map_or(0, |input| input.schema().fields().len());
    let positions: Vec<usize> = (0..width).filter(|at| inputs.iter().any(|input| has_instants(input, *at))).collect();
    inputs.into_iter().try_fold(false, |changed, input| Ok(changed | cast_columns(input, &positions)?))
}

/// Keeps a `DISTINCT` or a projection on top, by which the analyzer recognizes `EXCEPT ALL` and `INTERSECT ALL`.
fn cast_columns(plan: &mut Arc<LogicalPlan>, positions: &[usize]) -> Result<bool> {
    let names = plan.schema().columns();
    let (scope, mut columns): (Scope, Vec<Expr>) = match Arc::make_mut(plan) {
        LogicalPlan::Distinct(Distinct::All(input)) => return cast_columns(input, positions),
        LogicalPlan::Projection(projection) => (Scope(projection.input.clone()), projection.expr.clone()),
        other => (Scope(Arc::new(other.clone())), names.iter().cloned().map(Expr::Column).collect()),
    };
    let mut changed = false;
    for &at in positions {
        let mut expr = columns[at].clone().unalias();
        if scope.make_instant(&mut expr) {
            columns[at] = expr.alias_qualified(names[at].relation.clone(), names[at].name.clone());
            changed = true;
        }
    }
    if changed {
        *plan = Arc::new(LogicalPlan::Projection(Projection::try_new(columns, scope.0)?));
    }
    Ok(changed)
}

fn align_keys(join: &mut Join) -> bool {
    let (left, right, mut changed) = (Scope(join.left.clone()), Scope(join.right.clone()), false);
    for (a, b) in &mut join.on {
        changed |= (left.is_instant(a) && right.make_instant(b)) || (right.is_instant(b) && left.make_instant(a));
    }
    if changed {
        // The keys of `USING` must be columns.
        join.join_constraint = JoinConstraint::On;
    }
    changed
}

fn aligned_values(Values { schema, values }: &mut Values) -> Result<LogicalPlan> {
    let scope = Scope(Arc::new(LogicalPlanBuilder::empty(true).build()?));
    for at in (0..schema.fields().len()).filter(|at| is_timestamp(schema.field(*at).data_type())) {
        let cells: Vec<Expr> = values.iter_mut().map(|row| as_written(take(&mut row[at]))).collect();
        let kind = if cells.iter().any(|cell| scope.is_instant(cell)) { INSTANT } else { WALL_CLOCK };
        values.iter_mut().zip(cells).for_each(|(row, cell)| row[at] = marked(cell, kind));
    }
    LogicalPlanBuilder::values(take(values))?.build()
}

/// Undoes the planner's conversion of a cell to the type of its column.
fn as_written(cell: Expr) -> Expr {
    match cell {
        Expr::Cast(cast) if ![INSTANT, WALL_CLOCK].contains(&cast.field.name().as_str()) => *cast.expr,
        Expr::Literal(value, _) if value.is_null() => lit(ScalarValue::Null),
        other => other,
    }
}
