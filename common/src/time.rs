//! Wall and monotonic time, behind a trait so that tests can drive them.

mod text;
mod timing;

pub(crate) use text::parse_iso_date;
pub use text::{TimeOfDay, split_date};
pub use timing::Timing;

use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// µs of a day.
pub const DAY_MICROS: i64 = 86_400_000_000;
/// µs of a minute.
pub const MINUTE_MICROS: i64 = 60_000_000;

/// Microseconds since the Unix epoch (UTC). Cell timestamps and event times are `Micros`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Micros(pub i64);

impl Micros {
    /// The earliest representable instant.
    pub const MIN: Self = Self(i64::MIN);
    /// The latest representable instant.
    pub const MAX: Self = Self(i64::MAX);

    /// This instant moved by `d` to the past; saturates.
    #[must_use]
    pub fn before(self, d: Duration) -> Self {
        Self(self.0.saturating_sub(i64::try_from(d.as_micros()).unwrap_or(i64::MAX)))
    }

    /// This instant moved by `d` to the future; saturates.
    #[must_use]
    pub fn after(self, d: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(d.as_micros()).unwrap_or(i64::MAX)))
    }

    /// RFC 3339 in UTC with as many of the six sub-second digits as are needed
    /// (`2016-02-01T16:59:04.295Z`); instants outside the calendar print as `…us`.
    #[must_use]
    pub fn to_rfc3339(self) -> String {
        match chrono::DateTime::from_timestamp_micros(self.0) {
            Some(t) => t.to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
            None => format!("{}us", self.0),
        }
    }

    /// Parses a date with an optional time of day and offset, in the forms of [`split_date`] and [`TimeOfDay::parse`]. A year outside
    /// 0 to 9999 has a sign, as in `+12345-01-31`.
    ///
    /// A time without an offset is UTC. Digits beyond microseconds are dropped.
    ///
    /// # Errors
    /// A sentence that quotes `text` and names the accepted forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        text::parse(text).ok_or_else(|| format!("'{text}' is not a time: write RFC 3339 (2026-01-31T12:00:00Z) or a date (2026-01-31)"))
    }

    /// Parses only RFC 3339 (any offset), `YYYY-MM-DD[ T]HH:MM[:SS[.fraction]]` (UTC) and `YYYY-MM-DD` (UTC midnight).
    #[must_use]
    pub fn parse_iso(text: &str) -> Option<Self> {
        text::parse(text).filter(|_| text::is_iso(text))
    }
}

impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_rfc3339())
    }
}

/// The only source of time in Stele.
pub trait Clock: Send + Sync + fmt::Debug {
    /// Wall time. May jump.
    fn now(&self) -> Micros;
    /// Time since some fixed point of this process; never goes back. Leases run on it.
    fn monotonic(&self) -> Duration;
}

/// A clock that everyone holds.
pub type SharedClock = Arc<dyn Clock>;

/// The machine's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: std::time::Instant,
}

