//! Temporal values: the text of a date, a time or an epoch number goes in, and ISO 8601 comes out.

use super::conventions::{Context, Epoch, Fault, Question};
use super::dates::{self, Day, Moment};
use super::syntax::{self, Exact};
use crate::formats::json::write_string;
use crate::messages::shown;
use crate::options::{DateOrder, EpochUnit};
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone};
use chrono_tz::Tz;
use common::time::Micros;
use common::value::ValueType;
use std::io::Write;

/// The spreadsheet serial number of 1970-01-01.
const EXCEL_EPOCH_DAYS: f64 = 25_569.0;
/// Spreadsheets count a 29 February 1900, so earlier serial numbers differ between programs.
const FIRST_EXCEL_DAY: f64 = 61.0;
const DAY_MILLIS: f64 = 86_400_000.0;

/// A wall-clock time and its offset in seconds, if the value has one.
type Local = (NaiveDateTime, Option<i32>);

/// Writes a value of a timestamp or date column.
pub(super) fn write(ty: ValueType, text: &str, context: &mut Context<'_>, out: &mut Vec<u8>) -> Result<(), Fault> {
    if syntax::is_json_number(text) {
        let local = from_number(text, context)?;
        return write_local(ty, text, local, context.conventions.zone, out);
    }
    let Some(moment) = Moment::parse(text) else {
        // Years outside 0 to 9999.
        Micros::parse_iso(text).filter(|_| context.conventions.zone.is_none()).ok_or(Fault::Mismatch)?;
        write_string(text, out);
        return Ok(());
    };
    let (date, time) = (resolve(moment.day, text, context)?, moment.time.unwrap_or_default());
    if time.is_truncated {
        warn_of_truncation(text, context);
    }
    let zone = moment.zone.or(context.conventions.zone);
    let is_standard = if ty == ValueType::Date { moment.time.is_none() } else { zone.is_none() };
    if is_standard && is_iso(text) {
        write_string(text, out);
        return Ok(());
    }
    write_local(ty, text, (date.and_time(NaiveTime::MIN) + TimeDelta::microseconds(time.micros), time.offset), zone, out)
}

/// Whether a valid time is in an ISO 8601 form, so that it can be sent as it is.
fn is_iso(text: &str) -> bool {
    let [_, _, _, _, b'-', _, _, b'-', _, b'0'..=b'9', time @ ..] = text.as_bytes() else { return false };
    let rest = match time {
        [] | [b'T' | b' ', b'0'..=b'9', b'0'..=b'9', b':', _, _] => return true,
        [b'T' | b' ', b'0'..=b'9', b'0'..=b'9', b':', _, _, b':', _, _, rest @ ..] => rest,
        _ => return false,
    };
    let fraction = if rest.starts_with(b".") { 1 + rest[1..].iter().take_while(|byte| byte.is_ascii_digit()).count() } else { 0 };
    matches!(rest[fraction..], [] | [b'Z'] | [b'+' | b'-', _, _, b':', _, _])
}

fn warn_of_truncation(text: &str, context: &mut Context<'_>) {
    context.warn_of_loss("micros", || format!("timestamps are stored in microseconds, so '{}' loses its last digits", shown(text)));
}

/// The date that `day` is under the date order of the input.
fn resolve(day: Day, text: &str, context: &mut Context<'_>) -> Result<NaiveDate, Fault> {
    let (choice, style) = (context.conventions.date_order, context.conventions.style);
    let order = match (day, choice.value.or(day.evidence())) {
        (Day::Known(date), _) => return Ok(date),
        (Day::Short(_), _) if !choice.is_given => {
            let (text, option) = (shown(text), style.spell("date_order", "dmy|mdy|ymd"));
            return Err(Fault::Invalid(format!("'{text}' is ambiguous, because its year has two digits: write four, or set {option}")));
        }
        (_, Some(order)) => order,
        (_, None) if choice.is_surveyed => return Err(Fault::Invalid(context.conventions.ambiguous_date(&shown(text)))),
        (_, None) => return Err(Fault::Undecided(Question::DateOrder)),
    };
    context.conventions.date_order.value = Some(order);
    let first = match order {
        DateOrder::Dmy => "day",
        DateOrder::Mdy => "month",
        DateOrder::Ymd => "year",
    };
    if !choice.is_given {
        let message = || format!("dates are read with the {first} first; {} sets the order", style.spell("date_order", "dmy|mdy"));
        context.warnings.once("date order", context.position, message);
    }
    day.under(order).ok_or_else(|| {
        let (text, option) = (shown(text), style.spell("date_order", "dmy|mdy"));
        Fault::Invalid(format!("'{text}' is not a date with the {first} first, as the input is read: correct it, or set {option}"))
    })
}

