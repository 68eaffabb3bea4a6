//! A column page.
//!
//! ```text
//! kind u8: 0 fixed 8, 1 bool, 2 bytes, 3 decimal units
//! presence
//! number of exceptions varint; if there are any: rows, timestamps, seqs, as integers
//! values of the rows present: integers, booleans or byte strings
//! ```

use super::super::encode::{
    ByteColumn, decode_bools, decode_byte_range, decode_bytes, decode_int_range, decode_ints, decode_presence, spread, spread_offsets,
};
use super::super::page::RawPage;
use crate::codec::{Damaged, Input, Result};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder, NullBuffer, OffsetBuffer, ScalarBuffer};
use bytes::Bytes;
use common::ids::Seq;
use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

pub(super) const FIXED8: u8 = 0;
pub(super) const BOOL: u8 = 1;
pub(super) const VAR: u8 = 2;
pub(super) const DECIMAL: u8 = 3;

/// A decoded column, aligned to the rows of its block: an absent value is 0, false or empty.
#[derive(Clone, Debug)]
pub(crate) struct ColumnPage {
    /// Which rows have a cell here; `None`: all.
    pub(crate) present: Option<NullBuffer>,
    pub(crate) values: Values,
    pub(crate) exceptions: Exceptions,
    pub(crate) memo: Memo,
}

/// What a reader made of a page and wants to find again, as long as the page stays in memory: whatever shares the page's
/// memory, which its weight does not count again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memo(OnceLock<Arc<dyn Any + Send + Sync>>);

impl Memo {
    pub(crate) fn get<T: 'static>(&self) -> Option<&T> {
        self.0.get()?.downcast_ref()
    }

    /// Keeps `made`, unless something is kept already.
    pub(crate) fn set<T: Send + Sync + 'static>(&self, made: T) {
        self.0.get_or_init(|| Arc::new(made));
    }
}

/// Values of a column.
#[derive(Clone, Debug)]
pub(crate) enum Values {
    /// Of exactly 8 bytes, read as big-endian integers.
    Fixed8(ScalarBuffer<i64>),
    /// Of 16 bytes that are the cell of a decimal whose units fit 64 bits. The column may be of any type.
    Decimal(ScalarBuffer<i64>),
    /// Of one byte, 0 or 1.
    Bool(BooleanBuffer),
    /// Of any bytes.
    Var { offsets: OffsetBuffer<i32>, data: Bytes },
    /// Row *i* has the entry `codes[i]`; an absent value has code 0.
    Dict { codes: ScalarBuffer<u32>, offsets: OffsetBuffer<i32>, data: Bytes },
}

impl Values {
    /// The cell that one of [`Self::Decimal`] stands for.
    pub(crate) fn decimal_cell(units: i64) -> [u8; 16] {
        (i128::from(units) ^ i128::MIN).to_be_bytes()
    }

    /// The inverse of [`Self::decimal_cell`]; `None` for any other bytes.
    pub(in crate::sstable) fn decimal_units(cell: &[u8]) -> Option<i64> {
        i64::try_from(i128::from_be_bytes(cell.try_into().ok()?) ^ i128::MIN).ok()
    }
}

/// The cells of a page whose timestamp or seq is not their row's.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exceptions {
    /// Rising.
    pub(crate) rows: Vec<u32>,
    pub(crate) timestamps: Vec<i64>,
    pub(crate) seqs: Vec<u64>,
}

impl ColumnPage {
    pub(crate) fn is_present(&self, row: usize) -> bool {
        self.present.as_ref().is_none_or(|p| p.is_valid(row))
    }

    /// Timestamp and seq of a row's cell if they are not the row's.
    pub(crate) fn exception(&self, row: usize) -> Option<(i64, u64)> {
        let e = &self.exceptions;
        if e.rows.is_empty() {
            return None;
        }
        let at = e.rows.binary_search(&(row as u32)).ok()?;
        Some((e.timestamps[at], e.seqs[at]))
    }

    /// Bytes in memory, about.
    pub(in crate::sstable) fn weight(&self) -> u64 {
        let values = match &self.values {
            Values::Fixed8(values) | Values::Decimal(values) => 8 * values.len(),
            Values::Bool(values) => values.len() / 8,
            Values::Var { offsets, data } => 4 * offsets.len() + data.len(),
            Values::Dict { codes, offsets, data } => 4 * (codes.len() + offsets.len()) + data.len(),
        };
        (values + 20 * self.exceptions.rows.len() + 256) as u64
    }

    /// Copies bytes that it shares with its block, so that it does not keep the block in memory.
    pub(super) fn detach(&mut self) {
        if let Values::Var { data, .. } | Values::Dict { data, .. } = &mut self.values
            && !data.is_unique()
        {
            *data = Bytes::copy_from_slice(data);
        }
    }
}

impl Exceptions {
    /// Those of a range of rows, counted from its start.
    fn of_range(&self, range: &Range<usize>) -> Self {
        let at = |row: usize| self.rows.partition_point(|r| (*r as usize) < row);
        let inside = at(range.start)..at(range.end);
        Self {
            rows: self.rows[inside.clone()].iter().map(|row| row - range.start as u32).collect(),
            timestamps: self.timestamps[inside.clone()].to_vec(),
            seqs: self.seqs[inside].to_vec(),
        }
    }
}

