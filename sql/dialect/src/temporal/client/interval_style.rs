//! `IntervalStyle = iso_8601`: rewrites the conversions of intervals to text in a plan.

use crate::plan_traversal::{PlanNode, TreeNode};
use crate::temporal::function::Function;
use crate::temporal::output;
use crate::temporal::value::{Out, Type as T};
use crate::temporal::walk::{rewrite_expressions, type_of};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, Operator};

/// Rewrites a plan that has not been analyzed yet.
///
/// # Errors
/// If the plan is invalid.
pub fn with_iso_intervals(plan: LogicalPlan) -> Result<LogicalPlan> {
    let styled = plan.transform_plans_down(|node| {
        rewrite_expressions(node, |expr, schema| {
            expr.transform_up(|mut part| {
                let mut changed = false;
                for operand in text_operands(&mut part).into_iter().filter(|operand| type_of(operand, schema) == T::Interval) {
                    *operand = iso_text().call(vec![std::mem::take(operand)]);
                    changed = true;
                }
                Ok(Transformed::new_transformed(part, changed))
            })
        })
    })?;
    Ok(styled.data)
}

/// The operands that an expression converts to text.
fn text_operands(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Cast(Cast { expr, field }) if T::of(field.data_type()) == T::Text => vec![expr],
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::StringConcat, right }) => vec![left, right],
        Expr::ScalarFunction(call) if ["concat", "concat_ws", "format"].contains(&call.name()) => call.args.iter_mut().collect(),
        _ => Vec::new(),
    }
}

pub(super) fn iso_text() -> Function {
    Function::new("interval_to_iso_text").with(&[T::Interval], T::Text, |a| Ok(Out::Text(output::iso_interval(a.interval(0).to_arrow()?))))
}
