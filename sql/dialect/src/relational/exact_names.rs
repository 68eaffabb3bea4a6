//! Unique names for the expressions that become columns inside a plan.
//!
//! DataFusion names such a column after its expression, without casts and parentheses. So `sum(x::int)` and `sum(x)` collide.
//! `exact_name(e)` has the value of `e`, and a name that keeps all of `e`. It is added only where names would collide.

use crate::plan_traversal::TreeNode;
use crate::scalar::Scalar;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, ScalarUDF};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::collections::HashMap;

pub(super) const EXACT_NAME: &str = "exact_name";

pub(super) fn function() -> ScalarUDF {
    Scalar::identity(EXACT_NAME).label(label).into()
}

/// The text of an expression with the parentheses that its `Display` omits, as in `a / (b * c)` and `NOT (a AND b)`.
/// `None` if it omits none.
///
/// # Errors
/// If DataFusion cannot rebuild the expression.
fn exact_text(expr: &Expr) -> Result<Option<String>> {
    let marked = expr.clone().transform_up(|parent| {
        let Some(outer) = precedence(&parent) else { return Ok(Transformed::no(parent)) };
        let (is_binary, mut is_first) = (matches!(parent, Expr::BinaryExpr(_)), true);
        parent.map_children(|child| {
            let is_shown = is_binary && matches!(child, Expr::BinaryExpr(_));
            let is_omitted = precedence(&child).is_some_and(|inner| (inner < outer && !is_shown) || (inner == outer && !is_first));
            is_first = false;
            Ok(if is_omitted { Transformed::yes(function().call(vec![child])) } else { Transformed::no(child) })
        })
    })?;
    Ok(marked.transformed.then(|| marked.data.to_string()))
}

/// How tightly an operator binds. `None` for an expression that encloses its operands.
fn precedence(expr: &Expr) -> Option<u8> {
    let not = Operator::And.precedence() + 1;
    match expr {
        Expr::BinaryExpr(binary) => Some(binary.op.precedence()),
        Expr::Not(_) => Some(not),
        Expr::IsNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_) => Some(not + 1),
        Expr::IsNotNull(_) | Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_) => Some(not + 1),
        Expr::Between(_) | Expr::Like(_) | Expr::SimilarTo(_) | Expr::InList(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => {
            Some(not + 2)
        }
        _ => None,
    }
}

fn label(args: &[Expr]) -> Result<String> {
    args.iter().map(|arg| Ok(format!("({})", exact_text(arg)?.unwrap_or_else(|| arg.to_string())))).collect()
}

/// Optimizer rule for computed join keys, which the physical planner adds to the columns of the join's inputs.
#[derive(Debug)]
pub(super) struct NameJoinKeys;

impl OptimizerRule for NameJoinKeys {
    fn name(&self) -> &str {
        "name_join_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, mut plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(join) = &mut plan else { return Ok(Transformed::no(plan)) };
        let (left, right) = join.on.iter_mut().map(|(left, right)| (left, right)).unzip();
        let changed = name_keys(left, join.left.schema()) | name_keys(right, join.right.schema());
        Ok(Transformed::new_transformed(plan, changed))
    }
}

/// Renames the keys that have the name of a column or of another key. Returns whether there was one.
fn name_keys(mut keys: Vec<&mut Expr>, input: &DFSchema) -> bool {
    // The physical planner names casts itself.
    keys.retain(|key| match &**key {
        Expr::Column(_) | Expr::Cast(_) | Expr::TryCast(_) => false,
        Expr::ScalarFunction(call) => call.name() != EXACT_NAME,
        _ => true,
    });
    if keys.is_empty() {
        return false;
    }
    let names: Vec<String> = keys.iter().map(|key| key.schema_name().to_string()).collect();
    let columns = input.columns().into_iter().flat_map(|column| [column.flat_name(), column.name]);
    let mut uses: HashMap<String, usize> = HashMap::new();
    for name in columns.chain(names.iter().cloned()) {
        *uses.entry(name).or_default() += 1;
    }
    let mut changed = false;
    for (key, _) in keys.into_iter().zip(&names).filter(|(_, name)| uses[*name] > 1) {
        *key = function().call(vec![std::mem::take(key)]);
        changed = true;
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::logical_expr::{binary_expr, col};

    /// All expressions with this number of operators.
    fn expressions(operators: usize) -> Vec<Expr> {
        let Some(inner) = operators.checked_sub(1) else { return vec![col("a")] };
        let mut all: Vec<Expr> =
            expressions(inner).into_iter().flat_map(|e| [Expr::Not(e.clone().into()), -e.clone(), e.is_null()]).collect();
        for count in 0..=inner {
            for left in expressions(count) {
                for right in expressions(inner - count) {
                    let binary = [Operator::Or, Operator::And, Operator::Eq, Operator::Minus, Operator::Multiply, Operator::Divide];
                    all.extend(binary.map(|op| binary_expr(left.clone(), op, right.clone())));
                    all.extend([left.clone().like(right.clone()), left.clone().between(col("a"), right.clone())]);
                    all.push(left.clone().in_list(vec![right], false));
                }
            }
        }
        all
    }

    #[test]
    fn different_expressions_have_different_texts() {
        let mut seen = HashMap::new();
        for expr in (0..4).flat_map(expressions) {
            let text = exact_text(&expr).unwrap().unwrap_or_else(|| expr.to_string());
            assert_eq!(seen.insert(text.clone(), expr), None, "{text}");
        }
    }
}
