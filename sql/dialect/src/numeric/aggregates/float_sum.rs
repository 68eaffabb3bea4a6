//! The exact sum of floats: values are added and removed in any order, and the result is rounded once.
//!
//! The sum is kept as a list of floats that do not overlap (Shewchuk, "Adaptive Precision Floating-Point Arithmetic and Fast Robust
//! Geometric Predicates", 1997). NaN and the two infinities are counted apart, so that they can be removed again.

use crate::error::into_datafusion;
use common::Reason;
use common::partial_aggregate::FloatPair;
use datafusion::common::{Result, exec_err};

/// The values that are counted instead of added.
const SPECIALS: [f64; 3] = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY];

/// The exact sum of a multiset of floats.
#[derive(Clone, Debug, Default)]
pub struct ExactFloatSum {
    count: i64,
    /// The number of each of [`SPECIALS`].
    specials: [i64; 3],
    /// The infinity that the finite values have reached; 0 if they have not.
    overflow: f64,
    /// The exact sum of the finite values, by rising magnitude. The range of a float bounds it to about 40 parts.
    parts: Vec<f64>,
}

impl ExactFloatSum {
    pub(super) fn add(&mut self, value: f64) {
        if value.is_finite() {
            self.count += 1;
            self.add_part(value);
        } else {
            self.add_times(value, 1);
        }
    }

    pub(super) fn add_all(&mut self, values: impl Iterator<Item = f64>) {
        let (mut pair, mut count) = (FloatPair::default(), 0);
        for value in values {
            if pair.try_add(value) { count += 1 } else { self.add(value) }
        }
        self.add_pair(pair, count);
    }

    fn add_pair(&mut self, pair: FloatPair, count: i64) {
        self.count += count;
        self.add_part(pair.low);
        self.add_part(pair.high);
    }

    /// Adds a value `times` times. A negative number removes it.
    pub fn add_times(&mut self, value: f64, times: i64) {
        self.count += times;
        if !value.is_finite() {
            self.specials[if value.is_nan() { 0 } else { 1 + usize::from(value < 0.0) }] += times;
            return;
        }
        // Doubling is exact, and a product with `times` is not.
        let (mut multiple, mut bits) = (if times < 0 { -value } else { value }, times.unsigned_abs());
        while bits > 0 {
            if bits & 1 == 1 {
                self.add_part(multiple);
            }
            (multiple, bits) = (multiple * 2.0, bits >> 1);
        }
    }

    fn add_part(&mut self, mut value: f64) {
        let mut kept = 0;
        for at in 0..self.parts.len() {
            let part = self.parts[at];
            let (large, small) = if value.abs() < part.abs() { (part, value) } else { (value, part) };
            value = large + small;
            let error = small - (value - large);
            if error != 0.0 {
                self.parts[kept] = error;
                kept += 1;
            }
        }
        self.parts.truncate(kept);
        if !value.is_finite() {
            self.overflow += value;
            self.parts.clear();
        } else if value != 0.0 {
            self.parts.push(value);
        }
    }

    /// Whether a partial sum has left the range of a float. Values cannot be removed from such a sum.
    #[must_use]
    pub fn has_overflowed(&self) -> bool {
        self.overflow != 0.0
    }

    /// Whether the counts show that a value was removed without having been added.
    #[must_use]
    pub fn is_inconsistent(&self) -> bool {
        let finite = self.count - self.specials.iter().sum::<i64>();
        finite < 0 || self.specials.iter().any(|count| *count < 0) || (finite == 0 && !self.parts.is_empty())
    }

    /// Makes [`Self::to_bytes`] depend only on the values in the sum, and not on their order or on removed values.
    pub fn normalize(&mut self) {
        if self.parts.len() < 2 {
            return;
        }
        let mut parts = Vec::new();
        while !self.parts.is_empty() {
            let largest = self.rounded();
            parts.push(largest);
            self.add_part(-largest);
        }
        parts.reverse();
        self.parts = parts;
    }

