//! Expression analysis: recognizes casts, truncations and interval arithmetic that only round a time down or shift it.

use super::local;
use super::side::Side;
use super::time_map::{Step, TimeMap, Unit};
use common::time::{DAY_MICROS, Micros, TimeRange};
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, TimeUnit};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, Operator, TryCast};
use datafusion::scalar::ScalarValue;

/// Longer intervals are not analyzed, so that sums of intervals cannot overflow.
const MAX_INTERVAL_MICROS: i64 = i64::MAX / 64;

/// The operation that an expression applies to its time operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeTransform {
    /// It changes the type alone.
    Keep,
    /// It rounds down.
    Round(Step),
    /// It adds an interval.
    Shift(Interval),
    /// It adds what the clocks of a zone are ahead, and then rounds down.
    Local(Interval, Step),
}

/// µs of an interval, which with months has not one length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Interval {
    pub least: i64,
    pub most: i64,
}

impl TimeTransform {
    /// From a bound of the inner time to one of the outer.
    pub fn outward(self, side: Side) -> Vec<Step> {
        match (self, side) {
            (Self::Keep, _) => Vec::new(),
            (Self::Round(step), _) => vec![step],
            (Self::Shift(by), Side::Floor) => vec![Step::Shift(by.least)],
            (Self::Shift(by), Side::Ceiling) => vec![Step::Shift(by.most)],
            (Self::Local(by, step), _) => [Self::Shift(by).outward(side), vec![step]].concat(),
        }
    }

    /// From a bound of the outer time to one of the inner.
    pub fn inward(self, side: Side) -> Vec<Step> {
        match (self, side) {
            (Self::Keep, _) | (Self::Round(_), Side::Floor) => Vec::new(),
            (Self::Round(step), Side::Ceiling) => vec![Step::Shift(step.longest() - 1)],
            (Self::Shift(by), Side::Floor) => vec![Step::Shift(-by.most)],
            (Self::Shift(by), Side::Ceiling) => vec![Step::Shift(-by.least)],
            (Self::Local(by, step), _) => [Self::Round(step).inward(side), Self::Shift(by).inward(side)].concat(),
        }
    }
}

/// `expr` as a move of the time that another expression gives: `None` if it is anything else.
pub(super) fn moved<'a>(expr: &'a Expr, schema: &DFSchema) -> Option<(&'a Expr, TimeTransform)> {
    match expr {
        Expr::Alias(alias) => Some((&alias.expr, TimeTransform::Keep)),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            // What has a zone is a date by its clock, but a timestamp in UTC.
            match (expr.get_type(schema), field.data_type()) {
                (Ok(DataType::Timestamp(_, Some(_))), DataType::Date32) => local_date(expr, schema),
                (Ok(DataType::Timestamp(_, Some(_))), _) => None,
                (_, to) => Some((expr, cast(to)?)),
            }
        }
        Expr::ScalarFunction(f) => match (f.func.name(), f.args.as_slice()) {
            ("date_trunc", [unit, of]) => Some((of, TimeTransform::Round(Step::Trunc(Unit::parse(&text(unit)?)?)))),
            ("date_bin", [stride, of]) => Some((of, TimeTransform::Round(Step::Bin { stride: stride_of(stride)?, origin: 0 }))),
            ("date_bin", [stride, of, origin]) => {
                Some((of, TimeTransform::Round(Step::Bin { stride: stride_of(stride)?, origin: instant(origin)?.0 })))
            }
            ("add_days", [a, b]) => {
                let (of, count) = integer(b).map(|count| (a, count)).or_else(|| Some((b, integer(a)?)))?;
                Some((of, TimeTransform::Shift(Interval::exact(count.checked_mul(DAY_MICROS)?)?)))
            }
            ("subtract_days", [of, count]) => Some((of, TimeTransform::Shift(Interval::exact(integer(count)?.checked_mul(-DAY_MICROS)?)?))),
            // The local time of an instant. `times_of` has no types and so does not follow it: the offsets are those of two centuries.
            ("timezone", [zone, of]) if matches!(of.get_type(schema), Ok(DataType::Timestamp(_, None))) => {
                let (least, most) = local::ahead(&text(zone)?)?;
                Some((of, TimeTransform::Shift(Interval { least, most })))
            }
            _ => None,
        },
        Expr::BinaryExpr(b) => {
            let (of, by) = match b.op {
                Operator::Plus => interval(&b.right).map(|by| (&*b.left, by)).or_else(|| Some((&*b.right, interval(&b.left)?)))?,
                Operator::Minus => (&*b.left, interval(&b.right)?.negated()),
                _ => return None,
            };
            // A part of a day cannot be added to a date.
            let fits = by.is_of_days() || matches!(of.get_type(schema), Ok(DataType::Timestamp(_, None)));
            fits.then_some((of, TimeTransform::Shift(by)))
        }
        _ => None,
    }
}

