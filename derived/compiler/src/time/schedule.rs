//! Schedules: an interval (`every 1h`) or a cron pattern in a time zone. Given a time, a schedule returns its previous or next
//! tick.
//!
//! A pattern matches wall-clock times, which daylight saving time skips and repeats:
//!
//! - A skipped time ticks when the clock jumps over it.
//! - A repeated time ticks the first time. It ticks again only if the pattern matches in every hour.

use super::window::{WindowSpec, Windows};
use chrono::{DateTime, Datelike, NaiveDate, Utc};
use common::time::{DAY_MICROS, Micros, parse_duration};
use croner::{Cron, Weekday};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

const SECOND_MICROS: i64 = 1_000_000;
const HOUR_MICROS: i64 = 3600 * SECOND_MICROS;
/// These years have every date on every day of the week.
const CALENDAR_CYCLE: std::ops::Range<i32> = 2000..2028;

/// Times at which work may start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// As written: `every 1h`, or a cron pattern.
    pub text: String,
    /// The IANA name of the zone whose clock counts.
    pub zone: String,
}

/// The wall-clock times of a [`Schedule`].
enum Pattern {
    /// The multiples of this many µs.
    Every(i64),
    Cron(Box<Cron>),
    /// A cron pattern for a date that does not exist. It never ticks.
    Never,
}

/// The instants at which a clock that was set back shows its times for the second time.
#[derive(Clone, Copy)]
struct RepeatedTime {
    start: i64,
    end: i64,
    /// Wall-clock time minus instant, in µs.
    offset: i64,
}

impl Schedule {
    /// Reads a schedule; `None` for `on_data`: at any time.
    ///
    /// # Errors
    /// A sentence that says what may be written.
    pub fn parse(text: &str, zone: &str) -> Result<Option<Self>, String> {
        if text == "on_data" {
            return Ok(None);
        }
        let schedule = Self { text: text.to_owned(), zone: zone.to_owned() };
        schedule.parsed().map(|_| Some(schedule))
    }

    /// Whether its cron pattern names only dates that do not exist, such as 30 February.
    #[must_use]
    pub fn is_impossible(&self) -> bool {
        matches!(self.parsed(), Ok((Pattern::Never, _)))
    }

    fn parsed(&self) -> Result<(Pattern, Windows), String> {
        let clock = Windows::try_from(WindowSpec { every: "day".into(), zone: self.zone.clone() })?;
        Ok((Pattern::parse(&self.text)?, clock))
    }

    /// The last scheduled time at or before `now`; `None` if there is none.
    #[must_use]
    pub fn last(&self, now: Micros) -> Option<Micros> {
        let (pattern, clock) = self.parsed().ok()?;
        let first = clock.instant(Micros(pattern.at_or_before(latest_shown(&clock, now))?));
        let again = RepeatedTime::near(&clock, first).filter(|_| pattern.is_hourly()).and_then(|repeated| {
            let at = pattern.at_or_before(now.0.min(repeated.end - 1) + repeated.offset)? - repeated.offset;
            (at >= repeated.start).then_some(Micros(at))
        });
        Some(again.map_or(first, |again| again.max(first)))
    }

