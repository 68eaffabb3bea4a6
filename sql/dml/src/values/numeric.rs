//! The text format of `numeric`.

use bigdecimal::BigDecimal;

/// The most digits of a number from a client, and its largest exponent.
pub const MAX_DIGITS: usize = 1000;

/// Parses a finite number of bounded size.
pub fn parse(text: &str) -> Option<BigDecimal> {
    let number: BigDecimal = Some(text).filter(|text| text.len() <= MAX_DIGITS)?.parse().ok()?;
    (number.fractional_digit_count().unsigned_abs() <= MAX_DIGITS as u64).then_some(number)
}
