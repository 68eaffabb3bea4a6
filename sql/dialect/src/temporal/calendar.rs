//! The proleptic Gregorian calendar. A date is days since 1970-01-01, and a timestamp is microseconds since its midnight.

use super::unit::{DAY, HOUR, MINUTE, Outcome, SECOND, Unit};
use chrono::{Datelike, NaiveDate};
use common::Reason;

/// The Julian day number of 1970-01-01.
pub(super) const JULIAN_EPOCH: i64 = 2_440_588;
/// The last year. Arrow's date kernels stop at 262,142.
const MAX_YEAR: i64 = 200_000;
const MAX_DAY: i64 = Civil { year: MAX_YEAR, month: 12, day: 31 }.days();
/// The calendar repeats after 400 years. That extends chrono, whose years end before those of a `Date32`.
const CYCLE_DAYS: i64 = 146_097;
/// The English names of the months.
pub(super) const MONTHS: [&str; 12] =
    ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"];
/// The English names of the weekdays, from Sunday.
pub(super) const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A calendar date. The year 0 is 1 BC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Civil {
    pub year: i64,
    pub month: i64,
    pub day: i64,
}

impl Civil {
    /// The date of a day number.
    pub fn of(days: i64) -> Self {
        let (date, years) = in_first_cycle(days);
        Self { year: years + i64::from(date.year()), month: date.month().into(), day: date.day().into() }
    }

    /// The day number. The month must be from 1 to 12.
    const fn days(self) -> i64 {
        let first = NaiveDate::from_ymd_opt(self.year.rem_euclid(400) as i32, self.month as u32, 1).expect("callers check the month");
        self.year.div_euclid(400) * CYCLE_DAYS + first.to_epoch_days() as i64 + self.day - 1
    }

    /// The number of months since January of the year 0.
    pub fn months(self) -> i64 {
        self.year * 12 + self.month - 1
    }

    /// The number of days in the month.
    pub fn month_length(self) -> i64 {
        month_start(self.months() + 1) - month_start(self.months())
    }
}

/// The same date in the 400 years from 1970, and the years that it has moved back.
fn in_first_cycle(days: i64) -> (NaiveDate, i64) {
    let date = NaiveDate::from_epoch_days(days.rem_euclid(CYCLE_DAYS) as i32).expect("chrono has these years");
    (date, days.div_euclid(CYCLE_DAYS) * 400)
}

/// The first day of a month, which counts as in [`Civil::months`].
fn month_start(months: i64) -> i64 {
    Civil { year: months.div_euclid(12), month: months.rem_euclid(12) + 1, day: 1 }.days()
}

/// January 1 of a year.
pub(super) fn year_start(year: i64) -> i64 {
    month_start(year * 12)
}

fn out_of_range() -> common::Error {
    Reason::DatetimeFieldOverflow.error(format!("date or timestamp out of range: the year must be between 4713 BC and {MAX_YEAR}"))
}

/// Checks the range of a date.
pub(super) fn checked_date(days: i64) -> Outcome<i64> {
    if (-JULIAN_EPOCH..=MAX_DAY).contains(&days) { Ok(days) } else { Err(out_of_range()) }
}

/// Checks that a date which a function returns is in the years 1 to 9999. Intermediate values have the range of [`checked_date`].
pub(super) fn result_date(days: i64) -> Outcome<i32> {
    const DAYS: std::ops::RangeInclusive<i64> =
        Civil { year: 1, month: 1, day: 1 }.days()..=Civil { year: 9999, month: 12, day: 31 }.days();
    if DAYS.contains(&days) {
        Ok(days as i32)
    } else {
        Err(Reason::DatetimeFieldOverflow.error("date out of range: the year must be between 1 and 9999"))
    }
}

/// Checks the range of a timestamp.
pub(super) fn checked_timestamp(at: i64) -> Outcome<i64> {
    checked_date(at.div_euclid(DAY)).map(|_| at)
}

