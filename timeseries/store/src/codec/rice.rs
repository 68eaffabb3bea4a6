//! Rice codes, with the low bits and the unary quotients in separate streams so that both decode a word at a time.

use super::bits;
use series_model::binary::{Reader, put_varint, unzigzag, zigzag};
use series_model::{Error, Result};

/// A quotient of at least this value is written as this value, and follows in full as a varint.
const ESCAPE: u64 = 16;

/// The number of residuals of each bit width.
pub(super) struct Histogram {
    counts: [u32; 65],
    max_width: usize,
    total: usize,
}

impl Histogram {
    pub(super) fn new(values: &[i64], center: i64) -> Self {
        let (mut counts, mut all_bits) = ([0; 65], 0);
        for residual in residuals(values, center) {
            counts[bits::width(residual) as usize] += 1;
            all_bits |= residual;
        }
        Self { counts, max_width: bits::width(all_bits) as usize, total: values.len() }
    }

    /// The number of values that equal the center.
    pub(super) fn zeros(&self) -> usize {
        self.counts[0] as usize
    }

    /// The estimated size in bits with the best number of low bits, and that number.
    pub(super) fn best(&self) -> (usize, u32) {
        let mut wider = 0;
        let upper_quartile = (0..=self.max_width).rfind(|width| {
            wider += self.counts[*width] as usize;
            wider * 4 >= self.total
        });
        let highest = upper_quartile.unwrap_or(0).min(63);
        (highest.saturating_sub(2)..=highest).map(|low_bits| (self.size(low_bits), low_bits as u32)).min().unwrap_or_default()
    }

    fn size(&self, low_bits: usize) -> usize {
        // The mean quotient of each width, in half bits.
        let half_bits = |width: usize| if width <= 4 { (3 << (width - 1)) - 1 } else { 2 * ESCAPE as usize + 16 * width.div_ceil(7) };
        let quotients: usize = (low_bits + 1..=self.max_width).map(|width| self.counts[width] as usize * half_bits(width - low_bits)).sum();
        self.total * (low_bits + 1) + quotients / 2 + 12
    }
}

fn residuals(values: &[i64], center: i64) -> impl Iterator<Item = u64> {
    values.iter().map(move |value| zigzag(value.wrapping_sub(center)))
}

pub(super) fn encode(values: &[i64], center: i64, low_bits: u32, out: &mut Vec<u8>) {
    bits::pack(residuals(values, center).map(|residual| (residual & bits::mask(low_bits), low_bits)), out);
    let mut escaped = Vec::new();
    let unary = residuals(values, center).map(|residual| {
        let quotient = residual >> low_bits;
        if quotient >= ESCAPE {
            put_varint(&mut escaped, quotient);
        }
        (1 << quotient.min(ESCAPE), quotient.min(ESCAPE) as u32 + 1)
    });
    bits::pack(unary, out);
    out.extend_from_slice(&escaped);
}

pub(super) fn decode(reader: &mut Reader, center: i64, low_bits: u32, out: &mut [i64]) -> Result<()> {
    let lows = reader.0;
    reader.take(bits::packed_bytes(out.len(), low_bits))?;
    decode_unary(reader, out)?;
    if out.iter().fold(0, |all, quotient| all | *quotient as u64) >= ESCAPE {
        for quotient in out.iter_mut().filter(|quotient| **quotient as u64 >= ESCAPE) {
            *quotient = reader.varint()? as i64;
        }
    }
    macro_rules! by_width {
        ($($width:literal)*) => {
            match low_bits {
                $($width => append_lows::<$width>(lows, out),)*
                _ => 0,
            }
        };
    }
    let done = by_width!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24);
    for (index, value) in (done..).zip(&mut out[done..]) {
        *value = *value << low_bits | bits::get(lows, low_bits, index) as i64;
    }
    out.iter_mut().for_each(|value| *value = center.wrapping_add(unzigzag(*value as u64)));
    Ok(())
}

/// Appends the low bits to groups of eight quotients, with constant shifts. Returns the number of values that are done.
fn append_lows<const WIDTH: usize>(lows: &[u8], out: &mut [i64]) -> usize {
    let mut done = 0;
    for group in out.as_chunks_mut::<8>().0 {
        let Some(bytes) = lows.get(done / 8 * WIDTH..).and_then(<[u8]>::first_chunk::<32>) else { break };
        for (index, value) in group.iter_mut().enumerate() {
            *value = *value << WIDTH | bits::get(bytes, WIDTH as u32, index) as i64;
        }
        done += 8;
    }
    done
}

fn decode_unary(reader: &mut Reader, out: &mut [i64]) -> Result<()> {
    let (mut word, mut word_start, mut next_bit) = (bits::word_at(reader.0, 0), 0, 0);
    for quotient in out {
        if word == 0 {
            word_start += 8;
            word = bits::word_at(reader.0, word_start);
            if word == 0 {
                return Err(Error::corrupt("a unary code has no end"));
            }
        }
        let bit = word_start * 8 + word.trailing_zeros() as usize;
        *quotient = (bit - next_bit) as i64;
        next_bit = bit + 1;
        word &= word - 1;
    }
    reader.take(next_bit.div_ceil(8)).map(drop)
}