    /// Little-endian words: the count, the counts of NaN, infinity and -infinity, the overflow, and the parts.
    /// The state of derived tables stores these bytes.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let counts = [self.count].into_iter().chain(self.specials).map(i64::to_le_bytes);
        counts.chain([self.overflow].iter().chain(&self.parts).map(|part| part.to_le_bytes())).flatten().collect()
    }

    /// Adds the values of a sum in the form of [`Self::to_bytes`].
    ///
    /// # Errors
    /// The bytes are too few.
    pub fn merge(&mut self, bytes: &[u8]) -> Result<()> {
        let [count, nans, positive, negative, overflow, parts @ ..] = bytes.as_chunks::<8>().0 else {
            return exec_err!("a partial float sum has only {} bytes", bytes.len());
        };
        self.count += i64::from_le_bytes(*count);
        for (own, other) in self.specials.iter_mut().zip([nans, positive, negative]) {
            *own += i64::from_le_bytes(*other);
        }
        self.overflow += f64::from_le_bytes(*overflow);
        for part in parts {
            self.add_part(f64::from_le_bytes(*part));
        }
        Ok(())
    }

    /// The float nearest to the sum of the parts, with ties to even.
    fn rounded(&self) -> f64 {
        let mut parts = self.parts.iter().rev().copied();
        let (mut total, mut error) = (parts.next().unwrap_or(0.0), 0.0_f64);
        for part in parts.by_ref() {
            let before = total;
            total = before + part;
            error = part - (total - before);
            if error != 0.0 {
                break;
            }
        }
        // What looks like a tie is none if a smaller part pulls the same way.
        let beyond = total + error * 2.0;
        if parts.next().is_some_and(|next| (next < 0.0) == (error < 0.0)) && beyond - total == error * 2.0 { beyond } else { total }
    }

    /// The sum or the mean. `None` without values.
    ///
    /// # Errors
    /// The sum of finite values is out of range.
    pub fn finish(&self, is_mean: bool) -> Result<Option<f64>> {
        let finite = if self.overflow == 0.0 { self.rounded() } else { self.overflow };
        let special = SPECIALS.into_iter().zip(self.specials).filter(|(_, count)| *count > 0).map(|(value, _)| value).reduce(|a, b| a + b);
        if special.is_none() && !finite.is_finite() {
            let message = format!("double precision out of range: {}", if is_mean { "avg" } else { "sum" });
            return Err(into_datafusion(Reason::NumericValueOutOfRange.error(message)));
        }
        let total = special.unwrap_or(finite);
        let result = if is_mean { total / self.count as f64 } else { total };
        Ok((self.count > 0).then_some(if result.is_nan() { f64::NAN } else { result }))
    }
}

/// An [`ExactFloatSum`] that allocates only for the values that two floats cannot hold. It cannot remove values.
#[derive(Debug, Default)]
pub(super) struct InlineSum {
    pair: FloatPair,
    /// The values that `rest` does not count.
    count: i64,
    rest: Option<Box<ExactFloatSum>>,
}

impl InlineSum {
    #[inline]
    pub(super) fn add(&mut self, value: f64) {
        if self.pair.try_add(value) { self.count += 1 } else { self.rest().add(value) }
    }

    #[cold]
    fn rest(&mut self) -> &mut ExactFloatSum {
        self.rest.get_or_insert_default()
    }

    /// As [`ExactFloatSum::merge`].
    pub(super) fn merge(&mut self, bytes: &[u8]) -> Result<()> {
        const ZERO: [u8; 8] = [0; 8];
        let [count, ZERO, ZERO, ZERO, ZERO, parts @ ..] = bytes.as_chunks::<8>().0 else { return self.rest().merge(bytes) };
        self.count += i64::from_le_bytes(*count);
        for part in parts.iter().copied().map(f64::from_le_bytes) {
            if !self.pair.try_add(part) {
                self.rest().add_part(part);
            }
        }
        Ok(())
    }

    /// Appends the bytes that [`Self::merge`] takes.
    pub(super) fn write(self, out: &mut Vec<u8>) {
        if self.rest.is_some() {
            return out.extend(self.into_exact().to_bytes());
        }
        let words = [self.count.cast_unsigned(), 0, 0, 0, 0, self.pair.low.to_bits(), self.pair.high.to_bits()];
        out.extend_from_slice(words.map(u64::to_le_bytes).as_flattened());
    }

    pub(super) fn into_exact(self) -> ExactFloatSum {
        let mut sum = self.rest.map_or_else(ExactFloatSum::default, |rest| *rest);
        sum.add_pair(self.pair, self.count);
        sum
    }

