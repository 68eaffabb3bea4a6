//! Bucket layouts. Two histograms are combined in the finest layout that both convert to without splitting a bucket.

use super::{Bucket, Histogram};
use std::borrow::Cow;

/// Senders compute bucket bounds in different ways, so a zero threshold this close to a bound counts as that bound.
const BOUND_TOLERANCE: f64 = 1.0 + 1e-14;

/// One histogram has exponential buckets, and the other has custom ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncompatibleBuckets;

impl Histogram {
    /// Whether equal bucket indexes mean equal bounds in both.
    pub fn has_layout_of(&self, other: &Self) -> bool {
        self.schema == other.schema && self.zero_threshold == other.zero_threshold && self.custom_bounds == other.custom_bounds
    }

    /// Merges exponential buckets, unless the schema is already at most `schema`.
    pub fn reduce_to_schema(&mut self, schema: i32) {
        if schema < self.schema {
            let halvings = self.schema.abs_diff(schema).min(i32::BITS);
            for buckets in [&mut self.positive, &mut self.negative] {
                renumber(buckets, |index| -(-i64::from(index) >> halvings) as i32);
            }
            self.schema = schema;
        }
    }

    /// Converts this histogram to the common layout, and returns `other` in that layout.
    pub fn align<'a>(&mut self, other: &'a Self) -> Result<Cow<'a, Self>, IncompatibleBuckets> {
        if self.has_layout_of(other) {
            return Ok(Cow::Borrowed(other));
        }
        if self.is_custom() != other.is_custom() {
            return Err(IncompatibleBuckets);
        }
        let mut other = other.clone();
        if self.is_custom() {
            self.keep_bounds(&other.custom_bounds);
            other.keep_bounds(&self.custom_bounds);
        } else {
            while self.widen_zero_bucket(other.zero_threshold) || other.widen_zero_bucket(self.zero_threshold) {}
            self.reduce_to_schema(other.schema);
            other.reduce_to_schema(self.schema);
        }
        Ok(Cow::Owned(other))
    }

    /// Removes the custom bounds that are not among the sorted `kept`.
    fn keep_bounds(&mut self, kept: &[f64]) {
        let position = |bounds: &[f64], bound: f64| bounds.partition_point(|other| *other < bound);
        let shared: Vec<f64> = self.custom_bounds.iter().copied().filter(|bound| kept.get(position(kept, *bound)) == Some(bound)).collect();
        let mut buckets = std::mem::take(&mut self.positive);
        renumber(&mut buckets, |index| position(&shared, self.bounds(index).1) as i32);
        (self.positive, self.custom_bounds) = (buckets, shared);
    }

    /// Raises the zero threshold to `wanted`, or to the end of a populated bucket around it. Returns whether the threshold rose.
    fn widen_zero_bucket(&mut self, wanted: f64) -> bool {
        let rises = self.zero_threshold < wanted;
        if rises {
            let reached = |buckets: &[Bucket]| buckets.partition_point(|bucket| self.bounds(bucket.index).0 * BOUND_TOLERANCE < wanted);
            let (positive, negative) = (reached(&self.positive), reached(&self.negative));
            let absorbed: Vec<Bucket> = self.positive.drain(..positive).chain(self.negative.drain(..negative)).collect();
            let ends = absorbed.iter().filter(|bucket| bucket.count != 0.0).map(|bucket| self.bounds(bucket.index).1);
            self.zero_threshold = ends.filter(|end| *end > wanted * BOUND_TOLERANCE).fold(wanted, f64::max);
            self.zero_count += absorbed.iter().map(|bucket| bucket.count).sum::<f64>();
        }
        rises
    }
}

/// Applies a non-decreasing function to the indexes, and adds up the buckets that meet.
fn renumber(buckets: &mut Vec<Bucket>, new_index: impl Fn(i32) -> i32) {
    buckets.iter_mut().for_each(|bucket| bucket.index = new_index(bucket.index));
    buckets.dedup_by(|next, kept| {
        if next.index == kept.index {
            kept.count += next.count;
        }
        next.index == kept.index
    });
}