/// The date with these fields, if it exists.
pub(super) fn date(year: i64, month: i64, day: i64) -> Outcome<i64> {
    if !(-MAX_YEAR..=MAX_YEAR).contains(&year) {
        return Err(out_of_range());
    }
    let civil = Civil { year, month, day };
    if !(1..=12).contains(&month) || !(1..=civil.month_length()).contains(&day) {
        return Err(Reason::DatetimeFieldOverflow.error(format!("date field value out of range: year {year}, month {month}, day {day}")));
    }
    checked_date(civil.days())
}

/// Microseconds since midnight. As in PostgreSQL, 24:00:00 and a leap second are accepted.
pub(super) fn time(hour: i64, minute: i64, micros: i64) -> Outcome<i64> {
    let valid = (0..=24).contains(&hour) && (0..60).contains(&minute) && (0..=MINUTE).contains(&micros);
    let total = valid.then(|| hour * HOUR + minute * MINUTE + micros).filter(|total| *total <= DAY);
    total.ok_or_else(|| {
        Reason::DatetimeFieldOverflow
            .error(format!("time field value out of range: hour {hour}, minute {minute}, second {}", micros / SECOND))
    })
}

/// The day of the week. Sunday is 0.
pub(super) fn weekday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// The ISO day of the week. Monday is 1 and Sunday is 7.
pub(super) fn iso_weekday(days: i64) -> i64 {
    (days + 3).rem_euclid(7) + 1
}

/// The ISO year and week.
pub(super) fn iso_week(days: i64) -> (i64, i64) {
    let (date, years) = in_first_cycle(days);
    (years + i64::from(date.iso_week().year()), date.iso_week().week().into())
}

/// The Monday of the first week of an ISO year.
pub(super) fn iso_year_start(year: i64) -> i64 {
    let january_4 = year_start(year) + 3;
    january_4 - iso_weekday(january_4) + 1
}

/// Adds months to a timestamp. A day that the target month lacks becomes its last day.
pub(super) fn add_months(at: i64, months: i64) -> Outcome<i64> {
    let civil = Civil::of(at.div_euclid(DAY));
    let target = civil.months() + months;
    let day = (month_start(target) + civil.day).min(month_start(target + 1)) - 1;
    Ok(checked_date(day)? * DAY + at.rem_euclid(DAY))
}

/// Rounds a timestamp down to the start of a unit.
pub(super) fn truncate(unit: Unit, at: i64) -> Outcome<i64> {
    let days = checked_date(at.div_euclid(DAY))?;
    Ok(match (unit, unit.micros(), unit.months()) {
        (Unit::Week, ..) => (days - iso_weekday(days) + 1) * DAY,
        (Unit::SundayWeek, ..) => (days - weekday(days)) * DAY,
        (Unit::IsoYear, ..) => iso_year_start(iso_week(days).0) * DAY,
        (_, Some(length), _) => at - at.rem_euclid(length),
        (_, _, Some(length)) => {
            // Centuries and millennia start with the year 1.
            let origin = if length > 120 { 12 } else { 0 };
            let months = Civil::of(days).months();
            month_start(months - (months - origin).rem_euclid(length)) * DAY
        }
        _ => return Err(unit.unsupported("truncation")),
    })
}

/// The number of starts of a unit after `from`, up to and including `to`. It is negative if `to` is earlier.
pub(super) fn boundaries(unit: Unit, from: i64, to: i64) -> Outcome<i64> {
    let (from, to) = (truncate(unit, from)?, truncate(unit, to)?);
    let months = |at: i64| Civil::of(at.div_euclid(DAY)).months();
    match (unit.micros(), unit.months()) {
        (Some(length), _) => Ok((to - from) / length),
        (_, Some(length)) => Ok((months(to) - months(from)) / length),
        _ => Err(unit.unsupported("a difference")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_exist_beyond_the_years_of_chrono() {
        assert_eq!(Civil::of(-JULIAN_EPOCH), Civil { year: -4713, month: 11, day: 24 });
        assert_eq!(Civil::of(i32::MAX.into()), Civil { year: 5_881_580, month: 7, day: 11 });
        assert_eq!((iso_week(0), iso_week(-4)), ((1970, 1), (1969, 52)));
        for days in (i32::MIN..i32::MAX).step_by(99_991).map(i64::from) {
            assert_eq!(Civil::of(days).days(), days);
        }
    }
}
