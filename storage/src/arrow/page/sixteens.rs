//! Decimals and UUIDs: the 16-byte cells of a page go in, and an Arrow array comes out.
//!
//! Each function returns `None` if a cell is not of its type. The caller then decodes cell by cell, to name that row.

use arrow_array::{ArrayRef, Decimal128Array, StringArray};
use arrow_buffer::{Buffer, NullBuffer, OffsetBuffer};
use common::value::{Value, ValueType, arrow_type};
use std::sync::Arc;

const CELL_BYTES: usize = 16;
const UUID_TEXT_BYTES: usize = 36;
/// Where the two digits of each byte of a UUID are in its text.
const UUID_DIGITS_AT: [usize; CELL_BYTES] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];

/// The cells of the rows that have one.
fn cells<'a>(offsets: &[i32], data: &'a [u8], nulls: Option<&NullBuffer>) -> Option<&'a [[u8; CELL_BYTES]]> {
    let mut lengths = offsets.windows(2).map(|ends| (ends[1] - ends[0]) as usize);
    let are_whole = match nulls {
        None => lengths.all(|length| length == CELL_BYTES),
        Some(nulls) => lengths.eq(nulls.iter().map(|present| usize::from(present) * CELL_BYTES)),
    };
    let bytes = data.get(*offsets.first()? as usize..*offsets.last()? as usize)?;
    are_whole.then_some(bytes.as_chunks::<CELL_BYTES>().0)
}

pub(super) fn decimals(precision: u8, scale: u8, offsets: &[i32], data: &[u8], nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    let mut units: Vec<i128> = cells(offsets, data, nulls.as_ref())?.iter().map(|cell| Value::decimal_units(*cell)).collect();
    let limit = 10_u128.checked_pow(u32::from(precision))?;
    if units.iter().any(|value| value.unsigned_abs() >= limit) {
        return None;
    }
    if let Some(nulls) = &nulls {
        let mut by_row = vec![0; nulls.len()];
        nulls.valid_indices().zip(units).for_each(|(row, value)| by_row[row] = value);
        units = by_row;
    }
    Some(Arc::new(Decimal128Array::new(units.into(), nulls).with_data_type(arrow_type(ValueType::Decimal { precision, scale }))))
}

/// Whether `ty` is a decimal type with enough digits for all these units.
pub(super) fn are_units_of(ty: ValueType, units: &[i64]) -> bool {
    let ValueType::Decimal { precision, .. } = ty else { return false };
    let Some(limit) = 10_u64.checked_pow(u32::from(precision)) else { return true };
    // A bitwise or is vectorized, and is at most twice the largest value.
    units.iter().fold(0_u64, |bits, value| bits | value.unsigned_abs()) < limit || units.iter().all(|value| value.unsigned_abs() < limit)
}

/// UUIDs in their canonical, lower-case text form.
pub(super) fn uuids(offsets: &[i32], data: &[u8], nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let cells = cells(offsets, data, nulls.as_ref())?;
    let mut texts = vec![b'-'; cells.len() * UUID_TEXT_BYTES];
    for (text, cell) in texts.as_chunks_mut::<UUID_TEXT_BYTES>().0.iter_mut().zip(cells) {
        for (at, byte) in UUID_DIGITS_AT.into_iter().zip(cell) {
            text[at] = DIGITS[usize::from(byte >> 4)];
            text[at + 1] = DIGITS[usize::from(byte & 0x0F)];
        }
    }
    let lengths = offsets.windows(2).map(|ends| if ends[0] == ends[1] { 0 } else { UUID_TEXT_BYTES });
    Some(Arc::new(StringArray::try_new(OffsetBuffer::<i32>::from_lengths(lengths), Buffer::from_vec(texts), nulls).ok()?))
}