/// Decodes the page of a column of so many rows, all of the seq `given` if that is some.
pub(in crate::sstable) fn decode(raw: &RawPage, rows: usize, given: Option<Seq>) -> Result<ColumnPage> {
    let data = raw.open()?;
    let mut input = Input::new(&data, 0, data.len());
    let (kind, present, exceptions) = decode_start(&mut input, rows, given)?;
    let count = present.as_ref().map_or(rows, |p| rows - p.null_count());
    let values = decode_values(kind, &mut input, (count, None), present.as_ref())?;
    Ok(ColumnPage { present, values, exceptions, memo: Memo::default() })
}

/// [`decode`] of a range of the rows, into memory of their own. `None` if none of them has a cell.
pub(super) fn decode_range(raw: &RawPage, rows: usize, range: &Range<usize>, given: Option<Seq>) -> Result<Option<ColumnPage>> {
    raw.look(|data| {
        let mut input = Input::new(data, 0, data.len());
        let (kind, all, exceptions) = decode_start(&mut input, rows, given)?;
        // Only present rows have a stored value.
        let before = |row: usize| all.as_ref().map_or(row, |all| all.inner().slice(0, row).count_set_bits());
        let stored = before(range.start)..before(range.end);
        if stored.is_empty() {
            return Ok(None);
        }
        let present = all.as_ref().filter(|_| stored.len() < range.len()).map(|all| NullBuffer::new(copy_bits(all.inner(), range)));
        let values = decode_values(kind, &mut input, (before(rows), Some(&stored)), present.as_ref())?;
        Ok(Some(ColumnPage { present, values, exceptions: exceptions.of_range(range), memo: Memo::default() }))
    })
}

fn copy_bits(bits: &BooleanBuffer, range: &Range<usize>) -> BooleanBuffer {
    BooleanBuffer::collect_bool(range.len(), |at| bits.value(range.start + at))
}

/// Reads all that precedes the values: kind, presence and exceptions.
fn decode_start(input: &mut Input<'_>, rows: usize, given: Option<Seq>) -> Result<(u8, Option<NullBuffer>, Exceptions)> {
    let kind = input.u8()?;
    let present = decode_presence(input, rows)?;
    let mut exceptions = decode_exceptions(input, rows)?;
    if let Some(seq) = given {
        exceptions.seqs.fill(seq.0);
    }
    Ok((kind, present, exceptions))
}

fn decode_exceptions(input: &mut Input<'_>, rows: usize) -> Result<Exceptions> {
    let count = input.u64()? as usize;
    if count == 0 {
        return Ok(Exceptions::default());
    }
    if count > rows {
        return Err(Damaged("more exceptions than rows"));
    }
    let at: Vec<u32> = decode_ints(input, count)?.into_iter().map(|row| row as u32).collect();
    let rising = at.windows(2).all(|w| w[0] < w[1]);
    if !rising || at.last().is_some_and(|last| *last as usize >= rows) {
        return Err(Damaged("exceptions are out of order"));
    }
    let timestamps = decode_ints(input, count)?;
    let seqs = decode_ints(input, count)?.into_iter().map(|seq| seq as u64).collect();
    Ok(Exceptions { rows: at, timestamps, seqs })
}

/// Reads the `count` values that end a page, or a `part` of them, and aligns them with the rows that are `present`.
fn decode_values(
    kind: u8,
    input: &mut Input<'_>,
    (count, part): (usize, Option<&Range<usize>>),
    present: Option<&NullBuffer>,
) -> Result<Values> {
    let values = match kind {
        FIXED8 | DECIMAL => {
            let values = decode_int_range(input, count, part.unwrap_or(&(0..count)))?;
            let values: ScalarBuffer<i64> = match present {
                Some(present) => spread(&values, present)?.into(),
                None => values.into(),
            };
            if kind == FIXED8 { Values::Fixed8(values) } else { Values::Decimal(values) }
        }
        BOOL => {
            let all = decode_bools(input, count)?;
            let values = part.map(|part| copy_bits(&all, part)).unwrap_or(all);
            Values::Bool(match present {
                Some(present) => spread_bools(&values, present),
                None => values,
            })
        }
        VAR => match part {
            Some(part) => spread_strings(decode_byte_range(input, count, part)?, present)?,
            None => spread_strings(decode_bytes(input, count)?, present)?,
        },
        _ => return Err(Damaged("a column of an unknown kind")),
    };
    if input.is_done() { Ok(values) } else { Err(Damaged("a page has trailing bytes after its values")) }
}

fn spread_strings(strings: ByteColumn, present: Option<&NullBuffer>) -> Result<Values> {
    match strings {
        ByteColumn::Plain { offsets, data } => {
            let offsets = match present {
                Some(present) => spread_offsets(&offsets, present)?,
                None => offsets,
            };
            Ok(Values::Var { offsets: OffsetBuffer::new(offsets.into()), data })
        }
        ByteColumn::Dictionary { codes, offsets, data } => {
            let codes: ScalarBuffer<u32> = match present {
                Some(present) => spread(&codes, present)?.into(),
                None => codes.into(),
            };
            Ok(Values::Dict { codes, offsets: OffsetBuffer::new(offsets.into()), data })
        }
    }
}

fn spread_bools(values: &BooleanBuffer, present: &NullBuffer) -> BooleanBuffer {
    let mut out = BooleanBufferBuilder::new(present.len());
    out.append_n(present.len(), false);
    present.valid_indices().zip(values).for_each(|(row, value)| out.set_bit(row, value));
    out.finish()
}
