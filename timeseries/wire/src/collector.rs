//! Collects the valid samples of a request into a batch, and the reasons for rejecting the others.

use crate::error::{Error, Result};
use crate::metadata::MetadataList;
use foldhash::HashMap;
use series_model::{BatchBuilder, EXPONENTIAL_SCHEMAS, Histogram, STALE_NAN, SampleBatch};
use std::collections::hash_map::Entry;
use std::fmt;
use std::ops::Range;

/// The limit on a decoded batch.
const MAX_BATCH_BYTES: usize = 128 << 20;
/// The limit on text that a request states once and uses many times. It bounds the CPU time of a small request.
const MAX_EXPANDED_BYTES: usize = 256 << 20;
/// No valid series has as many labels.
const MAX_LABELS: usize = 1024;
/// The limit on the buckets of one histogram. Client libraries keep 160 by default.
pub const MAX_BUCKETS: usize = 10_000;
/// Prometheus reserves the schemas up to this one, and reduces them to the finest that it stores.
const MAX_RESERVED_SCHEMA: i32 = 52;
const MAX_CACHED_LABEL_SETS: usize = 1 << 16;
const MAX_REASONS: usize = 5;
/// The years 1 to 9999, which every output format can show.
const VALID_TIMES: Range<i64> = -62_135_596_800_000_000..253_402_300_800_000_000;

/// A label's name and value.
pub type Pair<'a> = (&'a [u8], &'a [u8]);
/// A result whose error rejects one series or line, and not the request.
pub type Checked<T> = series_model::Result<T>;

#[cold]
pub fn invalid(reason: impl Into<String>) -> series_model::Error {
    series_model::Error::Invalid(reason.into())
}

#[inline]
pub fn push_label<T>(labels: &mut Vec<T>, label: T) -> Checked<()> {
    if labels.len() == MAX_LABELS {
        return Err(invalid(format!("the series has more than {MAX_LABELS} labels; remove some")));
    }
    labels.push(label);
    Ok(())
}

pub fn check_buckets(buckets: usize) -> Checked<()> {
    if buckets > MAX_BUCKETS {
        return Err(invalid(format!("the histogram has more than {MAX_BUCKETS} buckets; lower its resolution")));
    }
    Ok(())
}

#[inline]
pub fn check_time(micros: i64) -> Checked<()> {
    if !VALID_TIMES.contains(&micros) {
        return Err(invalid("the timestamp is outside the years 1 to 9999; check its unit"));
    }
    Ok(())
}

/// A decoded write request.
#[derive(Debug)]
pub struct Decoded {
    /// The valid samples.
    pub batch: SampleBatch,
    /// The rest.
    pub rejected: Rejections,
    /// The descriptions of metrics.
    pub metadata: MetadataList,
}

/// A count of rejected samples, with the first few reasons. It displays as these reasons.
#[derive(Debug, Default)]
pub struct Rejections {
    samples: usize,
    reasons: Vec<String>,
    omitted_reasons: usize,
    /// A remark on the stored samples. Only OTLP can send it.
    pub(crate) warning: Option<String>,
}

impl Rejections {
    /// Counts samples that are rejected for one reason.
    #[cold]
    pub fn add(&mut self, samples: usize, reason: impl FnOnce() -> String) {
        self.samples += samples;
        if self.reasons.len() < MAX_REASONS {
            self.reasons.push(reason());
        } else {
            self.omitted_reasons += 1;
        }
    }

    /// The number of rejected samples. A line that does not parse counts as one.
    pub fn samples(&self) -> usize {
        self.samples
    }

    /// Whether nothing was rejected.
    pub fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }
}

impl fmt::Display for Rejections {
    /// One line, because Prometheus logs only the first line of a response.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reasons.join(" | "))?;
        if self.omitted_reasons > 0 { write!(f, " | and {} more", self.omitted_reasons) } else { Ok(()) }
    }
}

/// The state of decoding one request, whose text lives for `'a`.
pub struct Collector<'a> {
    pub builder: BatchBuilder,
    pub rejected: Rejections,
    pub metadata: MetadataList,
    /// Label sets by their bytes in the request.
    label_sets: HashMap<&'a [u8], u32>,
    previous: Option<(&'a [u8], u32)>,
    pub expanded_bytes: usize,
}

impl<'a> Collector<'a> {
    pub fn new(expected_series: usize) -> Self {
        let capacity = expected_series.min(MAX_CACHED_LABEL_SETS);
        Self {
            builder: BatchBuilder::with_capacity(capacity),
            rejected: Rejections::default(),
            metadata: MetadataList::default(),
            label_sets: HashMap::with_capacity_and_hasher(capacity, Default::default()),
            previous: None,
            expanded_bytes: 0,
        }
    }

    /// The index of the label set whose bytes in the request are `raw`. `build` runs for its first occurrence.
    #[inline]
    pub fn label_set(&mut self, raw: &'a [u8], build: impl FnOnce(&mut BatchBuilder) -> Checked<u32>) -> Checked<u32> {
        if let Some((_, index)) = self.previous.filter(|previous| previous.0 == raw) {
            return Ok(index);
        }
        if self.label_sets.len() == MAX_CACHED_LABEL_SETS {
            self.label_sets.clear();
        }
        let index = match self.label_sets.entry(raw) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(build(&mut self.builder)?),
        };
        self.previous = Some((raw, index));
        Ok(index)
    }

    /// Adds a sample to the series with these indexes of name and label set.
    #[inline]
    pub fn push(&mut self, (name, label_set): (u32, u32), micros: i64, value: f64) -> Checked<()> {
        check_time(micros)?;
        self.builder.push(name, label_set, micros, value)
    }

    /// Like [`Self::push`], for a native histogram. A stale one becomes an ordinary stale marker.
    pub fn push_histogram(&mut self, series: (u32, u32), micros: i64, mut histogram: Histogram) -> Checked<()> {
        if histogram.is_stale() {
            return self.push(series, micros, STALE_NAN);
        }
        check_time(micros)?;
        check_buckets((histogram.positive.len() + histogram.negative.len()).max(histogram.custom_bounds.len()))?;
        if histogram.schema <= MAX_RESERVED_SCHEMA {
            histogram.reduce_to_schema(*EXPONENTIAL_SCHEMAS.end());
        }
        histogram.validate()?;
        self.builder.push_composite(series.0, series.1, micros, histogram.to_composite()?)
    }

    #[inline]
    pub fn check_limits(&self) -> Result<()> {
        if self.builder.memory_bytes() > MAX_BATCH_BYTES {
            return Err(Error::too_large(MAX_BATCH_BYTES, "bytes of decoded samples and labels"));
        }
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            return Err(Error::too_large(MAX_EXPANDED_BYTES, "bytes of expanded names and labels"));
        }
        Ok(())
    }

    pub fn finish(self) -> Decoded {
        Decoded { batch: self.builder.finish(), rejected: self.rejected, metadata: self.metadata }
    }
}
