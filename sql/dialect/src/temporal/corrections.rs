//! Finds the temporal constructs of a V1 plan whose values or types differ under V2.

use super::input;
use super::value::Type;
use super::walk::{input_schema, text_of, type_of};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast};

const INTERVAL_ORDER: &str = "intervals compare by length";
const TIME_TEXT: &str = "times print as in PostgreSQL";

/// The constructs of an analyzed plan, with repetitions.
pub(super) fn of_plan(plan: &LogicalPlan) -> Vec<&'static str> {
    let mut found = Vec::new();
    // Only a scan with filters can fail to give its schema, and an analyzed plan has none.
    let _ = plan.apply_plans(|node| {
        let schema = input_schema(node)?;
        let is_interval = |key: &Expr| type_of(key, &schema) == Type::Interval;
        let has_interval_key = match node {
            LogicalPlan::Sort(sort) => sort.expr.iter().any(|key| is_interval(&key.expr)),
            LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.iter().any(is_interval),
            _ => false,
        };
        found.extend(has_interval_key.then_some(INTERVAL_ORDER));
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                found.extend(of_expr(part, &schema));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    found
}

fn of_expr(expr: &Expr, schema: &DFSchema) -> Option<&'static str> {
    let is_interval = |expr: &Expr| matches!(expr.get_type(schema), Ok(DataType::Interval(_)));
    let is_time = |expr: &Expr| matches!(type_of(expr, schema), Type::Timestamp | Type::Time | Type::Interval);
    match expr {
        Expr::TryCast(TryCast { expr, field }) if type_of(expr, schema) == Type::Text && field.data_type().is_temporal() => {
            Some("the formats that try_cast accepts for times")
        }
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => match (type_of(expr, schema), field.data_type()) {
            (_, DataType::Timestamp(_, Some(_))) => Some("AT TIME ZONE gives a timestamp without a zone"),
            (Type::Timestamp | Type::Time | Type::Interval, to) if Type::of(to) == Type::Text => Some(TIME_TEXT),
            (Type::Text, DataType::Timestamp(..)) if text_of(expr).is_none_or(|text| input::wall_clock(text) != input::instant(text)) => {
                Some("a cast to timestamp ignores a UTC offset in the text")
            }
            (Type::Timestamp, to) if to.is_integer() => Some("casts of timestamps to integers"),
            (Type::Timestamp, DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, _)) => Some("a cast to timestamp(p) rounds"),
            _ => None,
        },
        Expr::BinaryExpr(binary) => match (type_of(&binary.left, schema), binary.op, type_of(&binary.right, schema)) {
            (Type::Timestamp, Operator::Minus, Type::Timestamp) => Some("a difference of timestamps has days"),
            (Type::Date, Operator::Plus | Operator::Minus, Type::Interval) if !is_day_count(&binary.right) => {
                Some("a date plus an interval is a timestamp")
            }
            (Type::Interval, Operator::Plus, Type::Date) if !is_day_count(&binary.left) => Some("a date plus an interval is a timestamp"),
            (Type::Interval, op, Type::Interval) if !op.is_numerical_operators() => Some(INTERVAL_ORDER),
            _ => None,
        },
        Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(value)), _) => {
            let signs = [i64::from(value.months), i64::from(value.days), value.nanoseconds].map(i64::signum);
            (signs.contains(&1) && signs.contains(&-1)).then_some("a minus before an interval negates all of its fields")
        }
        Expr::ScalarFunction(call) => match call.name() {
            "date_part" => Some("extract and date_part give fractions, and divide without truncation"),
            "generate_series" | "range" if call.args.first().is_some_and(|start| type_of(start, schema) == Type::Date) => {
                Some("a series of dates has timestamps")
            }
            "concat" | "concat_ws" if call.args.iter().any(is_time) => Some(TIME_TEXT),
            "greatest" | "least" | "nullif" if call.args.iter().any(is_interval) => Some(INTERVAL_ORDER),
            _ => None,
        },
        Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max") && call.params.args.iter().any(is_interval) => {
            Some(INTERVAL_ORDER)
        }
        _ => None,
    }
}

/// Whether an interval is what type coercion makes of the integer in `date + integer`.
fn is_day_count(interval: &Expr) -> bool {
    matches!(interval, Expr::Cast(outer) if matches!(outer.expr.as_ref(), Expr::Cast(_)))
}
