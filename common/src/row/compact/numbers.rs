//! Frame-of-reference encoding at byte widths, in loops that the compiler vectorizes.
//!
//! ```text
//! 1 and a validity bitmap, or 0 if no value is null
//! base i64 · width u8 (0, 1, 2, 4 or 8) · each value minus the base, modulo 2^64, in `width` bytes; all little-endian
//! ```

use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::ArrowNativeType;

/// The most rows of a column of width 0, so that a few damaged bytes cannot claim much memory.
const MAX_CONSTANT_ROWS: usize = 1 << 16;

/// Floats are sent as integers if all are whole numbers after a multiplication by one of these, as prices and quantities are.
pub(super) const FLOAT_SCALES: [f64; 3] = [1.0, 100.0, 10_000.0];
/// The first values of a column that rule most scales out.
const SAMPLED_FLOATS: usize = 16;
/// 1.5 × 2^52. Adding it rounds a smaller float to an integer, which is then the low bits of the sum.
const ROUNDER: f64 = 6_755_399_441_055_744.0;

pub(super) fn units_of(float: f64, scale: f64) -> i64 {
    (float * scale + ROUNDER).to_bits().wrapping_sub(ROUNDER.to_bits()).cast_signed()
}

pub(super) fn float_of(units: i64, scale: f64) -> f64 {
    (f64::from_bits(units.cast_unsigned().wrapping_add(ROUNDER.to_bits())) - ROUNDER) / scale
}

/// The position of the first scale with which every float is restored bit for bit.
pub(super) fn float_scale(floats: &[f64]) -> Option<usize> {
    let are_restored = |floats: &[f64], scale: f64| {
        // The payload of a NaN may not survive arithmetic on another processor.
        let difference = |float: f64| (float_of(units_of(float, scale), scale).to_bits() ^ float.to_bits()) | u64::from(float.is_nan());
        floats.iter().fold(0_u64, |differences, float| differences | difference(*float)) == 0
    };
    let sample = &floats[..floats.len().min(SAMPLED_FLOATS)];
    FLOAT_SCALES.iter().position(|scale| are_restored(sample, *scale) && are_restored(floats, *scale))
}

/// Appends one value for each row. A null gets the first value that is not null, so that it widens nothing.
pub(super) fn put(mut values: Vec<i64>, nulls: Option<&NullBuffer>, out: &mut Vec<u8>) {
    let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
    let first = nulls.map_or(Some(0), |nulls| nulls.valid_indices().next()).and_then(|row| values.get(row).copied()).unwrap_or(0);
    out.push(u8::from(nulls.is_some()));
    if let Some(nulls) = nulls {
        (!nulls.inner()).set_indices().for_each(|row| values[row] = first);
        out.extend_from_slice(&nulls.inner().sliced()[..values.len().div_ceil(8)]);
    }
    // Baseline x86-64 has no vector minimum of 64 bits. The zigzag distances from one value bound the range with a bitwise or.
    let zigzag = |distance: i64| ((distance << 1) ^ (distance >> 63)).cast_unsigned();
    match values.iter().fold(0_u64, |bits, value| bits | zigzag(value.wrapping_sub(first))) {
        0 if values.len() <= MAX_CONSTANT_ROWS => put_header(first, 0, out),
        0..=0xFF => narrow::<1>(&values, first, out),
        0x100..=0xFFFF => narrow::<2>(&values, first, out),
        0x1_0000..=0xFFFF_FFFF => narrow::<4>(&values, first, out),
        _ => narrow::<8>(&values, first, out),
    }
}

fn put_header(base: i64, width: usize, out: &mut Vec<u8>) {
    out.extend(base.to_le_bytes());
    out.push(width as u8);
}

fn narrow<const WIDTH: usize>(values: &[i64], middle: i64, out: &mut Vec<u8>) {
    let base = middle.wrapping_sub(1 << (8 * WIDTH - 1));
    put_header(base, WIDTH, out);
    let start = out.len();
    out.resize(start + WIDTH * values.len(), 0);
    for (slot, value) in out[start..].as_chunks_mut::<WIDTH>().0.iter_mut().zip(values) {
        slot.copy_from_slice(&value.wrapping_sub(base).to_le_bytes()[..WIDTH]);
    }
}

fn widen<const WIDTH: usize, T>(bytes: &[u8], base: i64, map: impl Fn(i64) -> T) -> Vec<T> {
    let value = |narrow: &[u8; WIDTH]| {
        let mut word = [0; 8];
        word[..WIDTH].copy_from_slice(narrow);
        map(i64::from_le_bytes(word).wrapping_add(base))
    };
    bytes.as_chunks::<WIDTH>().0.iter().map(value).collect()
}

/// The unread part of a batch's first column. Each method returns `None` for damaged bytes.
pub(super) struct Input<'a> {
    pub(super) rows: usize,
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (rows, rest) = bytes.split_first_chunk::<4>()?;
        Some(Self { rows: u32::from_le_bytes(*rows) as usize, rest })
    }

    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.bytes(1)?.first().copied()
    }

    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some(taken)
    }

    /// The inverse of [`put`], with `map` applied to each value.
    pub(super) fn numbers<T: ArrowNativeType>(&mut self, map: impl Fn(i64) -> T) -> Option<(ScalarBuffer<T>, Option<NullBuffer>)> {
        let rows = self.rows;
        let nulls = match self.byte()? {
            0 => None,
            _ => Some(NullBuffer::new(BooleanBuffer::new(Buffer::from_vec(self.bytes(rows.div_ceil(8))?.to_vec()), 0, rows))),
        };
        let (base, width) = (i64::from_le_bytes(self.bytes(8)?.try_into().ok()?), usize::from(self.byte()?));
        let bytes = self.bytes(rows.checked_mul(width)?)?;
        let values = match width {
            0 if rows <= MAX_CONSTANT_ROWS => vec![map(base); rows],
            1 => widen::<1, T>(bytes, base, map),
            2 => widen::<2, T>(bytes, base, map),
            4 => widen::<4, T>(bytes, base, map),
            8 => widen::<8, T>(bytes, base, map),
            _ => return None,
        };
        Some((values.into(), nulls))
    }
}