/// The time that a number is under the epoch unit of its column.
fn from_number(number: &str, context: &mut Context<'_>) -> Result<Local, Fault> {
    let (style, index) = (context.conventions.style, context.index);
    let invalid = |why: &str| Fault::Invalid(format!("{} {why}: set {}", shown(number), style.spell("epoch_unit", "s|ms|us|ns|excel")));
    let digits = dates::from_digits(number).filter(|_| matches!(number.len(), 8 | 14));
    let evidence = dates::epoch_unit(number).map(Epoch::Unit).or(digits.map(|_| Epoch::Digits));
    let choice = context.conventions.epoch(index);
    let epoch = match (choice.value, evidence) {
        (Some(epoch), Some(other)) if epoch != other && !choice.is_given => {
            return Err(invalid("seems to have another unit than the earlier numbers of the column"));
        }
        (Some(epoch), _) | (None, Some(epoch)) => epoch,
        (None, None) if choice.is_surveyed => return Err(invalid("is ambiguous as a time, because its size does not show its unit")),
        (None, None) => return Err(Fault::Undecided(Question::Epoch(index))),
    };
    choice.value = Some(epoch);
    let is_given = choice.is_given;
    let local = match epoch {
        Epoch::Digits => digits.map(|time| (time, None)),
        Epoch::Unit(EpochUnit::Excel) => from_serial(number).map(|time| (time, None)),
        Epoch::Unit(unit) => from_epoch(number, unit, context)?.map(|time| (time, Some(0))),
    };
    let local =
        local.filter(|(time, _)| (1..=9999).contains(&time.year())).ok_or_else(|| invalid("is not a time in the unit of its column"))?;
    if !is_given {
        context.warn("epoch", |style| {
            let form = if let Epoch::Unit(unit) = epoch { format!("{unit} since 1970") } else { "YYYYMMDD".to_owned() };
            format!("{} is read as {form}, which is {}; {} sets the unit", shown(number), local.0, style.spell("epoch_unit", "s|ms|us|ns"))
        });
    }
    Ok(local)
}

fn from_epoch(number: &str, unit: EpochUnit, context: &mut Context<'_>) -> Result<Option<NaiveDateTime>, Fault> {
    if number.contains('E') && syntax::is_rounded_integer(number) && Exact::new(number).digits <= 6 {
        return Err(Fault::Invalid(format!(
            "{} looks like a time that a spreadsheet has rounded: export all of its digits",
            shown(number)
        )));
    }
    let scale = match unit {
        EpochUnit::Seconds => 6,
        EpochUnit::Millis => 3,
        EpochUnit::Nanos => -3,
        EpochUnit::Micros | EpochUnit::Excel => 0,
    };
    let Some((micros, is_exact)) = Exact::new(number).scaled(scale, false) else { return Ok(None) };
    if !is_exact {
        warn_of_truncation(number, context);
    }
    Ok(i64::try_from(micros).ok().and_then(DateTime::from_timestamp_micros).map(|time| time.naive_utc()))
}

/// A spreadsheet serial number, to the millisecond. Spreadsheets keep no finer times.
fn from_serial(number: &str) -> Option<NaiveDateTime> {
    let days = number.parse::<f64>().ok().filter(|days| *days >= FIRST_EXCEL_DAY)?;
    DateTime::from_timestamp_millis(((days - EXCEL_EPOCH_DAYS) * DAY_MILLIS).round() as i64).map(|time| time.naive_utc())
}

fn write_local(ty: ValueType, text: &str, (time, offset): Local, zone: Option<Tz>, out: &mut Vec<u8>) -> Result<(), Fault> {
    if ty == ValueType::Date {
        if time.time() != NaiveTime::MIN {
            return Err(Fault::Invalid(format!("'{}' has a time of day, which a date cannot hold: use a timestamp column", shown(text))));
        }
        _ = write!(out, "\"{:?}\"", time.date());
        return Ok(());
    }
    let utc = match (offset, zone) {
        (None, Some(zone)) => zone.from_local_datetime(&time).single().map(|time| time.naive_utc()).ok_or_else(|| {
            Fault::Invalid(format!("'{}' is skipped or repeated by a clock change in {zone}: write it with its offset", shown(text)))
        })?,
        _ => time - TimeDelta::seconds(offset.unwrap_or(0).into()),
    };
    // RFC 3339 has no years outside this range. The form without an offset has.
    _ = write!(out, "\"{utc:?}{}\"", if (0..=9999).contains(&utc.year()) { "Z" } else { "" });
    Ok(())
}
