//! Numeric syntax: literals, casts to `numeric` without a precision, and type names.

use super::casts::TO_NUMERIC;
use super::decimal::Digits;
use super::types::{MAX_DIGITS, UNCONSTRAINED, scale};
use crate::grammar::template::call;
use crate::traversal::VisitMut;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType as SqlType, ExactNumberInfo, Expr, Query, SelectItem, SetExpr, Statement, UnaryOperator, Value, ValueWithSpan,
    VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The digits of the least bigint. Without their sign they are not a bigint.
const LEAST_BIGINT_DIGITS: &str = "9223372036854775808";

pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    let _ = VisitMut::visit(statement, &mut NumericRewriter);
    Ok(())
}

struct NumericRewriter;

impl VisitorMut for NumericRewriter {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if matches!(&*expr, Expr::UnaryOp { op: UnaryOperator::Minus, expr } if number_text(expr) == Some(LEAST_BIGINT_DIGITS)) {
            *expr = Expr::Nested(Box::new(number(i64::MIN.to_string())));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if let Some(rewritten) = number_text(expr).and_then(literal).or_else(|| unconstrained_cast(expr)) {
            *expr = rewritten;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        mark_explicit_casts(&mut query.body);
        if let Some(with) = query.with.as_mut().filter(|with| with.recursive) {
            for cte in &mut with.cte_tables {
                widen_first_term(&mut cte.query.body);
            }
        }
        ControlFlow::Continue(())
    }
}

fn number_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => Some(text.as_str()),
        _ => None,
    }
}

fn number(text: String) -> Expr {
    Expr::value(Value::Number(text, false))
}

/// A literal that DataFusion reads as a decimal of exactly this scale.
fn decimal_literal(digits: &Digits) -> Option<Expr> {
    digits.exact().map(|(units, _, scale)| number(format!("{units}e{}", -scale)))
}

fn cast(expr: Expr, data_type: SqlType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None }
}

/// Replaces a literal that DataFusion would read as unsigned, with a negative scale, or with more than 38 digits.
fn literal(text: &str) -> Option<Expr> {
    let text = text.replace('_', "");
    if text.parse::<i64>().is_ok() {
        return None;
    }
    match Digits::parse(&text).as_ref().and_then(decimal_literal) {
        Some(_) if text.contains('.') && !text.contains(['e', 'E']) => None,
        Some(decimal) => Some(decimal),
        None => Some(cast(Expr::value(Value::SingleQuotedString(text)), SqlType::DoublePrecision)),
    }
}

/// The precision and scale of a decimal type name.
fn decimal_info(ty: &SqlType) -> Option<&ExactNumberInfo> {
    match ty {
        SqlType::Numeric(info) | SqlType::Decimal(info) | SqlType::Dec(info) | SqlType::BigNumeric(info) => Some(info),
        _ => None,
    }
}

/// Replaces a cast to `numeric` without a precision, whose scale depends on the operand.
fn unconstrained_cast(expr: &Expr) -> Option<Expr> {
    let is_unconstrained = |ty: &SqlType| matches!(decimal_info(ty), Some(ExactNumberInfo::None));
    let operand = match expr {
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, array: false, format: None }
            if is_unconstrained(data_type) =>
        {
            expr.as_ref().clone()
        }
        Expr::TypedString(typed) if is_unconstrained(&typed.data_type) => Expr::Value(typed.value.clone()),
        _ => return None,
    };
    let exact = match &operand {
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => Digits::parse(text).as_ref().and_then(decimal_literal),
        _ => None,
    };
    Some(call(TO_NUMERIC, exact.unwrap_or(operand)))
}

fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner.as_ref();
    }
    expr
}

/// Wraps the casts to decimals in `VALUES` in `numeric()`. Any bare cast in the planned rows is then DataFusion's, and can be undone.
fn mark_explicit_casts(body: &mut SetExpr) {
    let mut pending = vec![body];
    while let Some(body) = pending.pop() {
        match body {
            SetExpr::SetOperation { left, right, .. } => pending.extend([left.as_mut(), right.as_mut()]),
            SetExpr::Values(values) => {
                for cell in values.rows.iter_mut().flat_map(|row| row.content.iter_mut()) {
                    if matches!(without_parentheses(cell), Expr::Cast { data_type, .. } if decimal_info(data_type).is_some()) {
                        *cell = call(TO_NUMERIC, cell.clone());
                    }
                }
            }
            _ => {}
        }
    }
}

/// The first term of a recursive query decides its column types. Without this, `select 1.0` would round every later row to one digit.
fn widen_first_term(body: &mut SetExpr) {
    let SetExpr::SetOperation { left, .. } = body else { return };
    match left.as_mut() {
        SetExpr::Values(values) => values.rows.iter_mut().flat_map(|row| row.content.iter_mut()).for_each(widen),
        SetExpr::Select(select) => {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                    widen(expr);
                }
            }
        }
        _ => {}
    }
}

fn widen(expr: &mut Expr) {
    let mut operand = without_parentheses(expr);
    if let Expr::UnaryOp { expr, .. } = operand {
        operand = expr.as_ref();
    }
    let is_unconstrained = match operand {
        Expr::Function(call) => call.name.to_string() == TO_NUMERIC,
        _ => number_text(operand).is_some_and(|text| text.contains(['.', 'e'])),
    };
    if is_unconstrained {
        let info = ExactNumberInfo::PrecisionAndScale(MAX_DIGITS as u64, i64::from(scale(&UNCONSTRAINED)));
        *expr = call(TO_NUMERIC, cast(expr.clone(), SqlType::Numeric(info)));
    }
}

/// Maps the numeric type names that DataFusion lacks or reads differently.
#[derive(Debug)]
pub(super) struct NumericTypePlanner;

impl TypePlanner for NumericTypePlanner {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let ty = match (sql_type, decimal_info(sql_type)) {
            (SqlType::Float(ExactNumberInfo::Precision(1..=24)), _) => DataType::Float32,
            (SqlType::Float(_) | SqlType::Float64, _) => DataType::Float64,
            (SqlType::Int64, _) => DataType::Int64,
            (_, Some(ExactNumberInfo::None)) => UNCONSTRAINED,
            (_, Some(ExactNumberInfo::Precision(precision))) => declared_decimal(*precision, 0)?,
            (_, Some(ExactNumberInfo::PrecisionAndScale(precision, scale))) => declared_decimal(*precision, *scale)?,
            (_, None) => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", ty, true))))
    }
}

/// A precision above 38 is read as 38, so that only a value that needs the further digits fails.
fn declared_decimal(precision: u64, scale: i64) -> Result<DataType> {
    let digits = precision.min(MAX_DIGITS as u64) as i64;
    if digits == 0 || !(0..=digits).contains(&scale) {
        return Err(DataFusionError::Plan(format!(
            "numeric({precision},{scale}) is not supported: use a precision from 1 to 38, and a scale from 0 to the precision"
        )));
    }
    Ok(DataType::Decimal128(digits as u8, scale as i8))
}
