//! The binary format of `numeric`: a header, and digits to the base 10,000.

use bigdecimal::BigDecimal;
use bytes::{Buf, BufMut, BytesMut};
use sql_dml::values::numeric::{MAX_DIGITS, parse};
use std::fmt::Write;

const NEGATIVE: u16 = 0x4000;

/// `None` for invalid bytes, NaN and the infinities.
pub(super) fn decode(mut bytes: &[u8]) -> Option<BigDecimal> {
    let (count, weight) = (bytes.try_get_u16().ok()?, bytes.try_get_i16().ok()?);
    let (sign, scale) = (bytes.try_get_u16().ok()?, bytes.try_get_u16().ok()?);
    if bytes.len() != 2 * usize::from(count) || ![0, NEGATIVE].contains(&sign) || usize::from(scale) > MAX_DIGITS {
        return None;
    }
    let mut text = String::from(if sign == NEGATIVE { "-0" } else { "0" });
    while let Ok(digit) = bytes.try_get_u16() {
        write!(text, "{:04}", Some(digit).filter(|digit| *digit < 10_000)?).ok()?;
    }
    Some(parse(&format!("{text}e{}", 4 * (i32::from(weight) + 1 - i32::from(count))))?.with_scale(scale.into()))
}

/// Writes a number that is given as plain decimal text.
pub(super) fn encode(text: &str, out: &mut BytesMut) {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let value = |digits: &[u8]| digits.iter().fold(0, |value, digit| value * 10 + u16::from(digit & 0xf));
    let mut digits: Vec<u16> = whole.as_bytes().rchunks(4).rev().map(value).collect();
    let whole_digits = digits.len();
    digits.extend(fraction.as_bytes().chunks(4).map(|chunk| value(chunk) * 10_u16.pow(4 - chunk.len() as u32)));
    let end = digits.iter().rposition(|digit| *digit != 0).map_or(0, |last| last + 1);
    let start = digits.iter().position(|digit| *digit != 0).unwrap_or(0);
    out.put_u16((end - start) as u16);
    out.put_i16(if end == 0 { 0 } else { whole_digits as i16 - start as i16 - 1 });
    out.put_u16(if text.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(fraction.len() as u16);
    digits[start..end].iter().for_each(|digit| out.put_u16(*digit));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_value_and_scale() {
        for text in ["0", "0.00", "-1", "10000", "12345.678", "-0.00000001", "100000000.10", "99999999999999999999999999999999999999"] {
            let mut bytes = BytesMut::new();
            encode(text, &mut bytes);
            assert_eq!(decode(&bytes).unwrap().to_plain_string(), text);
        }
    }
}
