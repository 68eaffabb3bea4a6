//! The text format of `numeric`.

use bigdecimal::BigDecimal;

/// The most digits of a number from a client, and its largest exponent.
pub const MAX_DIGITS: usize = 1000;

/// So many digits always fit 64 bits.
const WORD_DIGITS: usize = 18;

/// Parses a finite number of bounded size.
pub fn parse(text: &str) -> Option<BigDecimal> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = whole.bytes().chain(fraction.bytes());
    if !whole.is_empty() && text.len() <= WORD_DIGITS && digits.clone().all(|byte| byte.is_ascii_digit()) {
        return Some(BigDecimal::new(
            digits.fold(0_u64, |units, digit| units * 10 + u64::from(digit - b'0')).into(),
            fraction.len() as i64,
        ));
    }
    let number: BigDecimal = Some(text).filter(|text| text.len() <= MAX_DIGITS)?.parse().ok()?;
    (number.fractional_digit_count().unsigned_abs() <= MAX_DIGITS as u64).then_some(number)
}
