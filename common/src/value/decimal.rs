//! Decimals as scaled 128-bit integers: exact parsing and formatting.

use std::fmt::{Display, Write};

/// Why a text is not a value of a decimal type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misfit {
    /// It is not a number.
    Syntax,
    /// It has more digits after the point than the scale.
    Scale,
    /// It has too many digits before the point.
    Precision,
}

/// Whether `units` has at most `precision` digits.
pub(super) fn fits(units: i128, precision: u8) -> bool {
    static POWERS: [u128; 39] = {
        let (mut powers, mut i) = ([1; 39], 1);
        while i < powers.len() {
            powers[i] = powers[i - 1] * 10;
            i += 1;
        }
        powers
    };
    POWERS.get(usize::from(precision)).is_some_and(|limit| units.unsigned_abs() < *limit)
}

/// The number in `text` times 10 to the power of `scale`. The text may have a sign, a point and an exponent. Nothing is rounded.
pub(super) fn parse(text: &str, precision: u8, scale: u8) -> Result<i128, Misfit> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().map_err(|_| Misfit::Syntax)?),
        None => (text, 0),
    };
    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = || whole.bytes().chain(fraction.bytes());
    if digits().next().is_none() || !digits().all(|b| b.is_ascii_digit()) {
        return Err(Misfit::Syntax);
    }
    let zeros = digits().rev().take_while(|b| *b == b'0').count();
    let significant = whole.len() + fraction.len() - zeros;
    if significant == 0 {
        return Ok(0);
    }
    let shift = i64::from(exponent) + i64::from(scale) + zeros as i64 - fraction.len() as i64;
    if shift < 0 {
        return Err(Misfit::Scale);
    }
    let units = digits().take(significant).try_fold(0_i128, |n, b| n.checked_mul(10)?.checked_add(i128::from(b - b'0')));
    let units = units.and_then(|units| units.checked_mul(10_i128.checked_pow(u32::try_from(shift).ok()?)?));
    let units = units.filter(|units| fits(*units, precision)).ok_or(Misfit::Precision)?;
    Ok(if mantissa.starts_with('-') { -units } else { units })
}

/// Appends `units / 10^scale` with exactly `scale` digits after the point, or with none if `scale` is negative.
///
/// `units` is an integer of any width. Arrow's formatter would drop the digits that exceed the precision of a type.
pub fn write(units: impl Display, scale: impl Into<i32>, out: &mut String) {
    let (start, scale) = (out.len(), scale.into());
    _ = write!(out, "{units}");
    let (first_digit, places) = (start + usize::from(out[start..].starts_with('-')), scale.unsigned_abs() as usize);
    if scale > 0 {
        for _ in out.len() - first_digit..=places {
            out.insert(first_digit, '0');
        }
        out.insert(out.len() - places, '.');
    } else if &out[start..] != "0" {
        out.extend(std::iter::repeat_n('0', places));
    }
}

/// The text that [`write()`] appends.
#[must_use]
pub fn to_text(units: impl Display, scale: impl Into<i32>) -> String {
    let mut text = String::new();
    write(units, scale, &mut text);
    text
}

#[cfg(test)]
mod tests {
    use super::to_text;
    use arrow::datatypes::i256;

    #[test]
    fn any_scale_and_width_is_written_in_full() {
        for (units, scale, text) in [(-5, 3, "-0.005"), (0, 2, "0.00"), (120, 2, "1.20"), (12, 2, "0.12"), (-7, -2, "-700"), (0, -2, "0")] {
            assert_eq!(to_text(units, scale), text);
        }
        assert_eq!(to_text(i256::from_parts(0, -1), 38), "-3.40282366920938463463374607431768211456");
    }
}