    /// The first scheduled time after `now`; `None` if there is none.
    #[must_use]
    pub fn next(&self, now: Micros) -> Option<Micros> {
        let (pattern, clock) = self.parsed().ok()?;
        let first = pattern.after(latest_shown(&clock, now)).map(|wall| clock.instant(Micros(wall)));
        let again = RepeatedTime::near(&clock, now).filter(|_| pattern.is_hourly()).and_then(|repeated| {
            let at = pattern.after(now.0.max(repeated.start - 1) + repeated.offset)? - repeated.offset;
            (at < repeated.end).then_some(Micros(at))
        });
        first.into_iter().chain(again).min()
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Self, String> {
        if let Some(every) = text.strip_prefix("every ") {
            return match i64::try_from(parse_duration(every)?.as_micros()).unwrap_or(i64::MAX) {
                0 => Err("every: the interval must not be zero: write at least every 1s".into()),
                micros => Ok(Self::Every(micros)),
            };
        }
        if let Some(why) = ambiguity(text) {
            return Err(format!("'{text}' is ambiguous: {why}"));
        }
        match Cron::from_str(text) {
            Ok(cron) if has_date(&cron) => Ok(Self::Cron(Box::new(cron))),
            Ok(_) => Ok(Self::Never),
            Err(e) => Err(format!("'{text}' is neither on_data, nor 'every 1h', nor a cron pattern such as '0 6 * * *': {e}")),
        }
    }

    fn at_or_before(&self, wall: i64) -> Option<i64> {
        match self {
            Self::Every(every) => Some(wall - wall.rem_euclid(*every)),
            Self::Cron(cron) => Some(cron.find_previous_occurrence(&whole_second(wall)?, true).ok()?.timestamp_micros()),
            Self::Never => None,
        }
    }

    fn after(&self, wall: i64) -> Option<i64> {
        match self {
            Self::Every(every) => self.at_or_before(wall)?.checked_add(*every),
            Self::Cron(cron) => Some(cron.find_next_occurrence(&whole_second(wall)?, false).ok()?.timestamp_micros()),
            Self::Never => None,
        }
    }

    /// Whether it matches in every hour of a day.
    fn is_hourly(&self) -> bool {
        match self {
            Self::Every(every) => *every <= HOUR_MICROS,
            Self::Cron(cron) => (0..24).all(|hour| cron.pattern.hour_match(hour).unwrap_or(false)),
            Self::Never => false,
        }
    }
}

impl RepeatedTime {
    /// The repetition that starts within a day of `at`, if there is one.
    fn near(clock: &Windows, at: Micros) -> Option<Self> {
        let offset_at = |instant: i64| clock.local(Micros(instant)).0 - instant;
        let (mut before, mut start) = (at.0.saturating_sub(DAY_MICROS), at.0.saturating_add(DAY_MICROS));
        let (earlier, offset) = (offset_at(before), offset_at(start));
        if earlier <= offset {
            return None;
        }
        while start - before > 1 {
            let middle = before + (start - before) / 2;
            *(if offset_at(middle) == earlier { &mut before } else { &mut start }) = middle;
        }
        Some(Self { start, end: start + earlier - offset, offset })
    }
}

/// Why cron implementations disagree about a pattern, and what to write instead.
fn ambiguity(text: &str) -> Option<&'static str> {
    let text = text.to_uppercase();
    let has = |wanted: &str| text.split([' ', '\t', ',']).any(|entry| entry == wanted);
    let mut year_steps = text.split_whitespace().nth(6).into_iter().flat_map(|years| years.split(','));
    if text.contains("SUN-SUN") {
        Some("write SUN for Sundays, or 0-6 for every day")
    } else if has("L") && has("LW") {
        Some("write either L or LW")
    } else {
        year_steps.any(|step| step.starts_with("*/") && step != "*/1").then_some("give the years a range, such as 2027-2099/2")
    }
}

/// The latest time that the clock has shown up to `now`.
fn latest_shown(clock: &Windows, now: Micros) -> i64 {
    match RepeatedTime::near(clock, now).filter(|repeated| (repeated.start..repeated.end).contains(&now.0)) {
        Some(repeated) => repeated.end - 1 + repeated.offset,
        None => clock.local(now).0,
    }
}

/// A wall-clock time as a time in UTC, which has no daylight saving time.
fn whole_second(wall: i64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(wall.div_euclid(SECOND_MICROS), 0)
}

