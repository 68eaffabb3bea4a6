//! Inexact conversions of numbers: rounding to a column's scale, and times that count from 1970. They use decimal digits, never floats.

use common::time::{DAY_MICROS, Micros};
use common::value::{Value, ValueType};
use protocol::connectors::source::EpochUnit;

/// The years 1 to 9999. A time outside them has most likely another unit.
const TIMES: std::ops::Range<i128> = -62_135_596_800_000_000..253_402_300_800_000_000;

/// A number times a power of ten, split at the point.
struct Scaled {
    is_negative: bool,
    whole: i128,
    /// The first digit after the point.
    tenths: u8,
    is_exact: bool,
}

impl Scaled {
    /// `None` if the text is no number, or if the result has more than 38 digits.
    fn parse(text: &str, shift: i32) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).map(|byte| byte.wrapping_sub(b'0')).collect();
        if digits.is_empty() || digits.iter().any(|digit| *digit > 9) {
            return None;
        }
        let point = whole.len() as i64 + i64::from(exponent.parse::<i32>().ok()?) + i64::from(shift);
        let (kept, cut) = digits.split_at(point.clamp(0, digits.len() as i64) as usize);
        let mut whole = kept.iter().try_fold(0_i128, |number, digit| number.checked_mul(10)?.checked_add(i128::from(*digit)))?;
        if whole != 0 {
            whole = whole.checked_mul(10_i128.checked_pow(u32::try_from(point - kept.len() as i64).ok()?)?)?;
        }
        let tenths = cut.first().copied().filter(|_| point >= 0).unwrap_or(0);
        Some(Self { is_negative: mantissa.starts_with('-'), whole, tenths, is_exact: cut.iter().all(|digit| *digit == 0) })
    }

    /// The integer, one further from zero if `goes_away`.
    fn integer(&self, goes_away: bool) -> Option<i128> {
        let magnitude = self.whole.checked_add(i128::from(goes_away))?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }
}

/// The nearest `decimal` or `int64`, with halves away from zero.
pub(super) fn rounded(text: &str, ty: ValueType) -> Option<Value> {
    let scale = if let ValueType::Decimal { scale, .. } = ty { scale } else { 0 };
    let scaled = Scaled::parse(text, scale.into())?;
    Value::parse(ty, &common::value::decimal::to_text(scaled.integer(scaled.tenths >= 5)?, scale)).ok()
}

/// The `timestamp` or `date` in which an epoch time lies. With `is_exact`, it must be its very start.
pub(super) fn epoch_time(text: &str, unit: EpochUnit, ty: ValueType, is_exact: bool) -> Option<Value> {
    let (shift, factor) = match unit {
        EpochUnit::Days => (6, 86_400),
        EpochUnit::S => (6, 1),
        EpochUnit::Ms => (3, 1),
        EpochUnit::Us => (0, 1),
        EpochUnit::Ns => (-3, 1),
    };
    let scaled = Scaled::parse(text, shift).filter(|scaled| scaled.is_exact || !is_exact)?;
    let micros =
        scaled.integer(scaled.is_negative && !scaled.is_exact)?.checked_mul(factor).filter(|micros| TIMES.contains(micros))? as i64;
    match ty {
        ValueType::Date => (micros % DAY_MICROS == 0 || !is_exact).then_some(Value::Date(micros.div_euclid(DAY_MICROS) as i32)),
        _ => Some(Value::Timestamp(Micros(micros))),
    }
}

/// Whether a text is a number, of whatever size.
pub(super) fn is_number(text: &str) -> bool {
    Scaled::parse(text, i32::MIN).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_half_away_from_zero() {
        let ty = ValueType::Decimal { precision: 4, scale: 2 };
        for (text, expected) in [
            ("1.005", Some("1.01")),
            ("-1.005", Some("-1.01")),
            ("1.00499999999999999999999999999999999999999999", Some("1.00")),
            ("5e-3", Some("0.01")),
            ("5e-4", Some("0.00")),
            ("0e999", Some("0.00")),
            ("99.995", None),
            ("NaN", None),
            ("", None),
        ] {
            assert_eq!(rounded(text, ty).map(|value| value.to_text()).as_deref(), expected, "{text}");
        }
        assert_eq!(rounded("2.5", ValueType::Int64), Some(Value::Int64(3)));
    }

    #[test]
    fn epoch_times_are_floored_and_bounded() {
        let time = |text, unit, is_exact| epoch_time(text, unit, ValueType::Timestamp, is_exact);
        assert_eq!(time("1.7672256e9", EpochUnit::S, true), Some(Value::Timestamp(Micros(1_767_225_600_000_000))));
        assert_eq!(time("-1", EpochUnit::Ns, false), Some(Value::Timestamp(Micros(-1))));
        assert_eq!((time("1", EpochUnit::Ns, true), time("1767225600000", EpochUnit::S, false)), (None, None));
        assert_eq!(epoch_time("-1", EpochUnit::Ms, ValueType::Date, false), Some(Value::Date(-1)));
        assert_eq!(epoch_time("20454", EpochUnit::Days, ValueType::Date, true), Some(Value::Date(20_454)));
    }
}
