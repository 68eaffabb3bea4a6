//! Integer and timestamp output without `std::fmt` or allocation, for the values that most rows have.

use super::text::write_string;
use crate::time::Micros;
use chrono::{DateTime, Datelike, Timelike};

/// Appends an integer in decimal.
pub fn write_integer(number: i64, out: &mut String) {
    out.push_str(itoa::Buffer::new().format(number));
}

/// Appends [`Micros::to_rfc3339`] as a JSON string.
pub fn write_timestamp(time: Micros, out: &mut String) {
    match timestamp_text(time) {
        Some((text, length)) => out.push_str(str::from_utf8(&text[..length]).expect("the template and the digits are ASCII")),
        None => write_string(&time.to_rfc3339(), out),
    }
}

/// The quoted text of a time in the years 0 to 9999, and its length.
#[inline]
pub(super) fn timestamp_text(time: Micros) -> Option<([u8; 29], usize)> {
    let utc = DateTime::from_timestamp_micros(time.0).map(|utc| utc.naive_utc()).filter(|utc| (0..=9999).contains(&utc.year()))?;
    let (year, micros) = (utc.year().unsigned_abs(), utc.nanosecond() / 1000);
    let mut text = *b"\"0000-00-00T00:00:00.000000Z\"";
    let mut put = |at: usize, pair: u32| (text[at], text[at + 1]) = (b'0' + (pair / 10) as u8, b'0' + (pair % 10) as u8);
    put(1, year / 100);
    put(3, year % 100);
    put(6, utc.month());
    put(9, utc.day());
    put(12, utc.hour());
    put(15, utc.minute());
    put(18, utc.second());
    put(21, micros / 10_000);
    put(23, micros / 100 % 100);
    put(25, micros % 100);
    let end = match micros {
        0 => 20,
        _ if micros.is_multiple_of(1000) => 24,
        _ => 27,
    };
    (text[end], text[end + 1]) = (b'Z', b'"');
    Some((text, end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn written(write: impl FnOnce(&mut String)) -> String {
        let mut out = String::new();
        write(&mut out);
        out
    }

    proptest! {
        #[test]
        fn integers_are_those_of_the_standard_library(n in prop_oneof![any::<i64>(), -1100_i64..1100, Just(i64::MIN), Just(0_i64)]) {
            prop_assert_eq!(written(|out| write_integer(n, out)), n.to_string());
        }

        #[test]
        fn timestamps_are_those_of_chrono(bits: i64, shift in 0_u32..16, unit in prop_oneof![Just(1_i64), Just(1000), Just(1_000_000)]) {
            let time = Micros((bits >> shift) / unit * unit);
            prop_assert_eq!(written(|out| write_timestamp(time, out)), format!("\"{}\"", time.to_rfc3339()));
        }

        #[test]
        fn strings_are_those_of_serde_json(text in "[\\x00-\\x7fé€]{0,6}") {
            prop_assert_eq!(written(|out| write_string(&text, out)), serde_json::to_string(&text).unwrap());
        }
    }
}