/// The date of a time with a zone, which may be rounded down to weeks or months there, as a move of the instant that was given the zone.
fn local_date<'a>(zoned: &'a Expr, schema: &DFSchema) -> Option<(&'a Expr, TimeTransform)> {
    let (zoned, unit) = match moved(zoned, schema) {
        Some((of, TimeTransform::Round(Step::Trunc(unit)))) if unit.is_of_days() => (of, unit),
        _ => (zoned, Unit::Day),
    };
    let (instant, (least, most)) = local::in_zone(zoned, schema)?;
    Some((instant, TimeTransform::Local(Interval { least, most }, Step::Trunc(unit))))
}

/// The column of times that an expression only casts, rounds down or moves, with the times in it for which the expression
/// gives one of `given`; `None` if it does anything else. A date counts as its midnight.
#[must_use]
pub fn times_of(mut expr: &Expr, mut given: TimeRange) -> Option<(&Column, TimeRange)> {
    // What adds a part of a day needs to know the types of columns: it is not followed.
    let no_columns = DFSchema::empty();
    loop {
        if let Expr::Column(column) = expr {
            return Some((column, given));
        }
        let (of, by) = moved(expr, &no_columns)?;
        let step = match by {
            TimeTransform::Keep => None,
            TimeTransform::Round(step) => Some(step),
            TimeTransform::Shift(by) if by.least == by.most => Some(Step::Shift(by.least)),
            TimeTransform::Shift(_) | TimeTransform::Local(..) => return None,
        };
        let map = TimeMap(step.into_iter().collect());
        given = TimeRange { start: map.first_at_or_after(given.start), end: map.first_at_or_after(given.end) };
        expr = of;
    }
}

/// The first and the last time of a list that a series of times makes.
pub(super) fn series(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::ScalarFunction(f) = expr else { return None };
    match (f.func.name(), f.args.as_slice()) {
        ("generate_series" | "range" | "timestamp_series" | "timestamp_range", [from, until, step]) => {
            interval(step).filter(|by| by.least > 0).map(|_| (from, until))
        }
        _ => None,
    }
}

/// The µs of which all values of an expression of time are multiples, if they are known to be.
pub(super) fn grain(expr: &Expr, schema: &DFSchema) -> Option<i64> {
    let finer = |of: &Expr, by: i64| grain(of, schema).map(|g| if by % g == 0 { g } else { 1 });
    match moved(expr, schema) {
        Some((of, TimeTransform::Keep)) => grain(of, schema),
        Some((_, TimeTransform::Round(Step::Trunc(unit)))) if unit.is_of_days() => Some(DAY_MICROS),
        Some((of, TimeTransform::Shift(by))) if by.least == by.most => finer(of, by.least),
        // A date that was cast to a timestamp and moved by months is still a midnight.
        Some((of @ Expr::Cast(_), TimeTransform::Shift(by))) if by.is_of_days() && grain(of, schema) == Some(DAY_MICROS) => {
            Some(DAY_MICROS)
        }
        _ => match expr.get_type(schema) {
            Ok(DataType::Date32) => Some(DAY_MICROS),
            Ok(DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond | TimeUnit::Microsecond, None)) => Some(1),
            _ => None,
        },
    }
}

