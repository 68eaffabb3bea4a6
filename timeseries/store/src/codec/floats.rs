//! Float streams. They keep every bit, including NaN payloads and the sign of zero.
//!
//! As in ALP (adaptive lossless floating-point compression), decimals become integers. A second stream corrects the values that
//! are not exact decimals. Other floats are stored as the integers of their bits, or through a dictionary.

use super::decimal::{self, MAX_SCALE};
use super::integers;
use series_model::binary::{Reader, put_varint};
use series_model::{Error, Result};

/// Plus the scale. A tag below it is the scale of exact decimals.
const CORRECTED: u8 = 32;
const BITS: u8 = 64;
const DICTIONARY: u8 = 65;

/// The rounding error, in units in the last place, that sums and products of decimals typically have.
const TOLERANCE: u64 = 256;

/// Appends the stream of one or more values.
pub(crate) fn encode(values: &[f64], out: &mut Vec<u8>) {
    let start = out.len();
    encode_plain(values, out);
    let size = out.len() - start;
    if size > values.len() + 16
        && has_repeats(values)
        && let Some(smaller) = encode_dictionary(values).filter(|encoded| encoded.len() < size)
    {
        out.truncate(start);
        out.extend_from_slice(&smaller);
    }
}

fn encode_plain(values: &[f64], out: &mut Vec<u8>) {
    let Some(scale) = choose_scale(values) else {
        out.push(BITS);
        return integers::encode(&mut values.iter().map(|value| value.to_bits() as i64).collect::<Vec<_>>(), out);
    };
    let mut units: Vec<i64> = values.iter().map(|value| decimal::to_units(*value, scale)).collect();
    if values.iter().zip(&units).all(|(value, units)| decimal::correction(*value, *units, scale) == 0) {
        out.push(scale);
        return integers::encode(&mut units, out);
    }
    // A stale marker repeats its neighbour's units, so that it disturbs neither the deltas nor their common factor.
    for at in (1..values.len()).filter(|at| !values[*at].is_finite()) {
        units[at] = units[at - 1];
    }
    let mut corrections: Vec<i64> = values.iter().zip(&units).map(|(value, units)| decimal::correction(*value, *units, scale)).collect();
    out.push(CORRECTED + scale);
    integers::encode(&mut units, out);
    if corrections.iter().filter(|correction| **correction == 0).count() * 2 > values.len() {
        integers::encode_unpredicted(&corrections, out);
    } else {
        integers::encode(&mut corrections, out);
    }
}

/// The cheapest scale for a sample of the values, unless many of them are not decimals.
fn choose_scale(values: &[f64]) -> Option<u8> {
    const DIGIT_BITS: usize = 3;
    const CORRECTION_BITS: usize = 56;
    let stride = values.len().div_ceil(8).min(61);
    let mut counts = [0; MAX_SCALE as usize + 1];
    let (mut decimals, mut others, mut previous) = (0, 0, 0.0);
    for part in values.chunks(stride) {
        // Zeros and repeats say nothing about the scale.
        let Some(value) = part.iter().find(|value| **value != 0.0 && **value != previous) else { continue };
        previous = *value;
        match decimal::find_scale(*value, TOLERANCE) {
            Some(scale) => {
                counts[usize::from(scale)] += 1;
                decimals += 1;
            }
            None if others > decimals + 1 => return None,
            None => others += 1,
        }
    }
    let mut longer = decimals;
    let cost = |scale: &u8| {
        longer -= counts[usize::from(*scale)];
        usize::from(*scale) * DIGIT_BITS * decimals + longer * CORRECTION_BITS
    };
    (0..=MAX_SCALE).min_by_key(cost).filter(|_| others <= decimals)
}

/// Whether a sample of the values suggests that few are distinct.
fn has_repeats(values: &[f64]) -> bool {
    let mut seen = [u64::MAX; 128];
    let probes = values.iter().step_by(values.len().div_ceil(64)).map(|value| value.to_bits());
    let slot = |bits: u64| (bits.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 57) as usize;
    probes.len() < 4 * probes.filter(|bits| std::mem::replace(&mut seen[slot(*bits)], *bits) == *bits).count()
}

fn encode_dictionary(values: &[f64]) -> Option<Vec<u8>> {
    let mut distinct = values.to_vec();
    distinct.sort_unstable_by(f64::total_cmp);
    distinct.dedup_by_key(|value| value.to_bits());
    if distinct.len() * 4 > values.len() * 3 {
        return None;
    }
    let index = |value| distinct.partition_point(|entry| entry.total_cmp(value).is_lt()) as i64;
    let mut out = vec![DICTIONARY];
    put_varint(&mut out, distinct.len() as u64);
    encode_plain(&distinct, &mut out);
    integers::encode(&mut values.iter().map(index).collect::<Vec<_>>(), &mut out);
    Some(out)
}

/// Appends the `count` values of a stream. The caller bounds `count`.
pub(crate) fn decode(reader: &mut Reader, count: usize, out: &mut Vec<f64>) -> Result<()> {
    if reader.0.first() != Some(&DICTIONARY) {
        return decode_plain(reader, count, out);
    }
    reader.byte()?;
    let (size, mut distinct) = (reader.at_most(count)?, Vec::new());
    decode_plain(reader, size, &mut distinct)?;
    for index in integers::decode_vec(reader, count)? {
        out.push(*distinct.get(index as usize).ok_or_else(|| Error::corrupt("a dictionary index is out of range"))?);
    }
    Ok(())
}

fn decode_plain(reader: &mut Reader, count: usize, out: &mut Vec<f64>) -> Result<()> {
    let tag = reader.byte()?;
    let numbers = integers::decode_vec(reader, count)?.into_iter();
    match tag {
        0 => out.extend(numbers.map(|units| units as f64)),
        1..=MAX_SCALE => out.extend(numbers.map(|units| decimal::from_units(units, tag))),
        BITS => out.extend(numbers.map(|bits| f64::from_bits(bits as u64))),
        CORRECTED.. if tag - CORRECTED <= MAX_SCALE => {
            let bits = numbers.map(|units| decimal::from_units(units, tag - CORRECTED).to_bits());
            let corrections = integers::decode_vec(reader, count)?;
            out.extend(bits.zip(corrections).map(|(bits, correction)| f64::from_bits(bits.wrapping_add_signed(correction))));
        }
        _ => return Err(Error::corrupt("unknown float encoding")),
    }
    Ok(())
}
