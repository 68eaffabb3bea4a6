//! Cast unwrapping for decimal bounds: `cast(n as decimal(21, 1)) > 1.5` becomes `n > 1`, which tablets can evaluate.
//!
//! DataFusion removes the cast only if the column's type can hold the literal. This covers literals with more fractional digits.

use crate::row_predicates::type_of;
use common::schema::Table;
use common::value::ValueType;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator, binary_expr, lit};
use sql_dialect::plan_traversal::TreeNode;
use std::borrow::Cow;

/// The digits of the largest `int64`.
const INT64_DIGITS: u8 = 19;

/// An equivalent filter, in which columns are compared with literals of their own type where that is possible.
pub(super) fn without_casts<'a>(table: &Table, filter: &'a Expr) -> Cow<'a, Expr> {
    if !filter.exists(|expr| Ok(unwrapped(table, expr).is_some())).unwrap_or(false) {
        return Cow::Borrowed(filter);
    }
    let rewritten = filter.clone().transform_up(|expr| Ok(unwrapped(table, &expr).map_or(Transformed::no(expr), Transformed::yes)));
    rewritten.map_or(Cow::Borrowed(filter), |rewritten| Cow::Owned(rewritten.data))
}

fn unwrapped(table: &Table, expr: &Expr) -> Option<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return None };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Cast(cast), Expr::Literal(literal, _)) => bound(table, cast, *op, literal),
        (Expr::Literal(literal, _), Expr::Cast(cast)) => bound(table, cast, op.swap()?, literal),
        _ => None,
    }
}

fn bound(table: &Table, cast: &Cast, op: Operator, literal: &ScalarValue) -> Option<Expr> {
    let (Expr::Column(column), &ScalarValue::Decimal128(Some(units), _, literal_scale)) = (cast.expr.as_ref(), literal) else {
        return None;
    };
    let &DataType::Decimal128(cast_precision, cast_scale) = cast.field.data_type() else { return None };
    let ty = type_of(table, &column.name)?;
    let (precision, scale) = match ty {
        ValueType::Int64 => (INT64_DIGITS, 0),
        ValueType::Decimal { precision, scale } => (precision, scale),
        _ => return None,
    };
    // A cast that can round or overflow must stay.
    let added = u8::try_from(cast_scale).ok()?.checked_sub(scale)?;
    if literal_scale != cast_scale || cast_precision < precision + added {
        return None;
    }
    let step = 10_i128.checked_pow(u32::from(added))?;
    let (floor, is_exact) = (units.div_euclid(step), units % step == 0);
    let op = match op {
        Operator::Eq | Operator::NotEq | Operator::Gt | Operator::GtEq | Operator::Lt | Operator::LtEq if is_exact => op,
        Operator::Gt | Operator::GtEq => Operator::Gt,
        Operator::Lt | Operator::LtEq => Operator::LtEq,
        _ => return None,
    };
    let floor = match ty {
        ValueType::Int64 => ScalarValue::Int64(Some(i64::try_from(floor).ok()?)),
        _ => ScalarValue::Decimal128(Some(floor), precision, i8::try_from(scale).ok()?),
    };
    Some(binary_expr(Expr::Column(column.clone()), op, lit(floor)))
}
