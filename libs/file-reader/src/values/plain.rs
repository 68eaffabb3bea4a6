//! Plain values: a field in the most common form of its type goes in, and its cell comes out.
//!
//! A form is plain if `typed` converts it without a warning and without settling a convention. This module must agree with `typed` on
//! each such form, and leaves all others to it.

use super::conventions::Conventions;
use super::syntax::{is_digits, is_json_number};
use crate::formats::Kind;
use crate::options::DecimalMark;
use chrono::{Datelike, NaiveDate};
use common::value::{Value, ValueType};

/// The digits of a plain number, which always fit 64 bits.
const MAX_DIGITS: usize = 18;
/// A float holds every integer of this many digits.
const MAX_EXACT_FLOAT_DIGITS: usize = 15;
/// The day number of 1970-01-01, where 0001-01-01 is day 1.
const EPOCH_DAY: i64 = 719_163;

/// Whether a type has a plain form.
pub(crate) fn has_form(ty: ValueType) -> bool {
    use ValueType::{Bool, Date, Decimal, Float64, Int64, String, Timestamp};
    matches!(ty, String | Int64 | Float64 | Decimal { .. } | Bool | Date | Timestamp)
}

/// The cell of a field that is not null, or `None` if its form is not plain. The cell lies in `text` or in `buffer`.
#[inline(always)]
pub(crate) fn cell<'a>(ty: ValueType, kind: Kind, text: &'a str, conventions: &Conventions, buffer: &'a mut [u8; 16]) -> Option<&'a [u8]> {
    let is_text = matches!(kind, Kind::Bare | Kind::Quoted | Kind::Text);
    if ty == ValueType::String {
        let may_mean_null = kind == Kind::Bare && is_null_text(text);
        return (is_text && !may_mean_null).then(|| conventions.trimmed(kind, text).as_bytes());
    }
    if kind != Kind::Json && (!is_text || conventions.is_marker(text)) {
        return None;
    }
    let has_point = kind == Kind::Json || conventions.decimal.value == Some(DecimalMark::Point);
    let number = || Number::parse(text.as_bytes()).filter(|number| number.scale == 0 || has_point);
    let word = match ty {
        ValueType::Int64 => number().filter(|number| number.scale == 0)?.units.to_be_bytes(),
        // Most floats that are printed in full are longer than a `Number`.
        ValueType::Float64 if text.len() > MAX_DIGITS => long_float(text).filter(|_| has_point)?.to_be_bytes(),
        ValueType::Float64 => {
            let number = number().filter(|number| number.scale > 0 || text.len() <= MAX_EXACT_FLOAT_DIGITS)?;
            number.exact_float().or_else(|| text.parse().ok())?.to_be_bytes()
        }
        ValueType::Decimal { precision, scale } => {
            *buffer = Value::decimal_cell(number()?.scaled(precision, scale)?);
            return Some(&buffer[..]);
        }
        ValueType::Bool => {
            buffer[0] = u8::from(text.parse::<bool>().ok()?);
            return Some(&buffer[..1]);
        }
        ValueType::Date if is_text => days(text.as_bytes())?.to_be_bytes(),
        ValueType::Timestamp if is_text && conventions.zone.is_none() => micros(text.as_bytes())?.to_be_bytes(),
        _ => return None,
    };
    buffer[..8].copy_from_slice(&word);
    Some(&buffer[..8])
}

/// Whether unquoted text is a common spelling of null. A text column keeps it, with a warning.
#[inline]
pub(super) fn is_null_text(text: &str) -> bool {
    matches!(text, "NA" | "N/A" | "NULL" | "null" | "\\N")
}

/// A JSON number without an exponent: `units` × 10^−`scale`.
#[derive(Clone, Copy)]
struct Number {
    units: i64,
    scale: u32,
}

impl Number {
    #[inline]
    fn parse(text: &[u8]) -> Option<Self> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        if unsigned.len() > MAX_DIGITS || matches!(unsigned, [] | [b'.', ..] | [.., b'.'] | [b'0', b'0'..=b'9', ..]) {
            return None;
        }
        let (mut units, mut scale) = (0_i64, 0);
        for (at, byte) in unsigned.iter().copied().enumerate() {
            match byte {
                b'0'..=b'9' => units = units * 10 + i64::from(byte - b'0'),
                b'.' if scale == 0 => scale = (unsigned.len() - at - 1) as u32,
                _ => return None,
            }
        }
        Some(Self { units: if unsigned.len() < text.len() { -units } else { units }, scale })
    }

    /// The nearest float, if one division of exact floats gives it. Zero is left out, because it has a sign.
    #[inline]
    fn exact_float(self) -> Option<f64> {
        (1..1_u64 << f64::MANTISSA_DIGITS).contains(&self.units.unsigned_abs()).then(|| self.units as f64 / 10_u64.pow(self.scale) as f64)
    }

    /// The units of a decimal type, if the number fits it without rounding.
    #[inline]
    fn scaled(self, precision: u8, scale: u8) -> Option<i128> {
        let shift = u32::from(scale).checked_sub(self.scale)?;
        let digits = self.units.unsigned_abs().checked_ilog10().map_or(0, |log| log + 1);
        (digits + shift <= u32::from(precision)).then(|| i128::from(self.units) * 10_i128.pow(shift))
    }
}

/// A JSON number with a fraction, no exponent, and a length at which it can neither overflow nor become zero.
fn long_float(text: &str) -> Option<f64> {
    let is_fraction = text.split_once('.').is_some_and(|(_, fraction)| is_digits(fraction));
    (text.len() <= 2 * MAX_DIGITS && is_fraction && is_json_number(text)).then(|| text.parse().ok())?
}

/// The value of at most 6 digits.
#[inline]
fn digits(text: &[u8]) -> Option<u32> {
    text.iter().try_fold(0, |sum, byte| byte.is_ascii_digit().then(|| sum * 10 + u32::from(byte - b'0')))
}

/// The days since 1970 of `YYYY-MM-DD`.
fn days(text: &[u8]) -> Option<i64> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let date = NaiveDate::from_ymd_opt(digits(&text[..4])?.cast_signed(), digits(&text[5..7])?, digits(&text[8..])?)?;
    Some(i64::from(date.num_days_from_ce()) - EPOCH_DAY)
}

/// The microseconds since 1970 of `YYYY-MM-DD[T ]HH:MM:SS[.ffffff][Z|+00|+00:00]`.
fn micros(text: &[u8]) -> Option<i64> {
    let (date, time) = text
        .strip_suffix(b"Z")
        .or_else(|| text.strip_suffix(b"+00"))
        .or_else(|| text.strip_suffix(b"+00:00"))
        .unwrap_or(text)
        .split_at_checked(10)?;
    let [b'T' | b' ', _, _, b':', _, _, b':', _, _, rest @ ..] = time else { return None };
    let fraction = match rest {
        [] => 0,
        [b'.', fraction @ ..] if (1..=6).contains(&fraction.len()) => digits(fraction)? * 10_u32.pow(6 - fraction.len() as u32),
        _ => return None,
    };
    let part = |at: usize, limit: u32| digits(&time[at..at + 2]).filter(|value| *value < limit).map(i64::from);
    let seconds = ((days(date)? * 24 + part(1, 24)?) * 60 + part(4, 60)?) * 60 + part(7, 60)?;
    Some(seconds * 1_000_000 + i64::from(fraction))
}
