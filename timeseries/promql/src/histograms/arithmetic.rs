//! Arithmetic on native histograms, with the annotations of PromQL.

use crate::context::{Note, Notes};
use crate::statistics::{OVERFLOW_SCALE, rounding_error};
use series_model::{Histogram, ResetHint};

/// `None` if the buckets are incompatible.
pub(crate) fn add(left: Histogram, right: &Histogram, notes: &mut Notes) -> Option<Histogram> {
    combine(left, right, notes, |left, right| left + right)
}

/// A difference is a gauge.
pub(crate) fn subtract(left: Histogram, right: &Histogram, notes: &mut Notes) -> Option<Histogram> {
    combine(left, right, notes, |left, right| left - right).map(gauge)
}

fn combine(mut left: Histogram, right: &Histogram, notes: &mut Notes, function: impl Fn(f64, f64) -> f64) -> Option<Histogram> {
    if left.is_custom() != right.is_custom() {
        notes.insert(Note::MixedBuckets);
    } else if left.custom_bounds != right.custom_bounds {
        notes.insert(Note::MergedBounds);
    }
    left.combine(right, function).ok().map(|()| left)
}

pub(crate) fn gauge(histogram: Histogram) -> Histogram {
    Histogram { reset_hint: ResetHint::Gauge, ..histogram }
}

pub(crate) fn multiply(mut histogram: Histogram, factor: f64) -> Histogram {
    histogram.map_counts(|count| count * factor);
    if factor < 0.0 { gauge(histogram) } else { histogram }
}

/// A division by zero leaves only the zero bucket.
pub(crate) fn divide(mut histogram: Histogram, divisor: f64) -> Histogram {
    if divisor == 0.0 {
        histogram.positive.clear();
        histogram.negative.clear();
    }
    histogram.map_counts(|count| count / divisor);
    if divisor < 0.0 { gauge(histogram) } else { histogram }
}

/// A compensated sum of histograms.
#[derive(Debug)]
pub(crate) struct HistogramSum {
    total: Histogram,
    /// The rounding errors of `total`.
    lost: Histogram,
    /// The factor of all terms. It shrinks if the sum overflows, because the mean may still be finite.
    scale: f64,
}

impl HistogramSum {
    pub fn new(total: Histogram) -> Self {
        let lost = Histogram { schema: total.schema, custom_bounds: total.custom_bounds.clone(), ..Histogram::default() };
        Self { total, lost, scale: 1.0 }
    }

    pub fn bytes(&self) -> usize {
        self.total.bytes() + self.lost.bytes()
    }

    /// `None` if the buckets are incompatible.
    pub fn plus(self, term: &Histogram, notes: &mut Notes) -> Option<Self> {
        let Self { total: mut before, mut lost, scale } = self;
        let total = combine(before.clone(), term, notes, |total, term| total + term * scale)?;
        let counts = total.positive.iter().chain(&total.negative).map(|bucket| bucket.count);
        if scale == 1.0 && counts.chain([total.count, total.sum, total.zero_count]).any(f64::is_infinite) {
            let scale = OVERFLOW_SCALE;
            return Self { total: multiply(before, scale), lost: multiply(lost, scale), scale }.plus(term, notes);
        }
        before.combine(term, |total, term| rounding_error(total, term * scale)).ok()?;
        lost.add(&before).ok()?;
        Some(Self { total, lost, scale })
    }

    pub fn divided_by(mut self, divisor: f64) -> Option<Histogram> {
        let divisor = divisor * self.scale;
        self.total.combine(&self.lost, |total, lost| total / divisor + lost / divisor).ok().map(|()| self.total)
    }
}
