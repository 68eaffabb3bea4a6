//! Constants of row policies: a SQL literal goes in, and its value and type come out, as a query would read them.

use access_policy::Literal;
use common::time::Micros;
use common::value::text::shown;
use common::value::{MAX_DECIMAL_PRECISION, Value, ValueType};
use common::{Error, Result};
use datafusion::sql::sqlparser::ast::{CastKind, DataType, ExactNumberInfo, Expr, TimezoneInfo, UnaryOperator, Value as Sql};
use sql_dialect::TimeType;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A quoted literal, which takes the type of its column.
    Untyped,
    Text,
    Number,
    Bool,
    Time,
    Uuid,
}

#[derive(Clone, Debug)]
pub(super) enum Constant {
    Null,
    CurrentUser,
    Value(TypedText),
}

/// A value as the text that a row filter parses with its column's type.
#[derive(Clone, Debug)]
pub(super) struct TypedText {
    kind: Kind,
    text: String,
}

impl Constant {
    pub(super) fn of_bool(value: bool) -> Self {
        Self::new(Kind::Bool, value.to_string())
    }

    fn new(kind: Kind, text: String) -> Self {
        Self::Value(TypedText { kind, text })
    }

    /// `None` if the expression is no supported constant.
    pub(super) fn parse(expr: &Expr) -> Result<Option<Self>> {
        Ok(match expr {
            Expr::Nested(inner) => Self::parse(inner)?,
            Expr::Value(value) => Self::of_value(&value.value),
            Expr::UnaryOp { op: op @ (UnaryOperator::Minus | UnaryOperator::Plus), expr } => match Self::parse(expr)? {
                Some(Self::Value(TypedText { kind: Kind::Number, text })) if *op == UnaryOperator::Minus => {
                    let negated = text.strip_prefix('-').map_or_else(|| format!("-{}", text.trim_start_matches('+')), str::to_owned);
                    Some(Self::new(Kind::Number, negated))
                }
                other => other.filter(|other| matches!(other, Self::Value(value) if value.kind == Kind::Number)),
            },
            Expr::TypedString(typed) => cast(Self::of_value(&typed.value.value), &typed.data_type)?,
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, array: false, format: None } => {
                cast(Self::parse(expr)?, data_type)?
            }
            Expr::Function(call) => call.to_string().eq_ignore_ascii_case("current_user").then_some(Self::CurrentUser),
            _ => None,
        })
    }

    fn of_value(value: &Sql) -> Option<Self> {
        Some(match value {
            Sql::Null => Self::Null,
            Sql::Boolean(value) => Self::of_bool(*value),
            Sql::Number(digits, false) => Self::new(Kind::Number, digits.replace('_', "")),
            Sql::SingleQuotedString(text) | Sql::EscapedStringLiteral(text) => Self::new(Kind::Untyped, text.clone()),
            _ => return None,
        })
    }

    /// The text of a string constant.
    pub(super) fn as_text(&self) -> Option<&str> {
        match self {
            Self::Value(TypedText { kind: Kind::Untyped | Kind::Text, text }) => Some(text),
            _ => None,
        }
    }

    /// `None` for null.
    pub(super) fn literal(&self) -> Option<Literal> {
        match self {
            Self::Null => None,
            Self::CurrentUser => Some(Literal::CurrentUser),
            Self::Value(value) => Some(Literal::Text(value.text.clone())),
        }
    }

    /// Refuses a constant that a query would not compare as a value of the type `ty`.
    pub(super) fn check(&self, ty: ValueType) -> Result<()> {
        let Self::Value(TypedText { kind, text }) = self else { return Ok(()) };
        let whole = ValueType::Decimal { precision: MAX_DECIMAL_PRECISION, scale: 0 };
        let (fits, example) = match ty {
            ValueType::String => (matches!(kind, Kind::Untyped | Kind::Text), "text in quotes"),
            ValueType::Int64 if *kind == Kind::Untyped => (text.parse::<i64>().is_ok(), "a whole number"),
            ValueType::Int64 => (*kind == Kind::Number && Value::parse(whole, text).is_ok(), "a whole number"),
            ValueType::Decimal { .. } => (matches!(kind, Kind::Untyped | Kind::Number), "a number"),
            ValueType::Bool => (matches!(kind, Kind::Untyped | Kind::Bool), "true or false"),
            ValueType::Timestamp => {
                let is_same = || TimeType::TimestampTz.instant(text).ok() == Micros::parse(text).ok();
                (*kind == Kind::Time || (*kind == Kind::Untyped && is_same()), "timestamptz '2026-01-31 12:00+01'")
            }
            ValueType::Date => (matches!(kind, Kind::Untyped | Kind::Time), "date '2026-01-31'"),
            ValueType::Uuid => (matches!(kind, Kind::Untyped | Kind::Uuid), "a UUID in quotes"),
            // The row filter names the supported types.
            _ => return Ok(()),
        };
        if fits { Ok(()) } else { Err(Error::invalid(format!("cannot compare {ty} with {}: write {example}", shown(text)))) }
    }
}

