//! The `Histogram` message of remote write and remote read.
//!
//! It lists buckets as spans of consecutive indexes. Their counts are either integer deltas or absolute floats.

use crate::collector::{Checked, MAX_BUCKETS, check_buckets, invalid};
use crate::protobuf::{Message, Parsed, put_double_field, put_doubles_field, put_integer_field, put_message_field};
use series_model::binary::{unzigzag, zigzag};
use series_model::{Bucket, Histogram, ResetHint};

/// The fields of the spans. Those of the deltas and of the float counts follow.
const NEGATIVE_SPANS: u8 = 8;
const POSITIVE_SPANS: u8 = 11;
const HINTS: [ResetHint; 4] = [ResetHint::Unknown, ResetHint::Yes, ResetHint::No, ResetHint::Gauge];

/// Returns the time in milliseconds, and the histogram.
pub fn decode(message: Message<'_>) -> Checked<(i64, Histogram)> {
    let histogram = Histogram {
        count: count(message, 1)?,
        sum: message.double_of(3)?,
        schema: message.sint32_of(4)?,
        zero_threshold: message.double_of(5)?,
        zero_count: count(message, 6)?,
        negative: buckets(message, NEGATIVE_SPANS.into())?,
        positive: buckets(message, POSITIVE_SPANS.into())?,
        reset_hint: HINTS.get(message.integer_of(14)? as usize).copied().unwrap_or_default(),
        custom_bounds: message.doubles_of(16)?,
    };
    if message.get(2)?.is_none() {
        check_total(&histogram)?;
    }
    Ok((message.integer_of(15)?, histogram))
}

/// Integer counts must add up. Only observed NaNs are in no bucket.
pub fn check_total(histogram: &Histogram) -> Checked<()> {
    const MAX_EXACT: f64 = (1u64 << 53) as f64;
    let total = histogram.positive.iter().chain(&histogram.negative).fold(histogram.zero_count, |total, bucket| total + bucket.count);
    let count = histogram.count;
    if total == count || total.min(count) >= MAX_EXACT || histogram.is_stale() || (histogram.sum.is_nan() && total < count) {
        return Ok(());
    }
    Err(invalid(format!("invalid native histogram: its count is {count}, but its buckets hold {total} observations")))
}

/// An integer in `field`, or a float in the next field.
fn count(message: Message<'_>, field: u64) -> Parsed<f64> {
    message.get(field)?.map_or_else(|| message.double_of(field + 1), |integer| Ok(integer.integer()? as u64 as f64))
}

fn buckets(message: Message<'_>, spans_field: u64) -> Checked<Vec<Bucket>> {
    let counts = bucket_counts(message, spans_field)?;
    let mismatch = || invalid(format!("invalid native histogram: its spans do not match its {} bucket counts", counts.len()));
    let (mut buckets, mut next) = (Vec::with_capacity(counts.len()), 0i64);
    for span in message.messages(spans_field) {
        let span = span?;
        next += i64::from(span.sint32_of(1)?);
        for count in counts[buckets.len()..].get(..span.integer_of(2)? as usize).ok_or_else(mismatch)? {
            buckets.push(Bucket { index: bucket_index(next)?, count: *count });
            next += 1;
        }
    }
    if buckets.len() == counts.len() { Ok(buckets) } else { Err(mismatch()) }
}

pub fn bucket_index(index: i64) -> Checked<i32> {
    index.try_into().map_err(|_| invalid(format!("invalid native histogram: the bucket index {index} is out of range")))
}

fn bucket_counts(message: Message<'_>, spans_field: u64) -> Checked<Vec<f64>> {
    let (mut counts, mut count) = (message.doubles_of(spans_field + 2)?, 0i64);
    for deltas in message.all(spans_field + 1) {
        deltas?.for_each_integer(|delta| {
            count = count.wrapping_add(unzigzag(delta));
            counts.extend((counts.len() <= MAX_BUCKETS).then_some(count as f64));
        })?;
    }
    check_buckets(counts.len()).map(|()| counts)
}

/// The offset and the length of each run of consecutive buckets.
pub fn spans(buckets: &[Bucket]) -> impl Iterator<Item = (i64, usize)> {
    let mut next = 0;
    buckets.chunk_by(|a, b| a.index.checked_add(1) == Some(b.index)).map(move |run| {
        let start = i64::from(run[0].index);
        (start - std::mem::replace(&mut next, start + run.len() as i64), run.len())
    })
}

/// Appends the fields of a message with float counts.
pub fn encode(millis: i64, histogram: &Histogram, out: &mut Vec<u8>) {
    put_double_field(out, 2, histogram.count);
    put_double_field(out, 3, histogram.sum);
    put_integer_field(out, 4, zigzag(histogram.schema.into()) as i64);
    put_double_field(out, 5, histogram.zero_threshold);
    put_double_field(out, 7, histogram.zero_count);
    for (field, buckets) in [(NEGATIVE_SPANS, &histogram.negative), (POSITIVE_SPANS, &histogram.positive)] {
        for (offset, length) in spans(buckets) {
            put_message_field(out, field, |out| {
                put_integer_field(out, 1, zigzag(offset) as i64);
                put_integer_field(out, 2, length as i64);
            });
        }
        put_doubles_field(out, field + 2, buckets.iter().map(|bucket| bucket.count));
    }
    put_integer_field(out, 14, histogram.reset_hint as i64);
    put_integer_field(out, 15, millis);
    put_doubles_field(out, 16, histogram.custom_bounds.iter().copied());
}
