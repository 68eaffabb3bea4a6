//! Sums, differences and counter resets of histograms.

use super::{Bucket, Histogram, IncompatibleBuckets, ResetHint};

impl Histogram {
    /// Applies `function` to the sum and to every count.
    pub fn map_counts(&mut self, function: impl Fn(f64) -> f64) {
        let buckets = self.positive.iter_mut().chain(&mut self.negative).map(|bucket| &mut bucket.count);
        buckets.chain([&mut self.count, &mut self.sum, &mut self.zero_count]).for_each(|value| *value = function(*value));
    }

    /// Replaces the sum and every count by `function(own, other's)`, in the common layout. An error changes nothing.
    pub fn combine(&mut self, other: &Self, function: impl Fn(f64, f64) -> f64) -> Result<(), IncompatibleBuckets> {
        let other = self.align(other)?;
        self.count = function(self.count, other.count);
        self.sum = function(self.sum, other.sum);
        self.zero_count = function(self.zero_count, other.zero_count);
        for (own, others) in [(&mut self.positive, &other.positive), (&mut self.negative, &other.negative)] {
            if own.iter().map(|bucket| bucket.index).eq(others.iter().map(|bucket| bucket.index)) {
                own.iter_mut().zip(others).for_each(|(own, other)| own.count = function(own.count, other.count));
            } else {
                *own = outer_join(own, others).map(|(index, own, other)| Bucket { index, count: function(own, other) }).collect();
            }
        }
        self.reset_hint = if self.is_gauge() || other.is_gauge() { ResetHint::Gauge } else { ResetHint::Unknown };
        Ok(())
    }

    /// Adds the observations of `other`.
    pub fn add(&mut self, other: &Self) -> Result<(), IncompatibleBuckets> {
        self.combine(other, |own, other| own + other)
    }

    /// Removes the observations of `other`. Counts can become negative.
    pub fn subtract(&mut self, other: &Self) -> Result<(), IncompatibleBuckets> {
        self.combine(other, |own, other| own - other)
    }

    /// Whether both have the same layout, counts and sum. NaN equals NaN, and hints do not matter.
    pub fn has_values_of(&self, other: &Self) -> bool {
        let mut values = self.paired_counts(other).chain([(self.sum, other.sum)]);
        self.has_layout_of(other) && values.all(|(own, other)| own == other || (own.is_nan() && other.is_nan()))
    }

    /// Whether a counter cannot have grown from `previous` to this: a count fell, or exponential buckets became finer.
    ///
    /// Hints are ignored, because the sample before this one in a query need not be the one that the sender saw.
    pub fn is_reset_after(&self, previous: &Self) -> bool {
        let has_fallen = |now: &Self, before: &Self| now.paired_counts(before).any(|(now, before)| now < before);
        if self.has_layout_of(previous) {
            return has_fallen(self, previous);
        }
        let mut now = self.clone();
        let Ok(before) = now.align(previous) else { return true };
        now.schema != self.schema || now.zero_threshold != self.zero_threshold || has_fallen(&now, &before)
    }

    /// The increase of a counter between two consecutive samples.
    pub fn increase_since(&self, previous: &Self) -> Self {
        let mut increase = self.clone();
        if !self.is_reset_after(previous) && increase.subtract(previous).is_ok() {
            increase.compact();
        }
        increase
    }

    fn paired_counts<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (f64, f64)> {
        let buckets = outer_join(&self.positive, &other.positive).chain(outer_join(&self.negative, &other.negative));
        [(self.count, other.count), (self.zero_count, other.zero_count)].into_iter().chain(buckets.map(|(_, own, other)| (own, other)))
    }
}

/// Each index of either list, with both counts.
fn outer_join<'a>(left: &'a [Bucket], right: &'a [Bucket]) -> impl Iterator<Item = (i32, f64, f64)> {
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    std::iter::from_fn(move || {
        let index = left.peek().into_iter().chain(right.peek()).map(|bucket| bucket.index).min()?;
        let [a, b] = [&mut left, &mut right].map(|side| side.next_if(|bucket| bucket.index == index).map_or(0.0, |bucket| bucket.count));
        Some((index, a, b))
    })
}