    /// As [`ExactFloatSum::finish`].
    pub(super) fn finish(self, is_mean: bool) -> Result<Option<f64>> {
        let total = self.pair.high + self.pair.low;
        if self.rest.is_some() || !total.is_finite() {
            return self.into_exact().finish(is_mean);
        }
        Ok((self.count > 0).then(|| if is_mean { total / self.count as f64 } else { total }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(values: &[f64], piece: usize) -> ExactFloatSum {
        let mut total = ExactFloatSum::default();
        for values in values.chunks(piece) {
            let mut partial = ExactFloatSum::default();
            values.iter().for_each(|value| partial.add(*value));
            total.merge(&partial.to_bytes()).unwrap();
        }
        total
    }

    fn sum(values: &[f64], piece: usize) -> Option<f64> {
        merged(values, piece).finish(false).unwrap()
    }

    /// Integers of both signs and of up to 91 bits.
    fn scattered() -> Vec<f64> {
        (1..=500_i32).map(|n| f64::from(n.wrapping_mul(-1_640_531_535)) * (1_u64 << (n * 37 % 60)) as f64).collect()
    }

    #[test]
    fn a_sum_is_the_rounded_exact_sum_in_any_order_and_pieces() {
        let mut values = scattered();
        let exact = values.iter().map(|value| *value as i128).sum::<i128>() as f64;
        for piece in [1, 7, 500] {
            values.sort_by_key(|value| value.to_bits() % (piece as u64 + 100));
            assert_eq!(sum(&values, piece), Some(exact));
        }
        assert_eq!(sum(&[1e-16, 1.0, 1e16], 2), Some(10_000_000_000_000_002.0));
    }

    #[test]
    fn special_values_behave_as_in_a_plain_sum() {
        assert_eq!(sum(&[], 1), None);
        assert_eq!(merged(&[1.0, 2.0], 1).finish(true).unwrap(), Some(1.5));
        assert_eq!(sum(&[1.0, f64::INFINITY], 1), Some(f64::INFINITY));
        assert!(sum(&[f64::NEG_INFINITY, f64::INFINITY], 1).unwrap().is_nan());
        assert!(merged(&[f64::MAX; 2], 2).finish(false).unwrap_err().to_string().contains("out of range"));
    }

    #[test]
    fn removed_values_leave_no_trace() {
        let kept = [1e-9, 0.1, 3e7];
        let (mut total, mut expected) = (merged(&kept, 1), merged(&kept, 3));
        let passing: Vec<f64> = scattered().into_iter().chain(SPECIALS).chain([1e20, 0.3]).collect();
        passing.iter().for_each(|value| total.add_times(*value, 7));
        assert!(total.finish(false).unwrap().unwrap().is_nan());
        for times in [-3, -4] {
            passing.iter().for_each(|value| total.add_times(*value, times));
        }
        total.normalize();
        expected.normalize();
        assert_eq!(total.to_bytes(), expected.to_bytes());
        assert_eq!(total.finish(false).unwrap(), sum(&kept, 1));
        assert!(!total.is_inconsistent());
        total.add_times(f64::NAN, -1);
        assert!(total.is_inconsistent());
    }

    #[test]
    fn inline_sums_equal_exact_sums() {
        let values = [0.1, -0.0, 1e300, -1e300, 5e-324, 1e16, 1.0, -0.3, f64::NAN, f64::INFINITY];
        for n in 0..100_000_usize {
            let chosen = [1, 10, 100, 1000, 10_000].map(|unit| values[n / unit % 10]);
            let (mut exact, mut batched) = (ExactFloatSum::default(), ExactFloatSum::default());
            let (mut first, mut second, mut bytes) = (InlineSum::default(), InlineSum::default(), Vec::new());
            chosen.iter().for_each(|value| exact.add(*value));
            batched.add_all(chosen.into_iter());
            chosen[..2].iter().for_each(|value| first.add(*value));
            chosen[2..].iter().for_each(|value| second.add(*value));
            second.write(&mut bytes);
            first.merge(&bytes).unwrap();
            let means = [exact.finish(true), batched.finish(true), first.finish(true)];
            let means = means.map(|mean| mean.unwrap().map(f64::to_bits));
            assert_eq!(means, [means[0]; 3], "{chosen:?}");
        }
    }
}
