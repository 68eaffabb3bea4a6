//! Bins: buckets with their bounds, and the assumed distribution of their observations.

use series_model::{Bucket, Histogram};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Observations are uniform on a logarithmic scale. In the other kinds, the scale is linear.
    Exponential,
    Zero,
    /// A custom bucket of a native histogram, or a bucket of a classic one.
    Custom,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bin {
    pub kind: Kind,
    pub lower: f64,
    pub upper: f64,
    pub count: f64,
}

/// The populated bins in ascending order. As in Prometheus, a zero bucket with a negative count is left out.
pub(crate) fn bins(histogram: &Histogram) -> impl DoubleEndedIterator<Item = Bin> + Clone {
    let negative = histogram.negative.iter().rev().map(|bucket| Bin::negative(histogram, bucket));
    let positive = histogram.positive.iter().map(|bucket| Bin::positive(histogram, bucket));
    negative.chain((histogram.zero_count > 0.0).then(|| Bin::zero(histogram))).chain(positive).filter(|bin| bin.count != 0.0)
}

impl Bin {
    pub fn positive(histogram: &Histogram, bucket: &Bucket) -> Self {
        let (lower, upper) = histogram.bounds(bucket.index);
        let (kind, lower) =
            if histogram.is_custom() { (Kind::Custom, lower) } else { (Kind::Exponential, lower.max(histogram.zero_threshold)) };
        Self { kind, lower, upper, count: bucket.count }
    }

    pub fn negative(histogram: &Histogram, bucket: &Bucket) -> Self {
        let mirror = Self::positive(histogram, bucket);
        Self { lower: -mirror.upper, upper: -mirror.lower, ..mirror }
    }

    pub fn zero(histogram: &Histogram) -> Self {
        Self { kind: Kind::Zero, lower: -histogram.zero_threshold, upper: histogram.zero_threshold, count: histogram.zero_count }
    }

    /// Whether the lower and the upper bound belong to the bin.
    pub fn closed_ends(&self) -> (bool, bool) {
        match self.kind {
            Kind::Exponential => (self.lower < 0.0, self.upper > 0.0),
            Kind::Zero => (true, true),
            Kind::Custom => (self.lower == f64::NEG_INFINITY, true),
        }
    }

    /// Ends a bin around zero at zero, if all other bins of `histogram` are on one side.
    pub fn one_sided(self, histogram: &Histogram) -> Self {
        match (self.kind, histogram.negative.is_empty(), histogram.positive.is_empty()) {
            (Kind::Zero, true, false) => Self { lower: 0.0, ..self },
            (Kind::Zero, false, true) => Self { upper: 0.0, ..self },
            (Kind::Custom, ..) if self.lower == f64::NEG_INFINITY && self.upper > 0.0 => Self { lower: 0.0, ..self },
            _ => self,
        }
    }

    /// The position of a value on the scale on which observations are uniform.
    fn scaled(&self, value: f64) -> f64 {
        if self.kind == Kind::Exponential { value.abs().log2() } else { value }
    }

    /// The share of the observations that are below `value`. Those of an unbounded bin count as infinite.
    pub fn share_below(&self, value: f64) -> f64 {
        if value <= self.lower {
            0.0
        } else if value >= self.upper || self.lower == f64::NEG_INFINITY {
            1.0
        } else {
            (self.scaled(value) - self.scaled(self.lower)) / (self.scaled(self.upper) - self.scaled(self.lower))
        }
    }

    /// The inverse of [`Self::share_below`]. An unbounded custom bin gives its finite bound.
    pub fn value_at(&self, share: f64) -> f64 {
        let position = self.scaled(self.lower) + (self.scaled(self.upper) - self.scaled(self.lower)) * share;
        match self.kind {
            Kind::Exponential => position.exp2().copysign(self.upper),
            _ if self.lower.is_infinite() => self.upper,
            _ if self.upper.is_infinite() => self.lower,
            _ => position,
        }
    }
}
