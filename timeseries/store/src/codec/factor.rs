//! Common factors, such as 1,000 in millisecond times or the page size in memory gauges.

/// Exact division by multiplication with the modular inverse (Granlund and Montgomery).
struct Divisor {
    value: u64,
    inverse: u64,
    max_quotient: u64,
}

impl Divisor {
    fn new(value: u64) -> Self {
        let odd = value >> value.trailing_zeros();
        // Each Newton step doubles the number of correct bits, starting from three.
        let inverse = (0..5).fold(odd, |inverse, _| inverse.wrapping_mul(2u64.wrapping_sub(odd.wrapping_mul(inverse))));
        Self { value, inverse, max_quotient: u64::MAX / value }
    }

    fn divides(&self, number: u64) -> bool {
        number.wrapping_mul(self.inverse).rotate_right(self.value.trailing_zeros()) <= self.max_quotient
    }

    fn divide(&self, multiple: i64) -> i64 {
        (multiple >> self.value.trailing_zeros()).wrapping_mul(self.inverse as i64)
    }
}

/// If the offsets from the first value have a common factor above 1, replaces each value by its offset divided by the factor.
/// Returns the first value and the factor.
pub(super) fn extract(values: &mut [i64]) -> Option<(i64, u64)> {
    let first = *values.first()?;
    let mut offsets = values.iter().map(|value| value.wrapping_sub(first).unsigned_abs());
    let mut factor = offsets.find(|offset| *offset != 0)?;
    while factor > 1 {
        let divisor = Divisor::new(factor);
        let Some(offset) = offsets.find(|offset| !divisor.divides(*offset)) else {
            values.iter_mut().for_each(|value| *value = divisor.divide(value.wrapping_sub(first)));
            return Some((first, factor));
        };
        factor = gcd(offset, factor);
    }
    None
}

fn gcd(mut a: u64, mut b: u64) -> u64 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}