/// A cast that keeps µs, or rounds down to a date.
fn cast(to: &DataType) -> Option<TimeTransform> {
    match to {
        DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, None) => Some(TimeTransform::Keep),
        DataType::Date32 => Some(TimeTransform::Round(Step::Trunc(Unit::Day))),
        _ => None,
    }
}

fn literal(expr: &Expr) -> Option<&ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value),
        Expr::Alias(alias) => literal(&alias.expr),
        _ => None,
    }
}

fn text(expr: &Expr) -> Option<String> {
    match literal(expr)? {
        ScalarValue::Utf8(Some(text)) | ScalarValue::Utf8View(Some(text)) | ScalarValue::LargeUtf8(Some(text)) => Some(text.clone()),
        _ => match expr {
            Expr::Cast(Cast { expr, .. }) => text(expr),
            _ => None,
        },
    }
}

/// A literal integer, which may be cast to another integer type.
fn integer(expr: &Expr) -> Option<i64> {
    if let Expr::Cast(Cast { expr, field }) = expr {
        return integer(expr).filter(|_| field.data_type().is_integer());
    }
    match literal(expr)? {
        ScalarValue::Int64(value) => *value,
        ScalarValue::Int32(value) => value.map(i64::from),
        _ => None,
    }
}

fn stride_of(expr: &Expr) -> Option<i64> {
    interval(expr).filter(|i| i.least == i.most && i.least > 0).map(|i| i.least)
}

/// A literal interval.
fn interval(expr: &Expr) -> Option<Interval> {
    literal(expr).map_or_else(|| days(expr), Interval::of)
}

/// What the planner makes of a number that is added to a date: `cast(cast(n * 86400 as duration) as interval)`.
fn days(expr: &Expr) -> Option<Interval> {
    let Expr::Cast(Cast { expr, field }) = expr else { return None };
    let (DataType::Interval(_), Expr::Cast(Cast { expr, field })) = (field.data_type(), &**expr) else { return None };
    let (DataType::Duration(TimeUnit::Second), Expr::BinaryExpr(product)) = (field.data_type(), &**expr) else { return None };
    match (literal(&product.left)?, product.op, literal(&product.right)?) {
        (ScalarValue::Int64(Some(n)), Operator::Multiply, ScalarValue::Int64(Some(86_400))) => Interval::exact(n.checked_mul(DAY_MICROS)?),
        _ => None,
    }
}

/// µs of a literal that differences of times compare with by their length: an interval of days is greater than any of
/// hours, however many.
pub(super) fn duration(expr: &Expr) -> Option<i64> {
    match literal(expr)? {
        ScalarValue::IntervalMonthDayNano(Some(i)) if i.months != 0 || i.days != 0 => None,
        ScalarValue::IntervalYearMonth(_) | ScalarValue::IntervalDayTime(_) => None,
        value => Interval::of(value).filter(|i| i.least == i.most).map(|i| i.least),
    }
}

/// The length in µs by which SQL compares a literal interval. A month counts as 30 days.
pub(super) fn length(expr: &Expr) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(value)) = literal(expr)? else { return None };
    let days = value.months.checked_mul(30)?.checked_add(value.days)?;
    Interval::of(&ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(0, days, value.nanoseconds)))).map(|by| by.least)
}

