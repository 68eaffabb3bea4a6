//! Three-valued logic for `x = ANY(list)`. DataFusion gives false where a null element makes the result null.
//!
//! Its `ALL` is right, so `x = ANY(list)` becomes `NOT (x <> ALL(list))`. A filter keeps `ANY`, because it treats null as false.

use super::template::take;
use crate::traversal::VisitMut;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, JoinConstraint, JoinOperator, Select, Statement, UnaryOperator, Value, VisitorMut,
};
use std::collections::HashSet;
use std::ops::ControlFlow;

pub(super) fn rewrite(statement: &mut Statement) {
    let _ = statement.visit(&mut Rewriter::default());
}

#[derive(Default)]
struct Rewriter {
    /// The addresses of the unvisited `ANY` expressions that only `AND` and `OR` separate from a filter.
    filters: HashSet<*const Expr>,
}

impl VisitorMut for Rewriter {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let joins = select.from.iter().flat_map(|from| &from.joins).filter_map(|join| condition(&join.join_operator));
        let mut pending: Vec<&Expr> = select.selection.iter().chain(&select.having).chain(joins).collect();
        while let Some(expr) = pending.pop() {
            match expr {
                Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => pending.extend([&**left, &**right]),
                Expr::Nested(inner) => pending.push(inner),
                Expr::AnyOp { .. } => self.filters.extend([std::ptr::from_ref(expr)]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let address = std::ptr::from_ref::<Expr>(expr);
        if let Expr::AnyOp { left, compare_op, right, .. } = expr
            && !self.filters.remove(&address)
            && !matches!(**right, Expr::Subquery(_))
            && !(*compare_op == BinaryOperator::Eq && has_only_values(right))
            && let Some(compare_op) = negation(compare_op)
        {
            let all = Expr::AllOp { left: Box::new(take(left)), compare_op, right: Box::new(take(right)) };
            *expr = Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(all) };
        }
        ControlFlow::Continue(())
    }
}

fn condition(join: &JoinOperator) -> Option<&Expr> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let (Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on)) = join else { return None };
    if let JoinConstraint::On(condition) = on { Some(condition) } else { None }
}

/// Whether a list is a literal with at least one element and no nulls.
fn has_only_values(list: &Expr) -> bool {
    let is_value = |element: &Expr| matches!(element, Expr::Value(v) if !matches!(v.value, Value::Null | Value::Placeholder(_)));
    matches!(list, Expr::Array(array) if !array.elem.is_empty() && array.elem.iter().all(is_value))
}

fn negation(op: &BinaryOperator) -> Option<BinaryOperator> {
    Some(match op {
        BinaryOperator::Eq => BinaryOperator::NotEq,
        BinaryOperator::NotEq => BinaryOperator::Eq,
        BinaryOperator::Lt => BinaryOperator::GtEq,
        BinaryOperator::LtEq => BinaryOperator::Gt,
        BinaryOperator::Gt => BinaryOperator::LtEq,
        BinaryOperator::GtEq => BinaryOperator::Lt,
        _ => return None,
    })
}
