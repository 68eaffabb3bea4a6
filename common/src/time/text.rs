//! Date and time parsing for the unambiguous forms that databases, spreadsheets and logs write.

use super::{MINUTE_MICROS, Micros};
use chrono::{NaiveDate, NaiveTime};

const MONTHS: [&str; 12] =
    ["january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The instant of a date with an optional time of day.
pub(super) fn parse(text: &str) -> Option<Micros> {
    let (date, rest) = split_any_year(text.trim())?;
    Some(TimeOfDay::parse(rest)?.on(date))
}

/// Whether a valid time has one of the forms of [`Micros::parse_iso`].
pub(super) fn is_iso(text: &str) -> bool {
    let (date, time) = text.trim().split_once(['T', 't', ' ']).unwrap_or((text.trim(), "0:0"));
    let (clock, offset) = time.split_at(time.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.').unwrap_or(time.len()));
    let is_rfc_3339 = clock.matches(':').count() == 2 && matches!(offset.as_bytes(), [b'Z' | b'z'] | [b'+' | b'-', _, _, b':', _, _]);
    is_iso_date(date) && clock.contains(':') && (offset.is_empty() || is_rfc_3339)
}

fn is_iso_date(text: &str) -> bool {
    text.contains('-') && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+'))
}

/// Parses a date alone, as `2026-01-15` or with a signed year.
pub(crate) fn parse_iso_date(text: &str) -> Option<NaiveDate> {
    split_any_year(text.trim_start()).filter(|(_, rest)| rest.is_empty() && is_iso_date(text.trim_start())).map(|(date, _)| date)
}

/// As [`split_date`], and also for a year with a sign.
fn split_any_year(text: &str) -> Option<(NaiveDate, &str)> {
    let Some(mut scan) = text.strip_prefix(['+', '-']).map(Scanner) else { return split_date(text) };
    let year = i32::try_from(scan.number(4, 6)?).ok()?;
    let (month, day) = scan.month_and_day('-')?;
    Some((NaiveDate::from_ymd_opt(if text.starts_with('-') { -year } else { year }, month, day)?, scan.0))
}

/// Parses the date at the start of `text`, and returns it with the rest of the text.
///
/// The year has four digits. The forms are `2026-01-15`, `2026/1/15`, `2026.01.15`, `20260115` before a `T`, `15 Jan 2026`,
/// `15-Jan-2026` and `January 15, 2026`. The forms with a month name may follow a weekday.
#[must_use]
pub fn split_date(text: &str) -> Option<(NaiveDate, &str)> {
    let mut scan = Scanner(text);
    let (year, month, day) = match text.as_bytes() {
        [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', mark @ (b'-' | b'/' | b'.'), ..] => {
            let (year, (month, day)) = (scan.number(4, 4)?, scan.month_and_day(char::from(*mark))?);
            (year, month, day)
        }
        [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', _, _, _, _, _, b'T', ..] => (scan.number(4, 4)?, scan.number(2, 2)?, scan.number(2, 2)?),
        _ => named_date(&mut scan)?,
    };
    Some((NaiveDate::from_ymd_opt(i32::try_from(year).ok()?, month, day)?, scan.0))
}

fn named_date(scan: &mut Scanner<'_>) -> Option<(u32, u32, u32)> {
    const GAP: [char; 4] = [' ', '-', ',', '.'];
    if scan.name(&WEEKDAYS).is_some() {
        scan.skip(&GAP);
    }
    let (month, day) = if let Some(month) = scan.name(&MONTHS) {
        scan.skip(&GAP);
        (month, scan.number(1, 2)?)
    } else {
        let day = scan.number(1, 2)?;
        scan.skip(&GAP);
        (scan.name(&MONTHS)?, day)
    };
    scan.skip(&GAP).then(|| Some((scan.number(4, 4)?, month, day)))?
}

/// The part of a timestamp that follows its date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeOfDay {
    /// Microseconds since local midnight.
    pub micros: i64,
    /// Seconds east of UTC, if the text has an offset.
    pub offset: Option<i32>,
    /// Whether non-zero digits beyond microseconds were dropped.
    pub is_truncated: bool,
}

impl TimeOfDay {
    /// Parses the text after a date. The empty text is midnight.
    ///
    /// A `T` or a space precedes `HH:MM[:SS[.fraction]]`, and a `T` may precede `HHMMSS`. `AM` or `PM` may follow. The offset is `Z`,
    /// `UTC`, `GMT`, `+01`, `+0100`, `+01:00` or `+00:53:28`. A leap second is the first second of the next minute.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }
        let mut scan = Scanner(text);
        let has_t = scan.eat(&['T', 't']);
        if !has_t && !scan.skip(&[' ', ',']) {
            return None;
        }
        let (hour, minute, second) = scan.clock(has_t)?;
        let (fraction, is_truncated) = if second.is_some() && scan.eat(&['.', ',']) { scan.fraction()? } else { (0, false) };
        scan.skip(&[' ', '\u{a0}', '\u{202f}']);
        let hour = match (scan.word("am"), scan.word("pm")) {
            (false, false) if hour < 24 => hour,
            (true, false) if (1..=12).contains(&hour) => hour % 12,
            (false, true) if (1..=12).contains(&hour) => hour % 12 + 12,
            _ => return None,
        };
        scan.skip(&[' ']);
        let offset = if scan.0.is_empty() { None } else { Some(scan.offset()?) };
        let second = second.unwrap_or(0);
        let micros = i64::from(hour * 60 + minute) * MINUTE_MICROS + i64::from(second) * 1_000_000 + fraction;
        (scan.0.is_empty() && minute < 60 && second <= 60).then_some(Self { micros, offset, is_truncated })
    }

    /// The instant of this time on `date`. Without an offset it is UTC.
    #[must_use]
    pub fn on(self, date: NaiveDate) -> Micros {
        let midnight = date.and_time(NaiveTime::MIN).and_utc().timestamp_micros();
        Micros(midnight + self.micros - i64::from(self.offset.unwrap_or(0)) * 1_000_000)
    }
}

/// The text that is left to parse.
struct Scanner<'a>(&'a str);

