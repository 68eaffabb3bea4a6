//! Conversion of quoted literals and untyped parameters to the type of their context.
//!
//! PostgreSQL rejects `CASE WHEN … THEN id ELSE 'none' END`. Released queries rely on it being text, so a literal that does not even look
//! like a value of the type stays text here.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{expand, literal, name_of, unnested};
use crate::resolve::value_type::{BIGINT, Type, check_row_types};
use common::Result;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Value};
use datafusion::sql::sqlparser::tokenizer::Span;

/// The kind of place in which a value is converted.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::resolve) enum Context {
    /// A place that takes only this type, such as `WHERE`.
    Cast,
    /// An operand of a comparison.
    Comparison,
    /// An argument of a function or an operator, or an element of a list or of `VALUES`.
    Argument,
    /// An argument of `coalesce` and its relatives.
    Alternative,
    /// A result of `CASE`.
    Branch,
    SetOperation,
}

impl Binder<'_> {
    /// The value of `$n`, if that is known. `None` for any other placeholder.
    pub(super) fn parameter(&self, name: &str) -> Option<Option<&ScalarValue>> {
        Some(self.parameters.get(name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?))
    }

    /// For a value of unknown type, its text. A parameter without a value has none.
    pub(super) fn unknown<'e>(&'e self, expr: &'e Expr) -> Option<Option<&'e str>> {
        match literal(expr)? {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) | Value::UnicodeStringLiteral(text) => Some(Some(text)),
            Value::DollarQuotedString(quoted) => Some(Some(&quoted.value)),
            Value::Placeholder(name) => self.parameter(name)?.map_or(Some(None), ScalarValue::try_as_str),
            _ => None,
        }
    }

    pub(in crate::resolve) fn is_unknown(&self, expr: &Expr) -> bool {
        self.unknown(expr).is_some()
    }

    pub(super) fn check_rows(&self, values: &[&mut Expr]) -> Result<()> {
        check_row_types(values.iter().filter(|value| !self.records.is_empty() && self.is_record(value)).map(|row| self.type_of(row)))
    }

    /// Converts the values of unknown type to the common type of the others.
    pub(super) fn unify(&mut self, mut values: Vec<&mut Expr>, context: Context) -> Result<()> {
        self.check_rows(&values)?;
        if values.iter().any(|value| self.is_unknown(value)) {
            let ty = Type::common(values.iter().map(|value| self.type_of(value)));
            self.convert(&mut values, &ty, context)?;
        }
        Ok(())
    }

    /// Converts the values of unknown type to `ty`. Returns false if they stay text.
    pub(in crate::resolve) fn convert(&mut self, values: &mut [&mut Expr], ty: &Type, context: Context) -> Result<bool> {
        let decides_result = matches!(context, Context::Branch | Context::SetOperation);
        let stays_text = |value: &Expr| match self.unknown(value) {
            Some(Some(text)) => !resembles(text, ty) || (decides_result && *ty != Type::Text && is_text_parameter(value)),
            _ => false,
        };
        if context != Context::Cast
            && !(context == Context::Comparison && *ty == Type::Bool)
            && values.iter().any(|value| stays_text(value))
        {
            return Ok(false);
        }
        let is_jsonb = *ty == Type::Json && values.iter().any(|value| is_written_as_jsonb(value));
        for value in values {
            let name = match self.unknown(value) {
                Some(text) if needs_cast(text, ty, context) => {
                    let is_integer = *ty == Type::IntegerSum && text.is_some_and(|text| text.trim().parse::<i64>().is_ok());
                    if is_jsonb { Some("jsonb".to_owned()) } else { if is_integer { &BIGINT } else { ty }.sql() }
                }
                // The planner takes the type of a union from its first operand, and the JSON and UUID marks from all.
                None if context == Context::SetOperation && literal(value) == Some(&Value::Null) => null_type(ty),
                _ => None,
            };
            if let Some(name) = name {
                **value = expand(&format!("cast($1 as {name})"), &[unnested(value)])?;
            }
        }
        Ok(true)
    }
}

/// `json` and `jsonb` are one type, but only a cast to `jsonb` normalises its text.
fn is_written_as_jsonb(value: &Expr) -> bool {
    match unnested(value) {
        Expr::Cast { data_type, .. } => *data_type == DataType::JSONB,
        Expr::Function(call) => name_of(&call.name).contains("jsonb"),
        _ => false,
    }
}

/// A client's argument of type `text` is bound as a literal without a place in the statement.
fn is_text_parameter(value: &Expr) -> bool {
    matches!(unnested(value), Expr::Value(value) if value.span == Span::empty())
}

/// The type for a null beside values of type `ty`. A decimal would impose its scale, and a timestamp its zone.
fn null_type(ty: &Type) -> Option<String> {
    match ty {
        Type::IntegerSum => BIGINT.sql(),
        Type::Decimal(..) | Type::Timestamp | Type::Integer(_) => None,
        Type::List(element) => null_type(element).map(|name| format!("{name}[]")),
        other => other.sql(),
    }
}

/// Whether the binder must write a cast. The analysis converts the other literals, because it knows their scale or their time zone.
fn needs_cast(text: Option<&str>, ty: &Type, context: Context) -> bool {
    match (ty, context, text) {
        (Type::Text, ..) => false,
        (Type::Timestamp, Context::Comparison | Context::Alternative | Context::Branch, _) => false,
        (Type::Timestamp, Context::SetOperation, Some(_)) => false,
        (Type::Decimal(precision, scale), Context::Alternative, Some(text)) => !fits(text, *precision, *scale),
        (Type::Decimal(..) | Type::Date | Type::Time | Type::Interval | Type::Json, Context::Comparison, _) => false,
        (Type::Bytes, Context::Comparison, Some(text)) => text.contains('\\'),
        (Type::Uuid, Context::Comparison, Some(text)) => text.len() != 36 || text.contains(|c: char| c.is_ascii_uppercase()),
        _ => true,
    }
}

/// Whether a decimal type holds a number in plain notation exactly.
pub(super) fn fits(number: &str, precision: u8, scale: i8) -> bool {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let has_at_most = |digits: &str, most: u8| digits.len() <= usize::from(most) && digits.bytes().all(|digit| digit.is_ascii_digit());
    has_at_most(whole.trim_start_matches(['-', '0']), precision.saturating_sub(scale.unsigned_abs()))
        && has_at_most(fraction, scale.unsigned_abs())
}

/// Whether a text is meant as a value of the type. The cast decides whether it is a valid one.
fn resembles(text: &str, ty: &Type) -> bool {
    let word = text.trim();
    match ty {
        _ if ty.numeric_rank().is_some() => word.parse::<f64>().is_ok(),
        Type::Bool => {
            let word = word.to_ascii_lowercase();
            ["on", "of", "off"].contains(&word.as_str())
                || (!word.is_empty() && ["true", "false", "yes", "no", "1", "0"].iter().any(|full| full.starts_with(&word)))
        }
        Type::Bytes => {
            text.starts_with("\\x") || text.replace("\\\\", "").split('\\').skip(1).all(|rest| rest.starts_with(['0', '1', '2', '3']))
        }
        Type::Uuid => word.bytes().filter(u8::is_ascii_hexdigit).count() == 32,
        Type::Json => serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok(),
        Type::Date | Type::Time | Type::Timestamp | Type::Interval => word.contains(|c: char| c.is_ascii_digit()),
        Type::List(_) => word.starts_with('{') && word.ends_with('}'),
        _ => true,
    }
}
