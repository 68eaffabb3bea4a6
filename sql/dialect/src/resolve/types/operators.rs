//! Operator resolution: an operand of unknown type has the type of the other operand, unless the operator needs a different one.

use super::literals::Context;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{call, expand, literal, row_fields, take, unnested};
use crate::resolve::value_type::{BIGINT, INTEGER, Type};
use common::Result;
use datafusion::sql::sqlparser::ast::{BinaryOperator as Op, DataType, Expr, UnaryOperator, Value};

impl Binder<'_> {
    /// Converts the bound operands of an expression other than a call.
    pub(in crate::resolve) fn convert_operands(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::BinaryOp { left, op: Op::And | Op::Or, right } => self.conditions(vec![left, right]),
            Expr::BinaryOp { left, op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => self.compare(vec![left, right]),
            Expr::BinaryOp { left, op, right } => {
                if *op == Op::StringConcat {
                    self.convert_list_concatenation(left, right)?;
                }
                self.operand(left, op, right).and_then(|()| self.operand(right, op, left))
            }
            Expr::Between { expr, low, high, .. } => self.compare(vec![expr, low, high]),
            Expr::InList { expr, list, .. } => self.search_in(expr, list.iter_mut().collect()),
            Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right } => {
                if matches!(compare_op, Op::Eq | Op::NotEq) {
                    self.widen_elements(right, &mut [left.as_mut()])?;
                }
                self.convert_polymorphic(vec![right], vec![left])
            }
            Expr::UnaryOp { op: UnaryOperator::Not, expr }
            | Expr::IsTrue(expr)
            | Expr::IsNotTrue(expr)
            | Expr::IsFalse(expr)
            | Expr::IsNotFalse(expr)
            | Expr::IsUnknown(expr)
            | Expr::IsNotUnknown(expr) => self.conditions(vec![expr]),
            Expr::Case { operand, conditions, else_result, .. } => {
                let (whens, mut results): (Vec<_>, Vec<_>) =
                    conditions.iter_mut().map(|when| (&mut when.condition, &mut when.result)).unzip();
                results.extend(else_result.as_deref_mut());
                self.unify(results, Context::Branch)?;
                match operand {
                    Some(operand) => self.search_in(operand, whens),
                    None => self.conditions(whens),
                }
            }
            Expr::Cast { expr: row, data_type: DataType::Text | DataType::Varchar(_), .. } if self.is_record(row) => {
                **row = call("text_out", vec![take(row)]);
                Ok(())
            }
            Expr::Array(list) => self.convert_arguments("make_array", list.elem.iter_mut().collect()),
            Expr::Ceil { expr, .. } | Expr::Floor { expr, .. } => self.convert_arguments("ceil", vec![expr]),
            Expr::Overlay { overlay_from, overlay_for, .. } => {
                let mut bounds: Vec<&mut Expr> = std::iter::once(overlay_from.as_mut()).chain(overlay_for.as_deref_mut()).collect();
                self.convert(&mut bounds, &INTEGER, Context::Argument).map(drop)
            }
            Expr::Position { expr, r#in } => self.convert_arguments("strpos", vec![r#in, expr]),
            // Without the shorthand, a quoted second operand is a pattern.
            Expr::Substring { substring_from, substring_for, shorthand: true, .. } => {
                let mut bounds: Vec<&mut Expr> = substring_from.as_deref_mut().into_iter().chain(substring_for.as_deref_mut()).collect();
                self.convert(&mut bounds, &INTEGER, Context::Argument).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn conditions(&mut self, mut values: Vec<&mut Expr>) -> Result<()> {
        self.convert(&mut values, &Type::Bool, Context::Cast).map(drop)
    }

    /// Compares a value with candidates. The planner would compare JSON with a literal by its text.
    fn search_in<'e>(&mut self, value: &'e mut Expr, mut candidates: Vec<&'e mut Expr>) -> Result<()> {
        let has_document = candidates.iter().any(|candidate| self.is_json_literal(candidate));
        let is_json = has_document && self.type_of(value) == Type::Json;
        candidates.insert(0, value);
        if !is_json {
            return self.compare(candidates);
        }
        candidates.into_iter().for_each(|value| *value = call("jsonb_canonical", vec![take(value)]));
        Ok(())
    }

    /// Whether a literal is JSON that has more than one spelling, as `'{"a": 1}'` has and `'{}'` has not.
    pub(super) fn is_json_literal(&self, value: &Expr) -> bool {
        self.unknown(value).flatten().is_some_and(|text| text.trim_start().starts_with(['{', '[']) && text.len() > 2)
    }

    /// Rows are compared field by field.
    fn compare(&mut self, mut values: Vec<&mut Expr>) -> Result<()> {
        let rows: Option<Vec<_>> = values.iter_mut().map(|value| row_fields(value).map(Vec::into_iter)).collect();
        let Some(mut rows) = rows else { return self.unify(values, Context::Comparison) };
        while let Some(fields) = rows.iter_mut().map(Iterator::next).collect::<Option<Vec<_>>>() {
            self.compare(fields)?;
        }
        Ok(())
    }

    /// The type of a parameter with a value in temporal arithmetic. The planner would give it the type of the other operand.
    fn temporal_parameter(&self, value: &Expr, op: &Op, other: &Expr) -> Option<Type> {
        let Some(Value::Placeholder(name)) = literal(value) else { return None };
        let given = self.parameter(name).flatten().filter(|_| matches!(op, Op::Plus | Op::Minus | Op::Multiply | Op::Divide))?.data_type();
        let is_untyped = given.is_null() || self.is_unknown(value);
        match (op, self.type_of(other)) {
            (Op::Plus | Op::Minus, Type::Date) if given.is_integer() => Some(BIGINT),
            (Op::Plus, Type::Date) if is_untyped => Some(BIGINT),
            (Op::Plus, Type::Timestamp | Type::Time) if is_untyped => Some(Type::Interval),
            (Op::Multiply | Op::Divide, Type::Interval) if given.is_numeric() || given.is_null() => Some(Type::Double),
            _ => None,
        }
    }

    /// Converts one operand of an operator that computes a value.
    fn operand(&mut self, value: &mut Expr, op: &Op, other: &Expr) -> Result<()> {
        if let Some(name) = self.temporal_parameter(value, op, other).and_then(|ty| ty.sql()) {
            *value = expand(&format!("cast($1 as {name})"), &[unnested(value)])?;
            return Ok(());
        }
        let Some(text) = self.unknown(value) else { return Ok(()) };
        // Typing the left side at each link of a long chain of `||` would take quadratic time. A literal that stayed text shows the type.
        let follows_text = matches!(unnested(other), Expr::BinaryOp { op: Op::StringConcat, right, .. } if self.is_unknown(right));
        let is_arithmetic = matches!(op, Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo | Op::PGExp);
        let is_bitwise = matches!(op, Op::BitwiseAnd | Op::BitwiseOr | Op::PGBitwiseXor | Op::PGBitwiseShiftLeft | Op::PGBitwiseShiftRight);
        let takes_lists = matches!(op, Op::StringConcat | Op::AtArrow | Op::ArrowAt | Op::PGOverlap);
        let is_plain_text = text.is_some_and(|text| !text.contains(['{', '\\']));
        if !(is_arithmetic || is_bitwise || takes_lists) || (follows_text && is_plain_text) {
            return Ok(());
        }
        let ty = match (op, self.type_of(other)) {
            (_, ty @ (Type::List(_) | Type::Bytes)) if takes_lists => ty,
            _ if takes_lists => return Ok(()),
            (Op::Multiply | Op::Divide, Type::Interval) | (Op::PGExp, Type::Integer(_)) => Type::Double,
            (Op::Plus, Type::Timestamp | Type::Time) if text.is_none() => Type::Interval,
            (Op::Plus, Type::Date) if text.is_none() => INTEGER,
            (_, Type::IntegerSum) if is_bitwise => BIGINT,
            (_, ty) if ty.numeric_rank().is_some() => ty,
            _ => return Ok(()),
        };
        self.convert(&mut [value], &ty, Context::Argument).map(drop)
    }
}
