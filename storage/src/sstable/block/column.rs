//! A column page.
//!
//! ```text
//! kind u8: 0 fixed 8, 1 bool, 2 bytes, 3 decimal units
//! presence
//! number of exceptions varint; if there are any: rows, timestamps, seqs, as integers
//! values of the rows present: integers, booleans or byte strings
//! ```

use super::super::encode::{
    ByteColumn, Symbols, decode_bools, decode_byte_range, decode_bytes, decode_int_range, decode_ints, decode_presence, encode_bools,
    encode_bytes, encode_ints, encode_ints_as, encode_presence, spread, spread_offsets,
};
use super::super::page::RawPage;
use crate::codec::{Damaged, Input, Result, put_u64};
use crate::format::SstableVersion;
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder, NullBuffer, OffsetBuffer, ScalarBuffer};
use bytes::Bytes;
use common::ids::Seq;
use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const FIXED8: u8 = 0;
const BOOL: u8 = 1;
const VAR: u8 = 2;
const DECIMAL: u8 = 3;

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

/// The encodings that a writer may use for a page.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) struct PageCoding<'a> {
    pub(in crate::sstable) version: SstableVersion,
    /// Those of its column, if it may use FSST.
    pub(in crate::sstable) symbols: Option<&'a Symbols>,
}

/// The facts about an encoded page that its block's header records.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) struct PageFacts {
    pub(in crate::sstable) exceptions: bool,
    /// The bytes of its FSST strings when they are decoded.
    pub(in crate::sstable) expanded: usize,
}

/// The newest cells of a column that fit its physical kind, of rows that rise.
#[derive(Debug)]
pub(in crate::sstable) struct ColumnCells {
    pub(in crate::sstable) rows: Vec<u32>,
    pub(in crate::sstable) values: CellValues,
    pub(in crate::sstable) exceptions: Exceptions,
}

#[derive(Debug)]
pub(in crate::sstable) enum CellValues {
    Fixed8(Vec<i64>),
    Bool(Vec<bool>),
    /// Where each ends, and all.
    Var(Vec<u32>, Vec<u8>),
}

impl CellValues {
    /// Appends a value; false if it is of another kind.
    pub(in crate::sstable) fn push(&mut self, value: &[u8]) -> bool {
        match self {
            Self::Fixed8(list) => match <[u8; 8]>::try_from(value) {
                Ok(bytes) => list.push(i64::from_be_bytes(bytes)),
                Err(_) => return false,
            },
            Self::Bool(list) => match value {
                [byte @ (0 | 1)] => list.push(*byte == 1),
                _ => return false,
            },
            Self::Var(ends, data) => {
                data.extend_from_slice(value);
                ends.push(data.len() as u32);
            }
        }
        true
    }

    fn clear(&mut self) {
        match self {
            Self::Fixed8(list) => list.clear(),
            Self::Bool(list) => list.clear(),
            Self::Var(ends, data) => {
                ends.clear();
                data.clear();
            }
        }
    }

    /// Bytes of value `i`.
    pub(in crate::sstable) fn len_of(&self, i: usize) -> usize {
        match self {
            Self::Fixed8(_) => 8,
            Self::Bool(_) => 1,
            Self::Var(ends, _) => (ends[i] - start(ends, i)) as usize,
        }
    }

    pub(in crate::sstable) fn var(&self, i: usize) -> &[u8] {
        match self {
            Self::Var(ends, data) => &data[start(ends, i) as usize..ends[i] as usize],
            _ => &[],
        }
    }

    /// Value `i` as its cell had it.
    pub(in crate::sstable) fn put(&self, i: usize, out: &mut Vec<u8>) {
        match self {
            Self::Fixed8(list) => out.extend_from_slice(&list[i].to_be_bytes()),
            Self::Bool(list) => out.push(u8::from(list[i])),
            Self::Var(..) => out.extend_from_slice(self.var(i)),
        }
    }

    /// Appends the values. Returns the kind of their page, and [`PageFacts::expanded`].
    fn encode(&self, entries: Range<usize>, coding: PageCoding<'_>, out: &mut Vec<u8>) -> (u8, usize) {
        match self {
            Self::Fixed8(list) => {
                encode_ints_as(coding.version, &list[entries], out);
                (FIXED8, 0)
            }
            Self::Bool(list) => {
                encode_bools(&BooleanBuffer::from(&list[entries]), out);
                (BOOL, 0)
            }
            Self::Var(..) => {
                if coding.version >= SstableVersion::V5
                    && let Some(units) = entries.clone().map(|i| Values::decimal_units(self.var(i))).collect::<Option<Vec<i64>>>()
                {
                    encode_ints_as(coding.version, &units, out);
                    return (DECIMAL, 0);
                }
                let values: Vec<&[u8]> = entries.map(|i| self.var(i)).collect();
                (VAR, encode_bytes(&values, coding.symbols, out))
            }
        }
    }
}

fn start(ends: &[u32], i: usize) -> u32 {
    i.checked_sub(1).map_or(0, |before| ends[before])
}

impl ColumnCells {
    pub(in crate::sstable) fn clear(&mut self) {
        self.rows.clear();
        self.values.clear();
        let Exceptions { rows, timestamps, seqs } = &mut self.exceptions;
        rows.clear();
        timestamps.clear();
        seqs.clear();
    }

    /// The entries of these rows.
    pub(in crate::sstable) fn entries(&self, rows: &Range<usize>) -> Range<usize> {
        let at = |row: usize| self.rows.partition_point(|r| (*r as usize) < row);
        at(rows.start)..at(rows.end)
    }

    /// Timestamp and seq of a row's cell if they are not its row's.
    pub(in crate::sstable) fn exception(&self, row: u32) -> Option<(i64, u64)> {
        let at = self.exceptions.rows.binary_search(&row).ok()?;
        Some((self.exceptions.timestamps[at], self.exceptions.seqs[at]))
    }

    /// Appends the page of these rows.
    pub(in crate::sstable) fn encode(
        &self,
        rows: &Range<usize>,
        entries: Range<usize>,
        coding: PageCoding<'_>,
        out: &mut Vec<u8>,
    ) -> PageFacts {
        // The kind is known once the values are encoded.
        let kind_at = out.len();
        out.push(0);
        if entries.len() == rows.len() {
            encode_presence(&BooleanBuffer::new_set(rows.len()), out);
        } else {
            let mut present = BooleanBufferBuilder::new(rows.len());
            present.append_n(rows.len(), false);
            self.rows[entries.clone()].iter().for_each(|row| present.set_bit(*row as usize - rows.start, true));
            encode_presence(&present.finish(), out);
        }
        let exceptions = self.encode_exceptions(rows, out);
        let (kind, expanded) = self.values.encode(entries, coding, out);
        out[kind_at] = kind;
        PageFacts { exceptions, expanded }
    }

    fn encode_exceptions(&self, rows: &Range<usize>, out: &mut Vec<u8>) -> bool {
        let e = &self.exceptions;
        let at = |row: usize| e.rows.partition_point(|r| (*r as usize) < row);
        let inside = at(rows.start)..at(rows.end);
        put_u64(out, inside.len() as u64);
        if inside.is_empty() {
            return false;
        }
        let of_block: Vec<i64> = e.rows[inside.clone()].iter().map(|row| i64::from(*row) - rows.start as i64).collect();
        encode_ints(&of_block, out);
        encode_ints(&e.timestamps[inside.clone()], out);
        let seqs: Vec<i64> = e.seqs[inside].iter().map(|seq| *seq as i64).collect();
        encode_ints(&seqs, out);
        true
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
