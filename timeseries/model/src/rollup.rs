//! Roll-ups: the aggregates of one series over one interval.

use crate::stale::is_stale;
use serde::{Deserialize, Serialize};

/// The increase of a counter between two consecutive samples. A lower value means that the counter restarted from zero.
#[inline]
pub fn counter_step(previous: f64, next: f64) -> f64 {
    if next < previous { next } else { next - previous }
}

/// The aggregates of one or more consecutive samples, without stale markers. The default has no sample, and is a placeholder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rollup {
    /// The number of samples.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
    /// The lowest value. It is NaN only if all values are.
    pub min: f64,
    /// The highest value. It is NaN only if all values are.
    pub max: f64,
    /// The earliest value.
    pub first: f64,
    /// The latest value.
    pub last: f64,
    /// The time of `first`.
    pub first_time: i64,
    /// The time of `last`.
    pub last_time: i64,
    /// The counter increase from `first` to `last`, across resets.
    pub increase: f64,
}

impl Rollup {
    /// The roll-up of one sample.
    #[inline]
    pub fn new(time: i64, value: f64) -> Self {
        Self { count: 1, sum: value, min: value, max: value, first: value, last: value, first_time: time, last_time: time, increase: 0.0 }
    }

    /// The roll-up of samples in time order, unless there are only stale markers.
    pub fn of(times: &[i64], values: &[f64]) -> Option<Self> {
        let mut samples = times.iter().zip(values).filter(|(_, value)| !is_stale(**value)).map(|(time, value)| Self::new(*time, *value));
        let mut rollup = samples.next()?;
        samples.for_each(|sample| rollup.append(&sample));
        Some(rollup)
    }

    /// The bits of all fields, in the order of a roll-up table's columns. A cell holds one of them, big-endian.
    #[inline]
    pub fn to_words(&self) -> [u64; 9] {
        let [sum, min, max, first, last, increase] = [self.sum, self.min, self.max, self.first, self.last, self.increase].map(f64::to_bits);
        [self.count, sum, min, max, first, last, self.first_time.cast_unsigned(), self.last_time.cast_unsigned(), increase]
    }

    /// The inverse of [`Self::to_words`].
    #[inline]
    pub fn from_words([count, sum, min, max, first, last, first_time, last_time, increase]: [u64; 9]) -> Self {
        let [sum, min, max, first, last, increase] = [sum, min, max, first, last, increase].map(f64::from_bits);
        Self { count, sum, min, max, first, last, first_time: first_time.cast_signed(), last_time: last_time.cast_signed(), increase }
    }

    /// The form in which a tablet sends a roll-up: all fields in order, little-endian.
    pub fn to_bytes(&self) -> [u8; 72] {
        let mut bytes = [0; 72];
        bytes.copy_from_slice(self.to_words().map(u64::to_le_bytes).as_flattened());
        bytes
    }

    /// Reads the result of [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8; 72]) -> Self {
        Self::from_words(std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at])))
    }

    /// Adds the samples that directly follow these.
    #[inline]
    pub fn append(&mut self, later: &Self) {
        self.count += later.count;
        self.sum += later.sum;
        if later.min < self.min || self.min.is_nan() {
            self.min = later.min;
        }
        if later.max > self.max || self.max.is_nan() {
            self.max = later.max;
        }
        self.increase += counter_step(self.last, later.first) + later.increase;
        (self.last, self.last_time) = (later.last, later.last_time);
    }
}
