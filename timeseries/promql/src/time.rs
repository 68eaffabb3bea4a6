//! Evaluation times, and the text forms of timestamps and durations.

use crate::error::{Error, Result};
use chrono::{DateTime, SecondsFormat};
use std::ops::Range;

pub(crate) const MILLISECOND: i64 = 1000;
pub(crate) const SECOND: i64 = 1000 * MILLISECOND;
pub(crate) const MINUTE: i64 = 60 * SECOND;
const DAY: i64 = 24 * 60 * MINUTE;
/// How far an instant selector looks back for a sample.
pub const DEFAULT_LOOKBACK: i64 = 5 * MINUTE;
/// About 292 years, as in Go.
pub(crate) const MAX_DURATION: i64 = i64::MAX / 1000;
/// About 31,000 years on either side of 1970. Offsets and ranges at the deepest nesting cannot overflow from here.
pub(crate) const MAX_TIME: i64 = 1_000_000_000_000 * SECOND;

const UNITS: [(&str, i64); 7] =
    [("y", 365 * DAY), ("w", 7 * DAY), ("d", DAY), ("h", 60 * MINUTE), ("m", MINUTE), ("s", SECOND), ("ms", MILLISECOND)];

/// Evenly spaced evaluation times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grid {
    pub start: i64,
    /// `step > 0`
    pub step: i64,
    /// `len > 0`
    pub len: usize,
}

impl Grid {
    pub fn time(&self, index: usize) -> i64 {
        self.start + self.step * index as i64
    }

    pub fn end(&self) -> i64 {
        self.time(self.len - 1)
    }

    pub fn times(self) -> impl Iterator<Item = i64> {
        (0..self.len).map(move |index| self.time(index))
    }
}

/// The range, `offset` and `@` of a selector or subquery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub range: i64,
    pub offset: i64,
    pub at: Option<i64>,
}

impl Window {
    /// The inclusive bounds for an evaluation at `time`. A range is left-open.
    pub fn bounds(&self, time: i64) -> (i64, i64) {
        let end = self.at.unwrap_or(time) - self.offset;
        (end - self.range + 1, end)
    }

    /// The inclusive bounds of all its positions on `grid`.
    pub fn span(&self, grid: Grid) -> (i64, i64) {
        (self.bounds(grid.start).0, self.bounds(grid.end()).1)
    }

    /// The steps of `grid` at which it can contain a time from `first` to `last`.
    pub fn steps_over(&self, grid: Grid, first: i64, last: i64) -> Range<usize> {
        let (start, end) = self.bounds(grid.start);
        let steps_within = |distance: i64| (distance.div_euclid(grid.step).clamp(-1, grid.len as i64 - 1) + 1) as usize;
        if self.at.is_some() { 0..grid.len } else { steps_within(first.saturating_sub(end + 1))..steps_within(last.saturating_sub(start)) }
    }

    /// The most positions on `grid` that contain one sample.
    pub fn overlap(&self, grid: Grid) -> usize {
        if self.at.is_some() { grid.len } else { grid.len.min((self.range / grid.step) as usize + 1) }
    }
}

pub(crate) fn seconds(micros: i64) -> f64 {
    micros as f64 / 1e6
}

/// Rounds to milliseconds, which are the precision of PromQL.
pub(crate) fn from_seconds(seconds: f64) -> i64 {
    ((seconds * 1e3).round() as i64).saturating_mul(MILLISECOND)
}

pub(crate) fn display(time: i64) -> String {
    DateTime::from_timestamp_micros(time).map_or_else(|| seconds(time).to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// A duration in the form `1h30m`, unless it is out of range.
pub(crate) fn display_duration(seconds: f64) -> Option<String> {
    let mut rest = Some(from_seconds(seconds.abs())).filter(|micros| *micros <= MAX_DURATION && !seconds.is_nan())?;
    let mut text = String::new();
    for (unit, size) in UNITS {
        // 90d is easier to read than 12w6d.
        if rest >= size && (size <= DAY || rest % size == 0) {
            text.extend([(rest / size).to_string().as_str(), unit]);
            rest %= size;
        }
    }
    Some(if text.is_empty() { "0s".to_owned() } else { format!("{}{text}", if seconds < 0.0 { "-" } else { "" }) })
}

/// Parses Unix seconds or RFC 3339. Extreme times are clamped, because clients send them to mean "unbounded".
pub fn parse_time(text: &str) -> Result<i64> {
    let time = match (text, text.parse::<f64>()) {
        // The bounds that Prometheus's Go client sends.
        ("-292273086-05-16T16:47:06Z", _) => Some(i64::MIN),
        ("292277025-08-18T07:12:54.999999999Z", _) => Some(i64::MAX),
        (_, Ok(seconds)) => seconds.is_finite().then(|| from_seconds(seconds)),
        _ => DateTime::parse_from_rfc3339(text).ok().map(|time| time.timestamp_millis() * MILLISECOND),
    };
    let time = time.ok_or_else(|| Error::Invalid(format!("cannot parse {text:?} to a valid timestamp: use Unix seconds or RFC 3339")))?;
    Ok(time.clamp(-MAX_TIME, MAX_TIME))
}

/// Parses seconds, or a duration such as `1h30m`.
pub fn parse_duration(text: &str) -> Result<i64> {
    let duration = match text.parse::<f64>() {
        Ok(seconds) => seconds.is_finite().then(|| from_seconds(seconds)),
        Err(_) => sum_of_units(text),
    };
    duration.filter(|duration| (0..=MAX_DURATION).contains(duration)).ok_or_else(|| {
        Error::Invalid(format!("cannot parse {text:?} to a valid duration: use seconds or a form such as 1h30m, from 0 to 292 years"))
    })
}

fn sum_of_units(mut text: &str) -> Option<i64> {
    let (mut total, mut smaller_units) = (0_i64, UNITS.iter());
    loop {
        let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let (unit, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        let (_, size) = smaller_units.find(|(name, _)| *name == unit)?;
        total = total.checked_add(size.checked_mul(number.parse().ok()?)?)?;
        if rest.is_empty() {
            return Some(total);
        }
        text = rest;
    }
}