impl Scanner<'_> {
    fn eat(&mut self, any: &[char]) -> bool {
        let Some(rest) = self.0.strip_prefix(any) else { return false };
        self.0 = rest;
        true
    }

    fn skip(&mut self, any: &[char]) -> bool {
        let before = self.0.len();
        self.0 = self.0.trim_start_matches(any);
        self.0.len() < before
    }

    fn word(&mut self, word: &str) -> bool {
        let is_next = self.0.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
        if is_next {
            self.0 = &self.0[word.len()..];
        }
        is_next
    }

    /// The position, from 1, of the name that comes next in full or as its first three letters.
    fn name(&mut self, names: &[&str]) -> Option<u32> {
        let at = names.iter().position(|name| self.word(name) || self.word(&name[..3]))?;
        u32::try_from(at + 1).ok()
    }

    fn number(&mut self, min_digits: usize, max_digits: usize) -> Option<u32> {
        let digits = self.0.bytes().take(max_digits).take_while(u8::is_ascii_digit).count();
        if digits < min_digits {
            return None;
        }
        let (number, rest) = self.0.split_at(digits);
        self.0 = rest;
        number.parse().ok()
    }

    fn month_and_day(&mut self, mark: char) -> Option<(u32, u32)> {
        let mut field = || self.eat(&[mark]).then(|| self.number(1, 2))?;
        Some((field()?, field()?))
    }

    fn clock(&mut self, may_be_compact: bool) -> Option<(u32, u32, Option<u32>)> {
        let hour = self.number(1, 2)?;
        if self.eat(&[':']) {
            let minute = self.number(1, 2)?;
            return Some((hour, minute, if self.eat(&[':']) { Some(self.number(1, 2)?) } else { None }));
        }
        may_be_compact.then(|| Some((hour, self.number(2, 2)?, Some(self.number(2, 2)?))))?
    }

    /// Microseconds, and whether further non-zero digits follow.
    fn fraction(&mut self) -> Option<(i64, bool)> {
        let (digits, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        let micros = digits.bytes().chain([b'0'; 6]).take(6).fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
        (!digits.is_empty()).then(|| (micros, digits.bytes().skip(6).any(|digit| digit != b'0')))
    }

    fn offset(&mut self) -> Option<i32> {
        if self.word("z") || self.word("utc") || self.word("gmt") {
            return Some(0);
        }
        let sign = if self.eat(&['+']) { 1 } else { self.eat(&['-', '\u{2212}']).then_some(-1)? };
        let mut seconds = self.number(2, 2).filter(|hours| *hours < 24)? * 3600;
        for unit in [60, 1] {
            if self.eat(&[':']) || self.0.starts_with(|c: char| c.is_ascii_digit()) {
                seconds += self.number(2, 2).filter(|count| *count < 60)? * unit;
            }
        }
        if seconds == 0 {
            // Go writes `+0000 UTC`.
            self.word(" utc");
        }
        Some(sign * i32::try_from(seconds).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exported_forms_are_the_same_instant() {
        for text in [
            "2026-01-15 09:00:00+00",
            "2026-01-15 10:00:00+01",
            "2026-01-15T10:00:00+0100",
            "2026-01-15 03:30:00.000 -05:30",
            "2026-01-15 09:53:28+00:53:28",
            "2026-01-15 09:00:00 UTC",
            "2026-01-15 09:00:00 +0000 UTC",
            "2026-01-15T09:00Z",
            "2026/1/15 9:00",
            "20260115T090000Z",
            "2026-01-15 09:00:00,0000009",
            "Thu, 15 Jan 2026 09:00:00 GMT",
            "January 15, 2026, 9:00 AM",
            "2026-01-15 12:00 pm +03",
            "2026-01-15 12:00 AM -09",
        ] {
            assert_eq!(Micros::parse(text).map(Micros::to_rfc3339).as_deref(), Ok("2026-01-15T09:00:00Z"), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_impossible_forms_are_rejected() {
        for text in [
            "01/02/2026",
            "15 Jan 26",
            "20260115",
            "2026-02-30",
            "2026-01-155",
            "2026-01-15 24:00",
            "2026-01-15 13:00 PM",
            "2026-01-15 09:00 CST",
            "2026-01-15 09:00 UTC+1",
            "2026-01-15 09:00+1",
            "2026-01-15é",
        ] {
            assert!(Micros::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn dropped_digits_are_reported() {
        let truncated = |text| TimeOfDay::parse(text).unwrap().is_truncated;
        assert_eq!([truncated("T10:00:00.123456000Z"), truncated("T10:00:00.123456100Z")], [false, true]);
    }
}
