//! Prometheus's float histogram chunk: one bucket layout, then delta-of-delta timestamps and XORed counts in one bit stream.

use super::xor::BitStream;
use crate::histogram::spans;
use series_model::{Histogram, ResetHint};

/// The payload widths of a variable-width integer. Its prefix is the position in this list, in unary.
const WIDTHS: [u32; 8] = [0, 3, 6, 9, 12, 18, 25, 56];
/// Announces a zero threshold that is written in full.
const FULL_THRESHOLD: u64 = 255;

/// Whether `next` can follow `previous` in a chunk. Readers assume that no counter is reset within one.
pub fn continues(previous: &Histogram, next: &Histogram) -> bool {
    (previous.schema, previous.zero_threshold, previous.is_gauge()) == (next.schema, next.zero_threshold, next.is_gauge())
        && previous.custom_bounds == next.custom_bounds
        && spans(&previous.positive).eq(spans(&next.positive))
        && spans(&previous.negative).eq(spans(&next.negative))
        && (next.is_gauge() || (next.reset_hint != ResetHint::Yes && !next.is_reset_after(previous)))
}

/// Appends a chunk of 1 to 65,535 samples, each of which [`continues`] the one before.
pub fn put_chunk(out: &mut Vec<u8>, samples: &[(i64, Histogram)]) {
    let (time, first) = &samples[0];
    out.extend((samples.len() as u16).to_be_bytes());
    out.push(match first.reset_hint {
        ResetHint::Gauge => 0xc0,
        ResetHint::Yes => 0x80,
        ResetHint::Unknown | ResetHint::No => 0,
    });
    let mut stream = BitStream::new(out);
    put_layout(&mut stream, first);
    put_signed(&mut stream, *time);
    words(first).for_each(|word| stream.put(word, 64));
    let (mut zeros, mut previous_delta) = (vec![None; words(first).count()], 0);
    for (before, sample) in samples.iter().zip(&samples[1..]) {
        let delta = sample.0 - before.0;
        put_signed(&mut stream, delta - std::mem::replace(&mut previous_delta, delta));
        words(&before.1).zip(words(&sample.1)).zip(&mut zeros).for_each(|((old, new), zeros)| stream.put_value(old ^ new, zeros));
    }
    stream.finish();
}

fn words(histogram: &Histogram) -> impl Iterator<Item = u64> {
    let buckets = histogram.positive.iter().chain(&histogram.negative).map(|bucket| bucket.count);
    [histogram.count, histogram.zero_count, histogram.sum].into_iter().chain(buckets).map(f64::to_bits)
}

fn put_layout(stream: &mut BitStream<'_>, histogram: &Histogram) {
    stream.put(FULL_THRESHOLD, 8);
    stream.put(histogram.zero_threshold.to_bits(), 64);
    put_signed(stream, histogram.schema.into());
    for buckets in [&histogram.positive, &histogram.negative] {
        put_unsigned(stream, spans(buckets).count());
        for (offset, length) in spans(buckets) {
            put_unsigned(stream, length);
            put_signed(stream, offset);
        }
    }
    if histogram.is_custom() {
        put_unsigned(stream, histogram.custom_bounds.len());
        // A leading 0 bit announces a bound that is written in full.
        histogram.custom_bounds.iter().for_each(|bound| stream.put(bound.to_bits(), 65));
    }
}

fn put_signed(stream: &mut BitStream<'_>, number: i64) {
    put_integer(stream, number as u64, |width| number == 0 || (-(1 << width >> 1) < number && number <= 1 << width >> 1));
}

fn put_unsigned(stream: &mut BitStream<'_>, number: usize) {
    put_integer(stream, number as u64, |width| number as u64 >> width == 0);
}

fn put_integer(stream: &mut BitStream<'_>, bits: u64, fits: impl Fn(u32) -> bool) {
    let position = WIDTHS.into_iter().position(fits);
    match position {
        Some(ones) => stream.put(!1, ones as u32 + 1),
        None => stream.put(!0, WIDTHS.len() as u32),
    }
    stream.put(bits, position.map_or(64, |at| WIDTHS[at]));
}
