//! The text forms of intervals: ISO 8601 durations in and out, and PostgreSQL's output styles in.

use super::decimal;
use crate::time::{DAY_MICROS, MINUTE_MICROS};
use std::fmt::Write;

/// The largest time part. Arrow counts it in nanoseconds of 64 bits.
pub(super) const MAX_MICROS: u64 = i64::MAX as u64 / 1_000;

const SECOND_MICROS: i64 = 1_000_000;
const HOUR_MICROS: i64 = 60 * MINUTE_MICROS;
/// Quantities are parsed with so many digits after the point. With [`QUANTITY_DIGITS`], no product overflows.
const QUANTITY_SCALE: u8 = 9;
const QUANTITY_DIGITS: u8 = 26;
const ONE: i128 = 10_i128.pow(QUANTITY_SCALE as u32);

#[derive(Clone, Copy)]
enum Unit {
    Year,
    Month,
    Days(i64),
    Micros(i64),
}

/// The sum of the quantities that were read.
#[derive(Default)]
struct Sum {
    months: i128,
    days: i128,
    micros: i128,
}

impl Sum {
    fn add(&mut self, number: &str, unit: Unit) -> Option<()> {
        self.add_scaled(decimal::parse(number, QUANTITY_DIGITS, QUANTITY_SCALE).ok()?, unit)
    }

    /// A fraction of a month or a day goes to the next smaller part, as in PostgreSQL. What would need rounding is rejected.
    fn add_scaled(&mut self, quantity: i128, unit: Unit) -> Option<()> {
        match unit {
            Unit::Year if quantity * 12 % ONE != 0 => None,
            Unit::Year => self.add_scaled(quantity * 12, Unit::Month),
            Unit::Month => {
                self.months += quantity / ONE;
                self.add_scaled(quantity % ONE, Unit::Days(30))
            }
            Unit::Days(days) => {
                let quantity = quantity * i128::from(days);
                self.days += quantity / ONE;
                self.add_scaled(quantity % ONE, Unit::Micros(DAY_MICROS))
            }
            Unit::Micros(micros) => {
                let quantity = quantity * i128::from(micros);
                self.micros = self.micros.checked_add(quantity / ONE)?;
                (quantity % ONE == 0).then_some(())
            }
        }
    }

    fn finish(self, negated: bool) -> Option<(i32, i32, i64)> {
        let sign = if negated { -1 } else { 1 };
        let micros = i64::try_from(self.micros.checked_mul(sign)?).ok().filter(|micros| micros.unsigned_abs() <= MAX_MICROS)?;
        Some((i32::try_from(self.months * sign).ok()?, i32::try_from(self.days * sign).ok()?, micros))
    }
}

/// Months, days and microseconds of `P1DT2H`, `1 day 02:00:00` or `@ 1 day 2 hours ago`.
pub(super) fn parse(text: &str) -> Option<(i32, i32, i64)> {
    let text = text.trim().to_ascii_lowercase();
    if let Some(designators) = text.strip_prefix('p').or_else(|| text.strip_prefix("-p")) {
        return iso(designators)?.finish(text.starts_with('-'));
    }
    let text = text.strip_prefix('@').unwrap_or(&text);
    let before_ago = text.strip_suffix(" ago");
    words(before_ago.unwrap_or(text).trim())?.finish(before_ago.is_some())
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && !matches!(c, '+' | '-' | '.' | ':')).unwrap_or(text.len()))
}

fn iso(text: &str) -> Option<Sum> {
    if text.is_empty() || text.ends_with('t') {
        return None;
    }
    let (date, time) = text.split_once('t').unwrap_or((text, ""));
    let date_units = [('y', Unit::Year), ('m', Unit::Month), ('w', Unit::Days(7)), ('d', Unit::Days(1))];
    let time_units = [('h', Unit::Micros(HOUR_MICROS)), ('m', Unit::Micros(MINUTE_MICROS)), ('s', Unit::Micros(SECOND_MICROS))];
    let mut sum = Sum::default();
    for (mut rest, units) in [(date, date_units.as_slice()), (time, time_units.as_slice())] {
        for (letter, unit) in units {
            let (number, after) = split_number(rest);
            if let Some(after) = after.strip_prefix(*letter) {
                sum.add(number, *unit)?;
                rest = after;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(sum)
}

fn words(mut rest: &str) -> Option<Sum> {
    let mut sum = Sum::default();
    // PostgreSQL's verbose style writes the empty interval without a unit.
    if rest == "0" {
        return Some(sum);
    }
    loop {
        let (number, after) = split_number(rest);
        rest = after.trim_start();
        if number.contains(':') {
            clock(number, &mut sum)?;
        } else {
            let (word, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len()));
            sum.add(number, unit(word)?)?;
            rest = after.trim_start_matches([' ', ',']);
        }
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// Adds `[-]H:MM[:SS[.fraction]]`.
fn clock(text: &str, sum: &mut Sum) -> Option<()> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let mut parts = text.strip_prefix(['-', '+']).unwrap_or(text).split(':');
    for (micros, part) in [HOUR_MICROS, MINUTE_MICROS, SECOND_MICROS].into_iter().zip(parts.by_ref()) {
        let quantity = decimal::parse(part, QUANTITY_DIGITS, QUANTITY_SCALE).ok()?;
        let is_plain = part.bytes().all(|b| b.is_ascii_digit() || (b == b'.' && micros == SECOND_MICROS));
        if !is_plain || (micros != HOUR_MICROS && quantity >= 60 * ONE) {
            return None;
        }
        sum.add_scaled(sign * quantity, Unit::Micros(micros))?;
    }
    parts.next().is_none().then_some(())
}

fn unit(word: &str) -> Option<Unit> {
    Some(match word {
        "y" | "yr" | "yrs" | "year" | "years" => Unit::Year,
        "mon" | "mons" | "month" | "months" => Unit::Month,
        "w" | "week" | "weeks" => Unit::Days(7),
        "d" | "day" | "days" => Unit::Days(1),
        "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Micros(HOUR_MICROS),
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Micros(MINUTE_MICROS),
        "s" | "sec" | "secs" | "second" | "seconds" => Unit::Micros(SECOND_MICROS),
        "ms" | "millisecond" | "milliseconds" => Unit::Micros(1_000),
        "us" | "microsecond" | "microseconds" => Unit::Micros(1),
        _ => return None,
    })
}

/// Appends the ISO 8601 form that PostgreSQL writes with `intervalstyle = iso_8601`. Each quantity has its own sign.
pub(super) fn write(months: i32, days: i32, micros: i64, out: &mut String) {
    fn quantity(n: i64, letter: char, out: &mut String) {
        if n != 0 {
            _ = write!(out, "{n}{letter}");
        }
    }
    if (months, days, micros) == (0, 0, 0) {
        out.push_str("PT0S");
        return;
    }
    out.push('P');
    quantity(i64::from(months / 12), 'Y', out);
    quantity(i64::from(months % 12), 'M', out);
    quantity(i64::from(days), 'D', out);
    if micros != 0 {
        out.push('T');
    }
    quantity(micros / HOUR_MICROS, 'H', out);
    quantity(micros % HOUR_MICROS / MINUTE_MICROS, 'M', out);
    if micros % MINUTE_MICROS != 0 {
        let mut seconds = String::new();
        decimal::write(i128::from(micros % MINUTE_MICROS), 6, &mut seconds);
        out.push_str(seconds.trim_end_matches('0').trim_end_matches('.'));
        out.push('S');
    }
}