/// Only casts that neither round nor truncate, apart from those that read a time.
fn cast(value: Option<Constant>, to: &DataType) -> Result<Option<Constant>> {
    let Some(Constant::Value(TypedText { kind, text })) = value else { return Ok(None) };
    let (is_quoted, is_number) = (kind == Kind::Untyped, matches!(kind, Kind::Untyped | Kind::Number));
    let kind = match to {
        DataType::Date if is_quoted => return time(TimeType::Date, text).map(Some),
        DataType::Timestamp(None, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) if is_quoted => {
            return time(TimeType::Timestamp, text).map(Some);
        }
        DataType::Timestamp(None, _) if is_quoted => return time(TimeType::TimestampTz, text).map(Some),
        DataType::Text | DataType::Varchar(None) if is_quoted => Kind::Text,
        DataType::Uuid if is_quoted => Kind::Uuid,
        DataType::Bool | DataType::Boolean if is_quoted => Kind::Bool,
        DataType::BigInt(None) | DataType::Int8(None) if is_number && text.parse::<i64>().is_ok() => Kind::Number,
        DataType::Int(None) | DataType::Integer(None) if is_number && text.parse::<i32>().is_ok() => Kind::Number,
        DataType::Numeric(size) | DataType::Decimal(size) if is_number && is_exact(&text, size) => Kind::Number,
        _ => return Ok(None),
    };
    Ok(Some(Constant::new(kind, text)))
}

fn is_exact(text: &str, size: &ExactNumberInfo) -> bool {
    let (precision, scale) = match *size {
        ExactNumberInfo::None => (Some(26), Some(6)),
        ExactNumberInfo::Precision(precision) => (u8::try_from(precision).ok(), Some(0)),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (u8::try_from(precision).ok(), u8::try_from(scale).ok()),
    };
    let size = precision.zip(scale).filter(|(precision, scale)| (1..=MAX_DECIMAL_PRECISION).contains(precision) && scale <= precision);
    size.is_some_and(|(precision, scale)| Value::parse(ValueType::Decimal { precision, scale }, text).is_ok())
}

/// Keeps the text if a row filter reads it as the same instant, so that a stored condition stays as its author wrote it.
fn time(ty: TimeType, text: String) -> Result<Constant> {
    let instant = ty.instant(&text)?;
    let is_day = Value::parse(ValueType::Date, &text).is_ok();
    if Micros::parse(&text) == Ok(instant) && (is_day || ty != TimeType::Date) {
        return Ok(Constant::new(Kind::Time, text));
    }
    let text = instant.to_rfc3339();
    let day = text.split_once('T').filter(|_| ty == TimeType::Date).map(|(day, _)| day.to_owned());
    Ok(Constant::new(Kind::Time, day.unwrap_or(text)))
}