/// Whether any date matches. Without one, the library would search through thousands of years.
fn has_date(cron: &Cron) -> bool {
    let months = CALENDAR_CYCLE.flat_map(|year| (1..=12).map(move |month| (year, month)));
    let months = months.filter(|(_, month)| cron.pattern.month_match(*month).unwrap_or(false));
    let mut dates = months.flat_map(|(year, month)| (1..=31).filter_map(move |day| NaiveDate::from_ymd_opt(year, month, day)));
    let weekday = |date: NaiveDate| Weekday::from_days_from_sunday(date.weekday().num_days_from_sunday());
    dates.any(|date| cron.pattern.day_match(date.year(), date.month(), date.day(), weekday(date)).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str, zone: &str) -> Schedule {
        Schedule::parse(text, zone).unwrap().unwrap()
    }

    fn t(text: &str) -> Micros {
        Micros::parse(text).unwrap()
    }

    #[test]
    fn a_schedule_is_every_so_often_or_a_cron_pattern() {
        let now = t("2026-03-10T09:17:30Z");
        for (schedule, last, next) in [
            (of("every 1h", "UTC"), "2026-03-10T09:00:00Z", "2026-03-10T10:00:00Z"),
            (of("every 15m", "UTC"), "2026-03-10T09:15:00Z", "2026-03-10T09:30:00Z"),
            (of("every 1d", "Europe/Berlin"), "2026-03-09T23:00:00Z", "2026-03-10T23:00:00Z"),
            (of("0 6 * * *", "UTC"), "2026-03-10T06:00:00Z", "2026-03-11T06:00:00Z"),
            (of("0 6 * * *", "Europe/Berlin"), "2026-03-10T05:00:00Z", "2026-03-11T05:00:00Z"),
            (of("30 5 * * MON", "UTC"), "2026-03-09T05:30:00Z", "2026-03-16T05:30:00Z"),
        ] {
            assert_eq!((schedule.last(now), schedule.next(now)), (Some(t(last)), Some(t(next))), "{schedule:?}");
            assert_eq!(schedule.last(t(last)), Some(t(last)), "a scheduled time is its own last");
            assert_eq!(schedule.next(t(last)), Some(t(next)));
        }
        assert_eq!(Schedule::parse("on_data", "UTC"), Ok(None));
    }

    #[test]
    fn what_is_no_schedule_is_refused() {
        for text in ["hourly", "every now and then", "61 * * * *", "every 0s", ""] {
            assert!(Schedule::parse(text, "UTC").is_err(), "{text}");
        }
        assert!(Schedule::parse("hourly", "UTC").unwrap_err().contains("'0 6 * * *'"));
    }

    #[test]
    fn a_pattern_with_two_readings_is_refused() {
        for text in ["0 0 * * sun-sun", "0 0 L,LW * *", "0 0 0 1 1 * */2"] {
            assert!(Schedule::parse(text, "UTC").unwrap_err().contains("is ambiguous"), "{text}");
        }
        assert_eq!(of("0 0 0 1 1 * 2027-2099/2", "UTC").next(t("2027-06-01")), Some(t("2029-01-01")));
    }

    #[test]
    fn a_date_that_does_not_exist_is_never_scheduled() {
        let now = t("2026-03-10T09:17:30Z");
        for text in ["0 0 30 2 *", "0 0 31 4,6 *"] {
            let never = of(text, "UTC");
            assert_eq!((never.is_impossible(), never.last(now), never.next(now)), (true, None, None), "{text}");
        }
        assert_eq!(of("0 0 29 2 *", "UTC").next(now), Some(t("2028-02-29T00:00:00Z")));
    }

    /// The ticks among `instants`, found by watching the clock. `matches` takes the minute of the day.
    fn observed(clock: &Windows, instants: &[i64], matches: fn(i64) -> bool, is_hourly: bool) -> Vec<i64> {
        let minute = |instant: i64| clock.local(Micros(instant)).0 / MINUTE;
        let mut latest = minute(instants[0]) - 1;
        let is_tick = |instant: &i64| {
            let (shown, before) = (minute(*instant), latest);
            latest = latest.max(shown);
            (before + 1..=shown).any(|passed| matches(passed % 1440)) || (is_hourly && matches(shown % 1440))
        };
        instants.iter().copied().filter(is_tick).collect()
    }

    const MINUTE: i64 = 60 * SECOND_MICROS;

    #[test]
    fn ticks_follow_the_wall_clock_through_every_change_in_every_zone() {
        type Case = (&'static str, fn(i64) -> bool, bool);
        let patterns: [Case; 8] = [
            ("30 2 * * *", |m| m == 150, false),
            ("0 0 * * *", |m| m == 0, false),
            ("15,45 23,1 * * *", |m| m % 30 == 15 && [23, 1].contains(&(m / 60)), false),
            ("*/15 * * * *", |m| m % 15 == 0, true),
            ("45 * * * *", |m| m % 60 == 45, true),
            ("every 30m", |m| m % 30 == 0, true),
            ("every 2h", |m| m % 120 == 0, false),
            ("every 1d", |m| m == 0, false),
        ];
        let mut seen = std::collections::BTreeSet::new();
        // In 2018, some zones changed their clocks at midnight.
        let days: Vec<i64> =
            ["2018-01-01", "2026-01-01"].iter().flat_map(|year| (0..365).map(|day| t(year).0 + day * DAY_MICROS)).collect();
        for zone in chrono_tz::TZ_VARIANTS.iter().map(|zone| zone.name()) {
            let Ok(clock) = Windows::try_from(WindowSpec { every: "day".into(), zone: zone.into() }) else { continue };
            let offset = |instant: i64| clock.local(Micros(instant)).0 - instant;
            for day in days.iter().copied().filter(|day| offset(*day) != offset(day + DAY_MICROS)) {
                let instants: Vec<i64> = (-2 * 96..3 * 96).map(|quarter| day + quarter * 15 * MINUTE).collect();
                let change = instants.iter().copied().find(|instant| offset(*instant) != offset(day) && *instant > day).unwrap();
                // Changes by the same amount at the same time of day behave alike.
                if !seen.insert(((change + offset(day)) % DAY_MICROS, offset(change) - offset(day))) {
                    continue;
                }
                for (text, matches, is_hourly) in patterns {
                    let (schedule, ticks) = (of(text, zone), observed(&clock, &instants, matches, is_hourly));
                    for now in (-16..16).flat_map(|quarter| [-1, 0, 1].map(|micros| change + quarter * 15 * MINUTE + micros)) {
                        let passed = ticks.partition_point(|tick| *tick <= now);
                        let (now, expected) = (Micros(now), (Some(Micros(ticks[passed - 1])), Some(Micros(ticks[passed]))));
                        assert_eq!((schedule.last(now), schedule.next(now)), expected, "'{text}' in {zone} at {now}");
                    }
                }
            }
        }
        assert!(seen.len() > 10, "{seen:?}");
    }
}
