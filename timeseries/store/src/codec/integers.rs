//! Integer streams: a cascade of transforms that ends in a constant, bit packing or Rice codes.
//!
//! A stream has one or more values. The reader must know their number.

use super::predictor::{self, Predictor};
use super::rice::{self, Histogram};
use super::{bits, factor};
use series_model::binary::{Reader, put_signed, put_varint};
use series_model::{Error, Result};

const CONSTANT: u8 = 0;
const DELTA: u8 = 1;
const LINE: u8 = 2;
const SCALED: u8 = 3;
const SPARSE: u8 = 4;
/// Plus the number of low bits, from 0 to 63.
const RICE: u8 = 64;
/// Plus the width, from 0 to 64.
const PACKED: u8 = 128;
const PACKED_MAX: u8 = PACKED + 64;

/// The encoder nests a scale, two deltas, two sparse streams and a leaf at most.
const MAX_DEPTH: usize = 6;
const MAX_SPARSE_LEVELS: usize = 2;

/// Appends the stream of `values`, which are overwritten.
pub(crate) fn encode(mut values: &mut [i64], out: &mut Vec<u8>) {
    let step = values.get(1).map_or(0, |second| second.wrapping_sub(values[0]));
    if values.windows(2).all(|pair| pair[1].wrapping_sub(pair[0]) == step) {
        if step != 0 {
            put_header(LINE, step, out);
        }
        return put_header(CONSTANT, values[0], out);
    }
    if let Some((first, factor)) = factor::extract(values) {
        put_header(SCALED, first, out);
        put_varint(out, factor);
    }
    match predictor::choose(values) {
        Predictor::Line(slope) => {
            put_header(LINE, slope, out);
            add_line(values, slope.wrapping_neg());
        }
        Predictor::Differences(order) => {
            for _ in 0..order {
                let mut previous = values[0];
                put_header(DELTA, previous, out);
                values = &mut values[1..];
                values.iter_mut().for_each(|value| *value = value.wrapping_sub(std::mem::replace(&mut previous, *value)));
            }
        }
    }
    encode_residuals(values, MAX_SPARSE_LEVELS, out);
}

/// Like [`encode`], for values that their neighbours do not predict.
pub(super) fn encode_unpredicted(values: &[i64], out: &mut Vec<u8>) {
    encode_residuals(values, MAX_SPARSE_LEVELS, out);
}

fn put_header(tag: u8, parameter: i64, out: &mut Vec<u8>) {
    out.push(tag);
    put_signed(out, parameter);
}

fn add_line(values: &mut [i64], slope: i64) {
    let mut line = 0i64;
    for value in values {
        *value = value.wrapping_add(line);
        line = line.wrapping_add(slope);
    }
}

fn encode_residuals(values: &[i64], sparse_levels: usize, out: &mut Vec<u8>) {
    let (min, width) = bits::frame(values.iter().copied());
    if width == 0 {
        return put_header(CONSTANT, min, out);
    }
    let center = predictor::center(values.len(), |at| values[at]);
    let histogram = Histogram::new(values, center);
    let ((rice_size, low_bits), packed_size) = (histogram.best(), values.len() * width as usize);
    let dense_size = rice_size.min(packed_size);
    // The positions of the other values cost over a bit per value, unless few values differ.
    if sparse_levels > 0 && (histogram.zeros() * 3 > values.len() * 2 || histogram.zeros() * low_bits as usize > values.len()) {
        let start = out.len();
        encode_sparse(values, center, sparse_levels - 1, out);
        if (out.len() - start - 2) * 8 < dense_size {
            return;
        }
        out.truncate(start);
    }
    if rice_size < packed_size {
        put_header(RICE + low_bits as u8, center, out);
        rice::encode(values, center, low_bits, out);
    } else {
        put_header(PACKED + width as u8, min, out);
        bits::pack(values.iter().map(|value| (value.wrapping_sub(min) as u64, width)), out);
    }
}

fn encode_sparse(values: &[i64], common: i64, sparse_levels: usize, out: &mut Vec<u8>) {
    let mut scratch = vec![0; values.len() * 2];
    let (gaps, others) = scratch.split_at_mut(values.len());
    let (mut count, mut gap) = (0, 0);
    for value in values {
        (gaps[count], others[count]) = (gap, *value);
        count += usize::from(*value != common);
        gap = if *value == common { gap + 1 } else { 0 };
    }
    put_header(SPARSE, common, out);
    put_varint(out, count as u64);
    encode_residuals(&gaps[..count], sparse_levels, out);
    encode_residuals(&others[..count], sparse_levels, out);
}

/// Fills `out` from a stream.
pub(crate) fn decode(reader: &mut Reader, out: &mut [i64]) -> Result<()> {
    decode_nested(reader, out, MAX_DEPTH)
}

/// Decodes a stream of `count` values. The caller bounds `count`.
pub(crate) fn decode_vec(reader: &mut Reader, count: usize) -> Result<Vec<i64>> {
    let mut values = vec![0; count];
    decode(reader, &mut values).map(|()| values)
}

/// Whether a stream is the constant 0.
pub(crate) fn is_zero(stream: &[u8]) -> bool {
    stream == [CONSTANT, 0]
}

fn decode_nested(reader: &mut Reader, out: &mut [i64], depth: usize) -> Result<()> {
    if depth == 0 || out.is_empty() {
        return Err(Error::corrupt("an integer stream is empty or nested too deeply"));
    }
    let (tag, parameter) = (reader.byte()?, reader.signed()?);
    match tag {
        CONSTANT => out.fill(parameter),
        DELTA => {
            out[0] = parameter;
            decode_nested(reader, &mut out[1..], depth - 1)?;
            let mut sum = 0i64;
            for value in out {
                sum = sum.wrapping_add(*value);
                *value = sum;
            }
        }
        LINE => {
            decode_nested(reader, out, depth - 1)?;
            add_line(out, parameter);
        }
        SCALED => {
            let factor = reader.varint()? as i64;
            decode_nested(reader, out, depth - 1)?;
            out.iter_mut().for_each(|value| *value = value.wrapping_mul(factor).wrapping_add(parameter));
        }
        SPARSE => decode_sparse(reader, parameter, out, depth - 1)?,
        RICE..PACKED => rice::decode(reader, parameter, u32::from(tag - RICE), out)?,
        PACKED..=PACKED_MAX => {
            let (packed, width) = (reader.0, u32::from(tag - PACKED));
            reader.take(bits::packed_bytes(out.len(), width))?;
            out.iter_mut().enumerate().for_each(|(at, value)| *value = parameter.wrapping_add(bits::get(packed, width, at) as i64));
        }
        _ => return Err(Error::corrupt("unknown integer encoding")),
    }
    Ok(())
}

fn decode_sparse(reader: &mut Reader, common: i64, out: &mut [i64], depth: usize) -> Result<()> {
    let count = reader.at_most(out.len())?;
    let mut scratch = vec![0; count * 2];
    let (gaps, others) = scratch.split_at_mut(count);
    decode_nested(reader, gaps, depth)?;
    decode_nested(reader, others, depth)?;
    out.fill(common);
    let mut slots = out.iter_mut();
    for (gap, other) in gaps.iter().zip(others) {
        *slots.nth(*gap as usize).ok_or_else(|| Error::corrupt("a sparse position is out of range"))? = *other;
    }
    Ok(())
}