impl Interval {
    /// A constant one, whole µs long.
    pub fn of(value: &ScalarValue) -> Option<Self> {
        match value {
            ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano { months, days, nanoseconds })) if nanoseconds % 1000 == 0 => {
                Self::exact(i64::from(*days).checked_mul(DAY_MICROS)?.checked_add(nanoseconds / 1000)?)?.and_months(i64::from(*months))
            }
            ScalarValue::IntervalYearMonth(Some(months)) => Self::exact(0)?.and_months(i64::from(*months)),
            ScalarValue::IntervalDayTime(Some(i)) => {
                Self::exact(i64::from(i.days).checked_mul(DAY_MICROS)?.checked_add(i64::from(i.milliseconds) * 1000)?)
            }
            ScalarValue::DurationSecond(Some(s)) => Self::exact(s.checked_mul(1_000_000)?),
            ScalarValue::DurationMillisecond(Some(ms)) => Self::exact(ms.checked_mul(1_000)?),
            ScalarValue::DurationMicrosecond(Some(us)) => Self::exact(*us),
            ScalarValue::DurationNanosecond(Some(ns)) if ns % 1000 == 0 => Self::exact(ns / 1000),
            _ => None,
        }
    }

    fn exact(by: i64) -> Option<Self> {
        (by.abs() <= MAX_INTERVAL_MICROS).then_some(Self { least: by, most: by })
    }

    /// `n` months are at most `31 n` days. They are at least `30 n` but for a February, and less what the last day of a
    /// long month loses in a short one: five days for each year begun.
    fn and_months(self, months: i64) -> Option<Self> {
        let n = months.abs();
        let (short, long) = ((30 * n - 5 * ((n + 11) / 12)).max(0) * DAY_MICROS, 31 * n * DAY_MICROS);
        let (least, most) = if months < 0 { (-long, -short) } else { (short, long) };
        let sum = Self { least: self.least.checked_add(least)?, most: self.most.checked_add(most)? };
        (sum.least.abs() <= MAX_INTERVAL_MICROS && sum.most.abs() <= MAX_INTERVAL_MICROS).then_some(sum)
    }

    fn is_of_days(self) -> bool {
        self.least % DAY_MICROS == 0 && self.most % DAY_MICROS == 0
    }

    pub fn negated(self) -> Self {
        Self { least: -self.most, most: -self.least }
    }
}

/// A literal instant.
fn instant(expr: &Expr) -> Option<Micros> {
    if let Expr::Cast(Cast { expr, field }) = expr {
        cast(field.data_type()).filter(|m| *m == TimeTransform::Keep)?;
        return instant(expr);
    }
    match literal(expr)? {
        ScalarValue::TimestampMicrosecond(Some(us), None) => Some(Micros(*us)),
        ScalarValue::TimestampNanosecond(Some(ns), None) if ns % 1000 == 0 => Some(Micros(ns / 1000)),
        ScalarValue::TimestampMillisecond(Some(ms), None) => Some(Micros(ms * 1000)),
        ScalarValue::TimestampSecond(Some(s), None) => Some(Micros(s * 1_000_000)),
        ScalarValue::Utf8(Some(text)) | ScalarValue::Utf8View(Some(text)) => Micros::parse(text).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chrono::{Days, Months, NaiveDate};
    use datafusion::logical_expr::{cast, col};

    #[test]
    fn what_is_said_of_a_day_is_said_of_its_times() {
        let (day, at) = (cast(col("at"), DataType::Date32), |days: i64| Micros(days * DAY_MICROS));
        let times = |start, end| times_of(&day, TimeRange { start, end }).map(|(column, t)| (column.name.clone(), t.start, t.end));
        assert_eq!(times(at(3), Micros(at(3).0 + 1)), Some(("at".into(), at(3), at(4))));
        assert_eq!(times(Micros::MIN, at(3)), Some(("at".into(), Micros::MIN, at(3))));
        assert_eq!(times(Micros(at(3).0 + 1), Micros::MAX), Some(("at".into(), at(4), Micros::MAX)));
        assert_eq!(times_of(&(col("a") + col("b")), TimeRange::ALL), None);
    }

    #[test]
    fn months_are_as_long_as_some_months_may_be() {
        let first = NaiveDate::from_ymd_opt(2023, 1, 1).unwrap();
        for day in (0..4 * 366).map(|d| first + Days::new(d)) {
            for n in 0..40 {
                let interval = Interval::exact(0).unwrap().and_months(n).unwrap();
                let added = (day + Months::new(n as u32) - day).num_days() * DAY_MICROS;
                assert!(interval.least <= added && added <= interval.most, "{day} + {n} months");
                let taken = (day - Months::new(n as u32) - day).num_days() * DAY_MICROS;
                let back = Interval::exact(0).unwrap().and_months(-n).unwrap();
                assert!(back.least <= taken && taken <= back.most, "{day} - {n} months");
            }
        }
    }
}
