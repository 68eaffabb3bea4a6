//! Short-circuit evaluation of conditions such as `d <> 0 and n / d > 1`.
//!
//! DataFusion evaluates both sides of `AND` and `OR` for all rows. The divisor therefore becomes `case when d <> 0 then d end`, which is
//! null where the left side decides the result. The condition keeps its shape, so that its parts are still pushed down.

use super::arithmetic::DIVISIONS;
use super::casts::PARSE_NUMBER;
use super::math::PARTIAL_FUNCTIONS;
use crate::plan_traversal::TreeNode;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, Operator};

/// The most conditions that guard one operand. Each is evaluated a second time.
const MAX_GUARDS: usize = 8;

/// Guards the calls that can fail on the right side of an `AND` or `OR`. Other expressions are unchanged.
pub(super) fn guard(expr: Expr) -> Result<Transformed<Expr>> {
    let (left, op, right) = match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => (left, op, *right),
        other => return Ok(Transformed::no(other)),
    };
    let guarded = right.transform_up(|mut part| {
        let changed = risky_operand(&mut part).is_some_and(|operand| guard_operand(operand, &left, op));
        Ok(Transformed::new_transformed(part, changed))
    })?;
    Ok(guarded.update_data(|right| Expr::BinaryExpr(BinaryExpr::new(left, op, Box::new(right)))))
}

/// Guards the calls that can fail in an aggregate with `FILTER`. With group keys, DataFusion computes its arguments for all rows.
pub(super) fn guard_filtered(mut expr: Expr) -> Result<Transformed<Expr>> {
    let Expr::AggregateFunction(AggregateFunction { params, .. }) = &mut expr else { return Ok(Transformed::no(expr)) };
    let Some(filter) = params.filter.as_ref().filter(|filter| !filter.is_volatile()) else { return Ok(Transformed::no(expr)) };
    let mut has_changed = false;
    for argument in params.args.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)) {
        let guarded = std::mem::take(argument).transform_up(|mut part| {
            let Some(operand) = risky_operand(&mut part) else { return Ok(Transformed::no(part)) };
            *operand = Expr::Case(Case::new(None, vec![(filter.clone(), Box::new(std::mem::take(operand)))], None));
            Ok(Transformed::yes(part))
        })?;
        has_changed |= guarded.transformed;
        *argument = guarded.data;
    }
    Ok(Transformed::new_transformed(expr, has_changed))
}

/// The argument whose value can make a call fail, unless it is guarded already.
fn risky_operand(expr: &mut Expr) -> Option<&mut Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let can_fail = DIVISIONS.contains(&call.name()) || PARTIAL_FUNCTIONS.contains(&call.name()) || call.name().starts_with(PARSE_NUMBER);
    call.args.last_mut().filter(|operand| can_fail && !matches!(**operand, Expr::Case(_) | Expr::Literal(..)))
}

fn guard_operand(operand: &mut Expr, left: &Expr, op: Operator) -> bool {
    let undecided = |condition: &Expr| if op == Operator::And { condition.clone().is_not_false() } else { condition.clone().is_not_true() };
    let conditions = split_binary(left, op).into_iter().filter(|condition| is_about(condition, operand)).take(MAX_GUARDS);
    let Some(condition) = conditions.map(undecided).reduce(Expr::and) else { return false };
    *operand = Expr::Case(Case::new(None, vec![(Box::new(condition), Box::new(std::mem::take(operand)))], None));
    true
}

/// Whether a condition reads only columns of the operand. Any other column could keep the guarded condition above a join.
fn is_about(condition: &Expr, operand: &Expr) -> bool {
    let is_subquery =
        |part: &Expr| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_)));
    let columns = condition.column_refs();
    !columns.is_empty()
        && columns.is_subset(&operand.column_refs())
        && !condition.is_volatile()
        && !condition.contains_outer()
        && matches!(condition.exists(is_subquery), Ok(false))
}
