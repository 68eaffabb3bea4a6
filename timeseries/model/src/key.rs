//! Row keys of samples: the typed key encoding of (name, labels, time).
//!
//! Names and canonical labels contain no NUL, so they need no escaping, and keys sort as the tuples do.

use crate::time::InclusiveTimeRange;
use std::cmp::Ordering;

const TERMINATOR: &[u8] = &[0, 1];

/// Starts the row keys of a roll-up table, as of any derived table. Storage takes it as the start of the metric name.
pub const ROLLUP_PREFIX: &str = "\u{1}";
/// The roll-up of an interval's histograms has its key this long after the interval's start, which is the key of its floats.
pub const HISTOGRAM_OFFSET: i64 = 1;

/// A row key in a roll-up table.
pub fn rollup_key(name: &str, labels: &str, time: i64) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + labels.len() + 13);
    key.extend_from_slice(ROLLUP_PREFIX.as_bytes());
    write_row_key(name, labels, time, &mut key);
    key
}

/// Whether a row of a roll-up table with this time holds histograms.
pub fn is_histogram_time(time: i64) -> bool {
    time & HISTOGRAM_OFFSET != 0
}

/// The prefix of all row keys of a metric.
pub fn name_prefix(name: &str) -> Vec<u8> {
    [name.as_bytes(), TERMINATOR].concat()
}

/// Appends the prefix of all row keys of a series.
pub fn write_series_prefix(name: &str, labels: &str, out: &mut Vec<u8>) {
    for part in [name.as_bytes(), TERMINATOR, labels.as_bytes(), TERMINATOR] {
        out.extend_from_slice(part);
    }
}

/// Appends the row key of a sample.
pub fn write_row_key(name: &str, labels: &str, time: i64, out: &mut Vec<u8>) {
    write_series_prefix(name, labels, out);
    out.extend_from_slice(&(time ^ i64::MIN).to_be_bytes());
}

/// The row key of a sample.
pub fn row_key(name: &str, labels: &str, time: i64) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + labels.len() + 12);
    write_row_key(name, labels, time, &mut key);
    key
}

/// Splits a complete row key into name, labels and time. The labels are not validated.
pub fn parse(key: &[u8]) -> Option<(&str, &str, i64)> {
    fn text(key: &[u8]) -> Option<(&str, &[u8])> {
        let (text, rest) = key.split_at(memchr::memchr(0, key)?);
        Some((std::str::from_utf8(text).ok()?, rest.strip_prefix(TERMINATOR)?))
    }
    let (name, rest) = text(key)?;
    let (labels, rest) = text(rest)?;
    Some((name, labels, i64::from_be_bytes(rest.try_into().ok()?) ^ i64::MIN))
}

/// Strips a terminated text from `bound`. If it is no prefix, returns how all keys that start with the text compare to `bound`.
fn strip<'a>(text: &str, mut bound: &'a [u8]) -> Result<&'a [u8], Ordering> {
    for part in [text.as_bytes(), TERMINATOR] {
        let (head, rest) = bound.split_at(part.len().min(bound.len()));
        match part.cmp(head) {
            Ordering::Equal => bound = rest,
            order => return Err(order),
        }
    }
    Ok(bound)
}

/// How all keys of a metric compare to `bound`. `Equal` means that `bound` lies within the metric.
pub fn compare_name(name: &str, bound: &[u8]) -> Ordering {
    strip(name, bound).err().unwrap_or(Ordering::Equal)
}

/// The earliest time at which the row key of a series is at least `bound`, which may be any bytes.
pub fn first_time_from(name: &str, labels: &str, bound: &[u8]) -> Option<i64> {
    match strip(name, bound).and_then(|rest| strip(labels, rest)) {
        Err(order) => order.is_gt().then_some(i64::MIN),
        Ok(rest) => {
            let padded = std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
            (i64::from_be_bytes(padded) ^ i64::MIN).checked_add(i64::from(rest.len() > 8))
        }
    }
}

/// A range of row keys. The default holds every key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyBounds {
    /// The inclusive start.
    pub start: Vec<u8>,
    /// The exclusive end, if any.
    pub end: Option<Vec<u8>>,
}

impl KeyBounds {
    /// The keys from `start` up to `end`.
    pub fn new(start: &[u8], end: Option<&[u8]>) -> Self {
        Self { start: start.to_vec(), end: end.map(<[u8]>::to_vec) }
    }

    /// Whether the range holds every key.
    #[inline]
    pub fn is_all(&self) -> bool {
        self.start.is_empty() && self.end.is_none()
    }

    /// Whether every key of a metric is in the range, judging by the name alone.
    pub fn covers_name(&self, name: &str) -> bool {
        compare_name(name, &self.start).is_gt() && self.end.as_ref().is_none_or(|end| compare_name(name, end).is_lt())
    }

    /// The times at which the row key of a series is in the range.
    pub fn times(&self, name: &str, labels: &str) -> InclusiveTimeRange {
        if self.is_all() {
            return InclusiveTimeRange::ALL;
        }
        let end = self.end.as_ref().and_then(|end| first_time_from(name, labels, end));
        let max = end.map_or(Some(i64::MAX), |end| end.checked_sub(1));
        first_time_from(name, labels, &self.start)
            .zip(max)
            .map_or(InclusiveTimeRange::EMPTY, |(min, max)| InclusiveTimeRange::new(min, max))
    }
}
