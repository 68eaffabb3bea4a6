//! The stored form of a native histogram: the fields of a [`Composite`], as listed in `timeseries/store/FORMAT.md`.

use crate::composite::Composite;
use crate::error::{Error, Result};
use crate::histogram::{Bucket, Histogram, ResetHint};
use crate::series::{STALE_NAN, Series};

/// The sections of the keys. The low 32 bits of a key are a position or a bucket index.
const HEADER: u64 = 0;
const CUSTOM_BOUNDS: u64 = 1;
const POSITIVE: u64 = 2;
const NEGATIVE: u64 = 3;
/// "No reset" is not stored, because a late or deleted sample would make it wrong.
const HINTS: [ResetHint; 3] = [ResetHint::Unknown, ResetHint::Yes, ResetHint::Gauge];

impl Histogram {
    /// The stored fields, with ascending keys below 2^40. Empty buckets are left out.
    pub fn fields(&self) -> impl Iterator<Item = (u64, f64)> {
        let hint = HINTS.iter().position(|hint| *hint == self.reset_hint).unwrap_or(0);
        let header = [f64::from(self.schema), hint as f64, self.count, self.sum, self.zero_threshold, self.zero_count];
        let bounds = (CUSTOM_BOUNDS << 32..).zip(self.custom_bounds.iter().copied());
        (0..).zip(header).chain(bounds).chain(bucket_fields(POSITIVE, &self.positive)).chain(bucket_fields(NEGATIVE, &self.negative))
    }

    /// The inverse of [`Self::fields`].
    pub fn from_fields(fields: impl IntoIterator<Item = (u64, f64)>) -> Result<Self> {
        let unknown = || Error::corrupt("a histogram has an unknown field");
        let (mut histogram, mut header) = (Self::default(), [0.0; 6]);
        for (key, number) in fields {
            let bucket = Bucket { index: key as i32 ^ i32::MIN, count: number };
            match key >> 32 {
                HEADER => *header.get_mut(key as usize).ok_or_else(unknown)? = number,
                CUSTOM_BOUNDS => histogram.custom_bounds.push(number),
                POSITIVE => histogram.positive.push(bucket),
                NEGATIVE => histogram.negative.push(bucket),
                _ => return Err(unknown()),
            }
        }
        let [schema, hint, count, sum, zero_threshold, zero_count] = header;
        let reset_hint = *HINTS.get(hint as usize).ok_or_else(unknown)?;
        Ok(Self { schema: schema as i32, reset_hint, count, sum, zero_threshold, zero_count, ..histogram })
    }

    /// The stored value. Fails if the buckets are out of order or too many.
    pub fn to_composite(&self) -> Result<Composite> {
        Composite::new(self.fields())
    }

    /// The inverse of [`Self::to_composite`].
    pub fn from_composite(composite: &Composite) -> Result<Self> {
        Self::from_fields(composite.fields())
    }
}

impl Series {
    /// Appends a native histogram, which must be later than all samples.
    pub fn push_histogram(&mut self, time: i64, histogram: &Histogram) -> Result<()> {
        self.composites.push((time, histogram.to_composite()?));
        self.times.push(time);
        self.values.push(STALE_NAN);
        Ok(())
    }

    /// The native histograms with their times.
    pub fn histograms(&self) -> Result<Vec<(i64, Histogram)>> {
        self.composites.iter().map(|(time, composite)| Ok((*time, Histogram::from_composite(composite)?))).collect()
    }
}

fn bucket_fields(section: u64, buckets: &[Bucket]) -> impl Iterator<Item = (u64, f64)> {
    let field = move |bucket: &Bucket| (section << 32 | u64::from((bucket.index ^ i32::MIN).cast_unsigned()), bucket.count);
    buckets.iter().filter(|bucket| bucket.count != 0.0).map(field)
}
