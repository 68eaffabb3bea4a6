//! Key values from literals and parameters. Only plain forms are converted, and the planner takes the others.

use super::lexer::Literal;
use super::syntax::Operand;
use common::time::Micros;
use common::value::{Value, ValueType};
use datafusion::common::ScalarValue;

/// The accepted form of a time, with `0` for each digit. It may end after the date, after the seconds, or within the fraction.
const TIME_PATTERN: &[u8] = b"0000-00-00T00:00:00.000000";
const DATE_LENGTH: usize = 10;
const SECONDS_LENGTH: usize = 19;
/// The planner reads the times of other years.
const YEARS: std::ops::RangeInclusive<&str> = "1700"..="2200";

/// The values of one execution.
#[derive(Clone, Copy)]
pub(super) struct Values<'a> {
    pub(super) literals: &'a [Literal<'a>],
    pub(super) params: &'a [ScalarValue],
}

impl Values<'_> {
    /// `operand` as a value of type `ty`, or `None` if the planner must convert it.
    pub(super) fn of(self, operand: Operand, ty: ValueType) -> Option<Value> {
        match (self.literals.get(operand.literal)?, operand.declared) {
            (Literal::Text(text), declared) if declared.is_none_or(|declared| declared == ty) => of_text(text, ty),
            (Literal::Integer(number), None) => Some(Value::Int64(*number)),
            (Literal::Bool(flag), None) => Some(Value::Bool(*flag)),
            (Literal::Parameter(index), None) => match self.params.get(*index)? {
                ScalarValue::Int64(Some(number)) => Some(Value::Int64(*number)),
                ScalarValue::Boolean(Some(flag)) => Some(Value::Bool(*flag)),
                ScalarValue::Date32(Some(days)) => Some(Value::Date(*days)),
                ScalarValue::TimestampMicrosecond(Some(micros), _) => Some(Value::Timestamp(Micros(*micros))),
                ScalarValue::Utf8(Some(text)) => of_text(text, ty),
                _ => None,
            },
            _ => None,
        }
        .filter(|value| value.ty() == ty)
    }
}

fn of_text(text: &str, ty: ValueType) -> Option<Value> {
    match ty {
        ValueType::String if !text.contains('\0') => Some(Value::String(text.to_owned())),
        // SQL compares UUIDs as their canonical text.
        ValueType::Uuid => Value::parse(ty, text).ok().filter(|value| value.to_text() == text),
        ValueType::Date if text.len() == DATE_LENGTH && is_plain_time(text) => Value::parse(ty, text).ok(),
        ValueType::Timestamp if is_plain_time(text) => Micros::parse(text).ok().map(Value::Timestamp),
        _ => None,
    }
}

/// Whether `text` has the form of [`TIME_PATTERN`]. A space may replace the `T`, and a `Z` may follow a time of day.
fn is_plain_time(text: &str) -> bool {
    let local = text.strip_suffix('Z').filter(|local| local.len() >= SECONDS_LENGTH).unwrap_or(text);
    let is_complete =
        matches!(local.len(), DATE_LENGTH | SECONDS_LENGTH) || (SECONDS_LENGTH + 2..=TIME_PATTERN.len()).contains(&local.len());
    let fits = |(byte, pattern): (u8, &u8)| match *pattern {
        b'0' => byte.is_ascii_digit(),
        b'T' => byte == b'T' || byte == b' ',
        mark => byte == mark,
    };
    is_complete && local.bytes().zip(TIME_PATTERN).all(fits) && YEARS.contains(&&local[..4])
}
