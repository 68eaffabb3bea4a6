//! Integer divisions whose fraction analysis would keep or drop, unlike PostgreSQL. The plans have not been analyzed.
//!
//! Analysis takes elements of series and lists, and columns of outer queries, for bigints. It also merges the unsigned result of
//! `cardinality` and a signed integer into a decimal. Deployed definitions depend on both, so the divisions are corrected before analysis.

use super::integer_type::{is_exactly_numeric, is_numeric};
use super::plans::rewrite_expressions;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::{Scope, Source, Step, call};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, cast, lit};

/// The functions that return an `integer` in PostgreSQL, and an unsigned one in DataFusion.
pub(crate) const UNSIGNED_FUNCTIONS: [&str; 3] = ["array_ndims", "array_position", "cardinality"];

/// Gives the operands that analysis would misjudge their types in PostgreSQL.
pub(crate) fn correct_divisions(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_expr(&plan, &|expr, _| operands(expr).is_some()) {
        return Ok(plan);
    }
    let root = plan.clone();
    let rewritten = plan.transform_plans_down(|node| {
        rewrite_expressions(node.clone(), |mut expr| {
            let mut changed = false;
            if let Expr::BinaryExpr(binary) = &mut expr
                && binary.op == Operator::Divide
            {
                for operand in [&mut *binary.left, &mut *binary.right] {
                    if let Some(is_numeric) = misjudged(operand, &node, &root) {
                        let value = std::mem::take(operand);
                        // A cast would round a `numeric` that gets its fraction only during analysis.
                        let zero = lit(ScalarValue::Decimal128(Some(0), 1, 0));
                        *operand = if is_numeric { value + zero } else { cast(value, DataType::Int64) };
                        changed = true;
                    }
                }
            }
            Ok(Transformed::new_transformed(expr, changed))
        })
    });
    Ok(rewritten?.data)
}

/// Whether an integer division of the plan can have another result than in PostgreSQL.
pub(crate) fn has_wrong_division(plan: &LogicalPlan) -> bool {
    has_expr(plan, &|expr, node| {
        let Some(operands) = operands(expr) else { return false };
        let scope = Scope::new(node);
        operands.iter().all(|operand| is_whole(&scope.type_of(operand)))
            && operands.iter().any(|operand| is_mixed(operand, &scope) || misjudged(operand, node, plan).is_some())
    })
}

/// Whether the plan chooses between an unsigned and another integer, which gives a decimal.
pub(crate) fn merges_signs(plan: &LogicalPlan) -> bool {
    has_expr(plan, &|expr, node| {
        let is_choice = matches!(expr, Expr::Case(_)) || matches!(call(expr), Some(("coalesce" | "greatest" | "least" | "nvl", _)));
        is_choice && is_mixed(expr, &Scope::new(node))
    })
}

/// Whether any expression passes a test, which also gets its node.
fn has_expr(plan: &LogicalPlan, test: &dyn Fn(&Expr, &LogicalPlan) -> bool) -> bool {
    let mut found = false;
    // The closures never fail.
    let _ = plan.apply_plans(|node| {
        node.apply_exprs(|expr| {
            found = found || expr.exists(|part| Ok(test(part, node)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    });
    found
}

fn operands(expr: &Expr) -> Option<[&Expr; 2]> {
    match (expr, call(expr)) {
        (Expr::BinaryExpr(binary), _) if binary.op == Operator::Divide => Some([&*binary.left, &*binary.right]),
        (_, Some(("decimal_divide", [dividend, divisor]))) => Some([dividend, divisor]),
        _ => None,
    }
}

/// Whether an integer is a `numeric` in PostgreSQL, if analysis assumes the opposite.
fn misjudged(operand: &Expr, node: &LogicalPlan, root: &LogicalPlan) -> Option<bool> {
    let inputs = node.inputs();
    is_exactly_numeric(operand, &inputs, root).filter(|is_exactly| *is_exactly != is_numeric(operand, &inputs))
}

/// Whether a value comes from an unsigned function, and is or will become a decimal.
fn is_mixed(operand: &Expr, scope: &Scope<'_>) -> bool {
    let is_merged = |source: Source<'_>| match source {
        Source::Computed(Expr::Case(_), _) | Source::Branches => Step::Found,
        _ => Step::Follow,
    };
    scope.traces(operand, unsigned_value) && (scope.type_of(operand).is_decimal() || scope.traces(operand, is_merged))
}

fn is_whole(ty: &DataType) -> bool {
    ty.is_integer() || matches!(ty, DataType::Decimal128(_, 0))
}

fn unsigned_value(source: Source<'_>) -> Step {
    let Source::Computed(expr, scope) = source else { return Step::Follow };
    match call(expr) {
        Some((name, _)) if UNSIGNED_FUNCTIONS.contains(&name) => Step::Found,
        Some(("count" | "numeric", _)) => Step::Stop,
        _ if matches!(expr, Expr::Cast(_)) || !is_whole(&scope.type_of(expr)) => Step::Stop,
        _ => Step::Follow,
    }
}