impl SystemClock {
    /// The machine's clocks, shared.
    #[must_use]
    pub fn shared() -> SharedClock {
        Arc::new(Self { start: std::time::Instant::now() })
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Micros {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Micros::default().after(since)
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

/// A clock that moves only when told to.
#[derive(Debug, Default)]
pub struct ManualClock {
    micros: AtomicI64,
}

impl ManualClock {
    /// A clock that stands at `now`.
    #[must_use]
    pub fn at(now: Micros) -> Arc<Self> {
        Arc::new(Self { micros: AtomicI64::new(now.0) })
    }

    /// Moves wall and monotonic time forward.
    pub fn advance(&self, d: Duration) {
        self.micros.fetch_add(d.as_micros() as i64, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Micros {
        Micros(self.micros.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::SeqCst).max(0) as u64)
    }
}

/// A half-open range of cell timestamps or event times, µs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeRange {
    /// First instant inside.
    pub start: Micros,
    /// First instant after; `Micros::MAX` means unbounded.
    pub end: Micros,
}

impl TimeRange {
    /// Everything.
    pub const ALL: Self = Self { start: Micros::MIN, end: Micros::MAX };

    /// Whether `t` lies inside; the unbounded end includes `Micros::MAX` itself.
    #[must_use]
    pub fn contains(&self, t: Micros) -> bool {
        self.start <= t && (t < self.end || self.end == Micros::MAX)
    }

    /// Whether nothing lies inside.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

impl Default for TimeRange {
    fn default() -> Self {
        Self::ALL
    }
}

/// Parses `90s`, `15m`, `2h`, `30d` or a sum of them (`1h30m`), also as words: `30 days`.
///
/// # Errors
/// A sentence that quotes `text` and names the accepted forms.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("'{text}' is not a duration: write 90s, 15m, 2h, 30d or 1h30m");
    let (mut total, mut rest) = (0u64, text.trim());
    if rest.is_empty() {
        return Err(wrong());
    }
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).ok_or_else(wrong)?);
        let after = after.trim_start();
        let (unit, next) = after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        let length = match unit {
            "ms" => 1,
            "s" | "second" | "seconds" => 1_000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            _ => return Err(wrong()),
        };
        let n: u64 = number.parse().map_err(|_| wrong())?;
        total = n.checked_mul(length).and_then(|ms| total.checked_add(ms)).ok_or_else(wrong)?;
        rest = next.trim_start();
    }
    Ok(Duration::from_millis(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_print_and_parse_back() {
        for text in ["2016-02-01T16:59:04.295Z", "2015-01-01T00:00:00Z", "1969-12-31T23:59:59.000001Z"] {
            assert_eq!(Micros::parse(text).unwrap().to_rfc3339(), text);
        }
        assert_eq!(Micros::parse("2016-02-01").unwrap(), Micros::parse("2016-02-01T01:00:00+01:00").unwrap());
        assert!(Micros::parse("yesterday").unwrap_err().contains("yesterday"));
    }

    #[test]
    fn iso_forms_are_told_from_other_times() {
        for (text, instant) in [
            ("2026-1-5 9:5", "2026-01-05T09:05:00Z"),
            ("2016-12-31t23:59:60.5z", "2017-01-01T00:00:00.500Z"),
            ("2026-01-15 10:00:00-01:30", "2026-01-15T11:30:00Z"),
            ("+12345-01-31T10:00:00Z", "+12345-01-31T10:00:00Z"),
            ("-0001-12-31", "-0001-12-31T00:00:00Z"),
        ] {
            assert_eq!(Micros::parse_iso(text).map(Micros::to_rfc3339).as_deref(), Some(instant));
        }
        for text in ["20260115T090000Z", "15-Jan-2026", "2026/01/15", "2026-01-15T09:00Z", "2026-01-15T09:00:00+01", "2026-01-15 9:00 PM"] {
            assert!(Micros::parse(text).is_ok() && Micros::parse_iso(text).is_none(), "{text}");
        }
    }

    #[test]
    fn a_date_that_does_not_begin_with_its_year_is_none() {
        for text in ["15-01-26", "31-12-25 10:00", "1-2-3", "12-10-31T08:00:00"] {
            assert!(Micros::parse(text).unwrap_err().contains(text), "{text}");
        }
        assert_eq!(Micros::parse(" 2026-1-5").unwrap().to_rfc3339(), "2026-01-05T00:00:00Z");
    }

    #[test]
    fn durations_parse_or_say_why() {
        assert_eq!(parse_duration("1h30m").unwrap(), Duration::from_secs(5400));
        assert_eq!(parse_duration("250ms").unwrap(), Duration::from_millis(250));
        assert_eq!(parse_duration("30 days 1 hour").unwrap(), Duration::from_secs(30 * 86_400 + 3_600));
        for bad in ["", "5", "h", "5x", "-1s", "1 d 5"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }
}
