//! Lowering: replaces arithmetic operators and casts by functions that check their results.
//!
//! It runs before constant folding and simplification, so that neither of them sees an unchecked operator.

use super::aggregates::float_extremes;
use super::function::{Function, type_of};
use super::plans::{input_schema, rewrite_expressions};
use super::types::{Kind, greatest_kind, kind};
use super::{arithmetic, casts, guards, zeros};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, TryCast};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

#[derive(Debug)]
pub(super) struct CheckedNumbers;

impl OptimizerRule for CheckedNumbers {
    fn name(&self) -> &str {
        "checked_numbers"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let schema = input_schema(&plan)?;
        let is_condition = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
        rewrite_expressions(plan, |expr| match replacement(&expr, &schema) {
            Some(function) => Ok(Transformed::yes(function.fold(operands(expr)))),
            None if is_condition => guards::guard(expr)?.transform_data(|expr| Ok(zeros::lower(expr, &schema))),
            None => guards::guard_filtered(expr)?
                .transform_data(|expr| Ok(zeros::lower(expr, &schema)))?
                .transform_data(|expr| Ok(float_extremes::lower(expr, &schema))),
        })?
        .transform_data(|plan| Ok(zeros::lower_sort(plan, &schema)))
    }
}

fn replacement(expr: &Expr, schema: &DFSchema) -> Option<Function> {
    match expr {
        Expr::BinaryExpr(binary) if arithmetic::is_arithmetic(binary.op) => {
            let types = [type_of(&binary.left, schema)?, type_of(&binary.right, schema)?];
            greatest_kind(&types).filter(|kind| *kind != Kind::Null)?;
            let result = BinaryTypeCoercer::new(&types[0], &binary.op, &types[1]).get_result_type().ok()?;
            Some(arithmetic::checked(binary.op, result))
        }
        Expr::Negative(operand) => {
            type_of(operand, schema).filter(|ty| matches!(kind(ty), Some(Kind::Integer | Kind::Float))).map(arithmetic::negation)
        }
        // A target with metadata, such as JSON, is not plain text.
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field }) if field.metadata().is_empty() => {
            casts::checked(&type_of(operand, schema)?, field.data_type(), matches!(expr, Expr::TryCast(_)))
        }
        _ => None,
    }
}

/// The operands of an expression that has a [`replacement`].
fn operands(expr: Expr) -> Vec<Expr> {
    match expr {
        Expr::BinaryExpr(binary) => vec![*binary.left, *binary.right],
        Expr::Negative(operand) | Expr::Cast(Cast { expr: operand, .. }) | Expr::TryCast(TryCast { expr: operand, .. }) => vec![*operand],
        other => vec![other],
    }
}
