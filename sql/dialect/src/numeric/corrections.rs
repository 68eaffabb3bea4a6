//! The numeric constructs of an analyzed [`crate::SqlVersion::V1`] plan whose values differ under the current semantics.

use super::arithmetic::is_arithmetic;
use super::function::type_of;
use super::integer_type::is_numeric;
use super::plans::input_schema;
use super::types::{Kind, is_decimal, is_text, kind};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Operator, TryCast};

/// The type that a cast to `numeric` without a precision had.
const OLD_UNCONSTRAINED: DataType = DataType::Decimal128(38, 10);
const VARIANCES: [&str; 4] = ["stddev", "stddev_pop", "var", "var_pop"];

pub(crate) fn corrections(plan: &LogicalPlan) -> Vec<&'static str> {
    let mut found = Vec::new();
    // The closures fail only for a scan whose schema is invalid, which an analyzed plan does not have.
    let _ = plan.apply_plans(|node| {
        let (schema, inputs) = (input_schema(node)?, node.inputs());
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                found.extend(correction(part, &schema, &inputs));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    found
}

fn correction(expr: &Expr, schema: &DFSchema, inputs: &[&LogicalPlan]) -> Option<&'static str> {
    let written_kind = |operand: &Expr| kind(&type_of(without_cast(operand), schema)?);
    match expr {
        Expr::BinaryExpr(binary) if is_arithmetic(binary.op) => {
            let operands = [&*binary.left, &*binary.right];
            let is_exact = |operand: &Expr| is_fractional_literal(operand) || written_kind(operand) != Some(Kind::Float);
            let is_rank = |operand: &Expr| type_of(without_cast(operand), schema) == Some(DataType::UInt64);
            if operands.into_iter().any(is_fractional_literal) && operands.into_iter().all(is_exact) {
                return Some("arithmetic with decimal literals");
            }
            match (binary.op, kind(&type_of(expr, schema)?)?) {
                (Operator::Divide, Kind::Decimal) if operands.into_iter().any(is_rank) => Some("division of ranks"),
                (Operator::Divide, Kind::Decimal) => Some("division of decimals"),
                (Operator::Divide, Kind::Integer) if operands.into_iter().any(|operand| is_numeric(operand, inputs)) => {
                    Some("division of a sum of bigints")
                }
                _ => None,
            }
        }
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field }) => {
            cast_correction(operand, &type_of(operand, schema)?, field.data_type())
        }
        Expr::ScalarFunction(call) if call.name() == "round" && call.args.len() == 1 => {
            (written_kind(&call.args[0])? == Kind::Float).then_some("round of a float that ends in .5")
        }
        Expr::ScalarFunction(call) => match call.name() {
            "log" => Some("the last digit of log"),
            "concat" | "concat_ws" if call.args.iter().any(|arg| written_kind(arg) == Some(Kind::Float)) => Some("casts of floats to text"),
            _ => None,
        },
        Expr::AggregateFunction(call) => aggregate_correction(call.func.name(), written_kind(call.params.args.first()?)?, false),
        Expr::WindowFunction(call) => {
            let is_sliding = !call.params.window_frame.start_bound.is_unbounded();
            aggregate_correction(call.fun.name(), written_kind(call.params.args.first()?)?, is_sliding)
        }
        _ => None,
    }
}

fn without_cast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { cast.expr.as_ref() } else { expr }
}

fn is_fractional_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Float64(Some(_)), _))
}

fn cast_correction(operand: &Expr, from: &DataType, to: &DataType) -> Option<&'static str> {
    let is_whole =
        matches!(operand, Expr::ScalarFunction(call) if call.args.len() == 1 && ["ceil", "floor", "round", "trunc"].contains(&call.name()));
    match kind(from) {
        _ if *to == OLD_UNCONSTRAINED => Some("casts to numeric without a precision"),
        _ if *to == DataType::Float32 => Some("casts to float"),
        Some(Kind::Float | Kind::Decimal) if to.is_integer() && !is_whole => Some("rounding in casts to integers"),
        Some(Kind::Float) if is_text(to) => Some("casts of floats to text"),
        Some(Kind::Float) if is_decimal(to) => Some("casts of floats to decimals"),
        _ => None,
    }
}

fn aggregate_correction(name: &str, argument: Kind, is_sliding: bool) -> Option<&'static str> {
    let is_variance = VARIANCES.contains(&name);
    if is_sliding && (is_variance || (argument == Kind::Float && matches!(name, "sum" | "avg"))) {
        return Some("float aggregates over sliding frames");
    }
    match name {
        "avg" if argument != Kind::Float => Some("avg of integers and decimals"),
        "median" if argument == Kind::Decimal => Some("median of decimals"),
        _ => is_variance.then_some("the last digits of variances"),
    }
}
