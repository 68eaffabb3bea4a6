//! Column buffers of the writer: the cells of one column go in, and [column pages](super::column) come out.

use super::super::encode::{Symbols, encode_bools, encode_bytes, encode_ints, encode_ints_as, encode_presence};
use super::column::{BOOL, DECIMAL, Exceptions, FIXED8, VAR, Values};
use crate::codec::put_u64;
use crate::format::SstableVersion;
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use std::ops::Range;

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
    /// The units of decimal cells. Any other cell turns them into `Var`.
    Decimal(Vec<i64>),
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
            Self::Decimal(list) => match Values::decimal_units(value) {
                Some(units) => list.push(units),
                None => {
                    *self = Self::widened(list);
                    return self.push(value);
                }
            },
            Self::Var(ends, data) => {
                data.extend_from_slice(value);
                ends.push(data.len() as u32);
            }
        }
        true
    }

    #[cold]
    fn widened(units: &[i64]) -> Self {
        let ends = (1..=units.len()).map(|count| (count * size_of::<i128>()) as u32);
        Self::Var(ends.collect(), units.iter().copied().flat_map(Values::decimal_cell).collect())
    }

    fn clear(&mut self) {
        match self {
            Self::Fixed8(list) | Self::Decimal(list) => list.clear(),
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
            Self::Decimal(_) => size_of::<i128>(),
            Self::Var(ends, _) => (ends[i] - start(ends, i)) as usize,
        }
    }

    /// Value `i` of `Var`.
    #[inline]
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
            Self::Decimal(list) => out.extend_from_slice(&Values::decimal_cell(list[i])),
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
            Self::Decimal(list) if coding.version >= SstableVersion::V5 => {
                encode_ints_as(coding.version, &list[entries], out);
                (DECIMAL, 0)
            }
            Self::Decimal(list) => Self::widened(&list[entries.clone()]).encode(0..entries.len(), coding, out),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_of_decimals_gives_the_pages_of_a_buffer_of_bytes() {
        let cells = [-7, 0, i64::MAX, i64::MIN].map(|units| Values::decimal_cell(units).to_vec());
        let (mut decimals, mut bytes) = (CellValues::Decimal(Vec::new()), CellValues::Var(Vec::new(), Vec::new()));
        for (at, cell) in cells.iter().chain([&vec![9; 16], &Vec::new(), &cells[0]]).enumerate() {
            assert!(decimals.push(cell) && bytes.push(cell));
            for version in [SstableVersion::V4, SstableVersion::V5] {
                let page = |values: &CellValues| {
                    let mut out = Vec::new();
                    values.put(at, &mut out);
                    (values.encode(0..at + 1, PageCoding { version, symbols: None }, &mut out), values.len_of(at), out)
                };
                assert_eq!(page(&decimals), page(&bytes));
            }
        }
    }
}
