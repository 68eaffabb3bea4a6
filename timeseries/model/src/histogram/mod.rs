//! Native histograms: one sample that holds a whole distribution, in exponential or custom buckets.
//!
//! `layout` brings two histograms to the same buckets, and `arithmetic` combines them.

mod arithmetic;
mod layout;
#[cfg(test)]
mod tests;

use crate::error::{Error, Result};
use crate::series::is_stale;
pub use layout::IncompatibleBuckets;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The schema of a histogram that lists its bucket bounds.
pub const CUSTOM_SCHEMA: i32 = -53;
/// In schema `n`, each power of two has 2^n buckets.
pub const EXPONENTIAL_SCHEMAS: RangeInclusive<i32> = -4..=8;

/// The sender's statement on a counter reset before a sample. The numbers are those of remote write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResetHint {
    /// A counter that may have been reset.
    #[default]
    Unknown = 0,
    /// A counter that was reset.
    Yes = 1,
    /// A counter that was not reset.
    No = 2,
    /// A gauge, whose counts may fall.
    Gauge = 3,
}

/// One bucket of a [`Histogram`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bucket {
    /// See [`Histogram::bounds`].
    pub index: i32,
    /// The observations in this bucket alone.
    pub count: f64,
}

/// A native histogram of Prometheus.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Histogram {
    /// Whether it is a counter or a gauge.
    pub reset_hint: ResetHint,
    /// One of [`EXPONENTIAL_SCHEMAS`], or [`CUSTOM_SCHEMA`].
    pub schema: i32,
    /// The number of observations, including NaNs, which are in no bucket.
    pub count: f64,
    /// The sum of the observations.
    pub sum: f64,
    /// The largest magnitude in the zero bucket.
    pub zero_threshold: f64,
    /// The observations in the zero bucket.
    pub zero_count: f64,
    /// The buckets above zero, or all custom buckets. Indexes ascend strictly, and a missing bucket is empty.
    pub positive: Vec<Bucket>,
    /// The buckets below zero, which mirror the positive ones.
    pub negative: Vec<Bucket>,
    /// The ascending upper bounds of custom buckets, without the last one, which is +Inf.
    pub custom_bounds: Vec<f64>,
}

impl Histogram {
    /// Whether it has custom buckets.
    pub fn is_custom(&self) -> bool {
        self.schema == CUSTOM_SCHEMA
    }

    /// Whether its counts may fall without a reset.
    pub fn is_gauge(&self) -> bool {
        self.reset_hint == ResetHint::Gauge
    }

    /// Whether it is a stale marker.
    pub fn is_stale(&self) -> bool {
        is_stale(self.sum)
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        let buckets = self.positive.capacity() + self.negative.capacity();
        size_of::<Self>() + buckets * size_of::<Bucket>() + self.custom_bounds.capacity() * size_of::<f64>()
    }

    /// The exclusive lower and the inclusive upper bound of a positive bucket. Exponential bucket 0 ends at 1.
    pub fn bounds(&self, index: i32) -> (f64, f64) {
        (self.upper_bound(i64::from(index) - 1), self.upper_bound(index.into()))
    }

    fn upper_bound(&self, index: i64) -> f64 {
        if self.is_custom() {
            return usize::try_from(index).map_or(f64::NEG_INFINITY, |at| self.custom_bounds.get(at).copied().unwrap_or(f64::INFINITY));
        }
        let exponent = index as f64 / 2f64.powi(self.schema);
        // Infinite observations have a bucket of their own, after the largest finite ones.
        if exponent == f64::from(f64::MAX_EXP) { f64::MAX } else { exponent.exp2() }
    }

    /// Removes empty buckets.
    pub fn compact(&mut self) {
        self.positive.retain(|bucket| bucket.count != 0.0);
        self.negative.retain(|bucket| bucket.count != 0.0);
    }

    /// Checks a histogram from a sender. Counts are floats, so they need not add up to `count`.
    pub fn validate(&self) -> Result<()> {
        let problem = self.bucket_problem().or_else(|| if self.is_custom() { self.custom_problem() } else { self.exponential_problem() });
        problem.map_or(Ok(()), |problem| Err(Error::Invalid(format!("invalid native histogram: {problem}"))))
    }

    fn bucket_problem(&self) -> Option<String> {
        let counts = self.positive.iter().chain(&self.negative).map(|bucket| bucket.count);
        if let Some(count) = counts.chain([self.count, self.zero_count]).find(|count| *count < 0.0) {
            return Some(format!("it has the count {count}; counts must not be negative"));
        }
        let unordered = self.positive.windows(2).chain(self.negative.windows(2)).find(|pair| pair[0].index >= pair[1].index)?;
        Some(format!("bucket {} follows bucket {}; buckets must ascend", unordered[1].index, unordered[0].index))
    }

    fn exponential_problem(&self) -> Option<String> {
        if !EXPONENTIAL_SCHEMAS.contains(&self.schema) {
            return Some(format!("its schema is {}; use -4 to 8, or {CUSTOM_SCHEMA} for custom buckets", self.schema));
        }
        if self.zero_threshold.is_nan() || self.zero_threshold < 0.0 {
            return Some(format!("its zero threshold is {}; use 0 or more", self.zero_threshold));
        }
        (!self.custom_bounds.is_empty()).then(|| format!("it has custom bounds in schema {}; use schema {CUSTOM_SCHEMA}", self.schema))
    }

    fn custom_problem(&self) -> Option<String> {
        let bounds = &self.custom_bounds;
        if !bounds.iter().chain([&f64::INFINITY]).is_sorted_by(|a, b| a < b) {
            return Some("its custom bounds must ascend strictly, without NaN and +Inf".into());
        }
        if self.zero_count != 0.0 || self.zero_threshold != 0.0 || !self.negative.is_empty() {
            return Some("it has custom bounds, so it must have no zero bucket and no negative buckets".into());
        }
        let stray = self.positive.iter().find(|bucket| !usize::try_from(bucket.index).is_ok_and(|index| index <= bounds.len()))?;
        Some(format!("it has bucket {}, but its custom bounds define only buckets 0 to {}", stray.index, bounds.len()))
    }
}
