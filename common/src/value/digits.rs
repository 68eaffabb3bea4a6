//! Integer and timestamp output without `std::fmt` or allocation, for the values that most rows have.

use crate::time::Micros;
use chrono::{DateTime, Datelike, Timelike};

/// Appends an integer in decimal.
pub fn write_integer(number: i64, out: &mut String) {
    if number < 0 {
        out.push('-');
    }
    let magnitude = number.unsigned_abs();
    write_padded(magnitude, magnitude.checked_ilog10().map_or(1, |log| log as usize + 1), out);
}

/// Appends [`Micros::to_rfc3339`] as a JSON string.
pub fn write_timestamp(time: Micros, out: &mut String) {
    out.push('"');
    match DateTime::from_timestamp_micros(time.0).map(|utc| utc.naive_utc()).filter(|utc| (0..=9999).contains(&utc.year())) {
        None => out.push_str(&time.to_rfc3339()),
        Some(utc) => {
            write_padded(u64::from(utc.year().unsigned_abs()), 4, out);
            for (separator, field) in [('-', utc.month()), ('-', utc.day()), ('T', utc.hour()), (':', utc.minute()), (':', utc.second())] {
                out.push(separator);
                write_padded(u64::from(field), 2, out);
            }
            let micros = u64::from(utc.nanosecond() / 1000);
            if micros > 0 {
                let (fraction, width) = if micros.is_multiple_of(1000) { (micros / 1000, 3) } else { (micros, 6) };
                out.push('.');
                write_padded(fraction, width, out);
            }
            out.push('Z');
        }
    }
    out.push('"');
}

/// Appends the last `width` digits of `number`. The width is at most 20.
fn write_padded(mut number: u64, width: usize, out: &mut String) {
    let mut buffer = [0_u8; 20];
    let digits = &mut buffer[..width];
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    out.extend(digits.iter().map(|digit| char::from(digit & 0x7F)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::text::write_string;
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
