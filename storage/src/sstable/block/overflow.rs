//! The overflow page: cells of a block that are in no column page, by row, family, qualifier, newest first.
//!
//! ```text
//! names varint, each: family varint, length varint, qualifier       columns that the dictionary does not have
//! rows varint, each: rows since the one before varint (the first: since −1), cells varint
//! cells, each: column and kind varint, timestamp − its row's svarint, seq − its row's svarint, length varint
//! values, one after the other
//! ```
//!
//! From SSTable version 5 on, each field is a column of integers, so that one row's cells are read without the others:
//!
//! ```text
//! names, as above
//! rows varint · their numbers · where the cells of each end
//! cells: columns and kinds · timestamps − their rows' · seqs − their rows' · lengths
//! values, one after the other
//! ```
//!
//! Column and kind: bits 0 and 1 the kind of the cell; bit 2: 0 the rest is a place in the dictionary, 1 a name's place.

use super::super::encode::{MAX_VALUES, decode_int_range, decode_ints, encode_ints};
use super::super::page::RawPage;
use crate::codec::{Damaged, Input, Result, put_bytes, put_i64, put_u64};
use crate::format::{CellKind, SstableVersion};
use bytes::Bytes;
use common::ids::FamilyId;
use std::ops::Range;

/// The layout of an overflow page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sstable) enum OverflowCoding {
    ByCell,
    ByField,
}

/// Cells that fit no page of their block: further versions, rare columns, values of another physical kind, aggregates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overflow {
    /// Rows with such cells, rising.
    pub(crate) rows: Vec<u32>,
    /// The cells of `rows[i]` are those from `ends[i - 1]` (0 for the first) to `ends[i]`.
    pub(crate) ends: Vec<u32>,
    /// Within a row by family, qualifier, newest timestamp first, highest seq first.
    pub(crate) cells: Vec<OverflowCell>,
    /// Columns that the dictionary does not have.
    pub(crate) names: Vec<(FamilyId, Bytes)>,
    pub(crate) data: Bytes,
}

/// A cell in the overflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OverflowCell {
    pub(crate) column: OverflowColumn,
    /// Its timestamp and seq less those of its row, modulo 2^64: who only wants values does not decode these.
    pub(in crate::sstable) after_row: (i64, u64),
    pub(crate) kind: CellKind,
    /// Where in the overflow's data its value lies.
    pub(crate) value: (u32, u32),
}

impl OverflowCell {
    /// Its timestamp and seq, by those of its row.
    pub(crate) fn version(&self, (timestamp, seq): (i64, u64)) -> (i64, u64) {
        (timestamp.wrapping_add(self.after_row.0), seq.wrapping_add(self.after_row.1))
    }
}

/// A column of the overflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OverflowColumn {
    /// Its place in the dictionary.
    Listed(u32),
    /// Its place among the overflow's names.
    Named(u32),
}

impl Overflow {
    /// A row's cells.
    pub(crate) fn of_row(&self, row: usize) -> &[OverflowCell] {
        match self.rows.binary_search(&(row as u32)) {
            Ok(at) => self.at(at),
            Err(_) => &[],
        }
    }

    /// The cells of `rows[at]`.
    pub(crate) fn at(&self, at: usize) -> &[OverflowCell] {
        let from = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.cells[from as usize..self.ends[at] as usize]
    }

    /// A cell's value, borrowed.
    pub(crate) fn bytes(&self, cell: &OverflowCell) -> &[u8] {
        &self.data[cell.value.0 as usize..cell.value.1 as usize]
    }

    pub(crate) fn value(&self, cell: &OverflowCell) -> Bytes {
        self.data.slice(cell.value.0 as usize..cell.value.1 as usize)
    }

    /// Bytes in memory, about.
    pub(super) fn weight(&self) -> usize {
        let names: usize = self.names.iter().map(|name| size_of_val(name) + name.1.len()).sum();
        8 * self.rows.len() + size_of_val(self.cells.as_slice()) + names + self.data.len()
    }

    /// The cells of a range of rows, in memory of their own. The rows count from its start.
    fn of_range(&self, range: &Range<usize>) -> Self {
        let (mut out, mut data) = (Self::default(), Vec::new());
        let before = |row: usize| self.rows.partition_point(|r| (*r as usize) < row);
        for at in before(range.start)..before(range.end) {
            for cell in self.at(at) {
                let column = match cell.column {
                    OverflowColumn::Listed(_) => cell.column,
                    OverflowColumn::Named(name) => {
                        let (family, qualifier) = &self.names[name as usize];
                        out.names.push((*family, Bytes::copy_from_slice(qualifier)));
                        OverflowColumn::Named(out.names.len() as u32 - 1)
                    }
                };
                let from = data.len() as u32;
                data.extend_from_slice(self.bytes(cell));
                out.cells.push(OverflowCell { column, value: (from, data.len() as u32), ..*cell });
            }
            out.rows.push(self.rows[at] - range.start as u32);
            out.ends.push(out.cells.len() as u32);
        }
        Self { data: data.into(), ..out }
    }
}

/// Appends the page, in the best layout of `version`.
pub(in crate::sstable) fn encode(version: SstableVersion, overflow: &Overflow, data: &[u8], out: &mut Vec<u8>) -> OverflowCoding {
    put_u64(out, overflow.names.len() as u64);
    for (family, qualifier) in &overflow.names {
        put_u64(out, u64::from(family.0));
        put_bytes(out, qualifier);
    }
    put_u64(out, overflow.rows.len() as u64);
    let coding = if version >= SstableVersion::V5 && overflow.cells.len() <= MAX_VALUES {
        put_by_field(overflow, out);
        OverflowCoding::ByField
    } else {
        put_by_cell(overflow, out);
        OverflowCoding::ByCell
    };
    overflow.cells.iter().for_each(|c| out.extend_from_slice(&data[c.value.0 as usize..c.value.1 as usize]));
    coding
}

fn put_by_cell(overflow: &Overflow, out: &mut Vec<u8>) {
    let mut before = -1;
    for (at, row) in overflow.rows.iter().enumerate() {
        put_u64(out, (i64::from(*row) - before) as u64);
        before = i64::from(*row);
        put_u64(out, overflow.at(at).len() as u64);
    }
    for cell in &overflow.cells {
        put_u64(out, column_and_kind(cell));
        put_i64(out, cell.after_row.0);
        put_i64(out, cell.after_row.1 as i64);
        put_u64(out, u64::from(cell.value.1 - cell.value.0));
    }
}

fn put_by_field(overflow: &Overflow, out: &mut Vec<u8>) {
    for numbers in [&overflow.rows, &overflow.ends] {
        encode_ints(&numbers.iter().map(|n| i64::from(*n)).collect::<Vec<_>>(), out);
    }
    let mut put = |field: fn(&OverflowCell) -> i64| encode_ints(&overflow.cells.iter().map(field).collect::<Vec<_>>(), out);
    put(|cell| column_and_kind(cell) as i64);
    put(|cell| cell.after_row.0);
    put(|cell| cell.after_row.1 as i64);
    put(|cell| i64::from(cell.value.1 - cell.value.0));
}

fn column_and_kind(cell: &OverflowCell) -> u64 {
    let column = match cell.column {
        OverflowColumn::Listed(place) => u64::from(place) << 3,
        OverflowColumn::Named(name) => u64::from(name) << 3 | 4,
    };
    column | u64::from(cell.kind.byte())
}

/// Decodes the page of a block of so many rows.
pub(super) fn decode(raw: &RawPage, coding: OverflowCoding, rows: usize) -> Result<Overflow> {
    read(&raw.open()?, coding, rows, &(0..rows))
}

/// [`decode`] of a range of the rows, into memory of their own.
pub(super) fn decode_range(raw: &RawPage, coding: OverflowCoding, rows: usize, range: &Range<usize>) -> Result<Overflow> {
    raw.look(|data| Ok(read(data, coding, rows, range)?.of_range(range)))
}

/// Reads the cells of at least the rows in `range`.
fn read(data: &Bytes, coding: OverflowCoding, rows: usize, range: &Range<usize>) -> Result<Overflow> {
    let mut input = Input::new(data, 0, data.len());
    let names = read_names(&mut input)?;
    let (overflow, value_bytes) = match coding {
        OverflowCoding::ByCell => read_by_cell(&mut input, names.len(), rows)?,
        OverflowCoding::ByField => read_by_field(&mut input, names.len(), rows, range)?,
    };
    if value_bytes != input.left() {
        return Err(Damaged("values in the overflow do not fit it"));
    }
    Ok(Overflow { names, data: data.slice(input.at..), ..overflow })
}

/// Returns the rows and cells, and the bytes of all values.
fn read_by_cell(input: &mut Input<'_>, names: usize, of_block: usize) -> Result<(Overflow, usize)> {
    let (rows, ends) = read_rows(input, of_block)?;
    let count = ends.last().copied().unwrap_or(0) as usize;
    let mut cells = Vec::with_capacity(count.min(input.left()));
    let mut end = 0;
    for _ in 0..count {
        let (column, after_row, length) = (input.u64()?, (input.i64()?, input.i64()? as u64), input.u32()?);
        cells.push(cell_of(column, after_row, length, names, &mut end)?);
    }
    Ok((Overflow { rows, ends, cells, ..Overflow::default() }, end as usize))
}

/// As [`read_by_cell`], with only the rows in `range`.
fn read_by_field(input: &mut Input<'_>, names: usize, of_block: usize, range: &Range<usize>) -> Result<(Overflow, usize)> {
    let count =
        usize::try_from(input.u64()?).ok().filter(|n| *n <= of_block).ok_or(Damaged("more rows in the overflow than in the block"))?;
    let (rows, ends) = (read_rising(input, count, of_block)?, read_rising(input, count, MAX_VALUES + 1)?);
    let rows_before = |row: usize| rows.partition_point(|r| (*r as usize) < row);
    let cells_before = |at: usize| at.checked_sub(1).map_or(0, |last| ends[last] as usize);
    let inside = rows_before(range.start)..rows_before(range.end);
    let (all, wanted) = (cells_before(count), cells_before(inside.start)..cells_before(inside.end));
    let columns = decode_int_range(input, all, &wanted)?;
    let (timestamps, seqs) = (decode_int_range(input, all, &wanted)?, decode_int_range(input, all, &wanted)?);
    let lengths = decode_ints(input, all)?;
    // With each length below 2^32 no sum overflows.
    if lengths.iter().fold(0_i64, |bits, length| bits | length) as u64 > u64::from(u32::MAX)
        || lengths.iter().sum::<i64>() > i64::from(u32::MAX)
    {
        return Err(Damaged("values in the overflow are above 4 GiB"));
    }
    let mut end = lengths[..wanted.start].iter().sum::<i64>() as u32;
    let mut cells = Vec::with_capacity(wanted.len());
    for (at, length) in lengths[wanted.clone()].iter().enumerate() {
        cells.push(cell_of(columns[at] as u64, (timestamps[at], seqs[at] as u64), *length as u32, names, &mut end)?);
    }
    let ends = ends[inside.clone()].iter().map(|end| end - wanted.start as u32).collect();
    Ok((Overflow { rows: rows[inside].to_vec(), ends, cells, ..Overflow::default() }, lengths.iter().sum::<i64>() as usize))
}

/// Reads `count` integers that rise from 0 or more to less than `end`.
fn read_rising(input: &mut Input<'_>, count: usize, end: usize) -> Result<Vec<u32>> {
    let numbers = decode_ints(input, count)?;
    let is_inside = |number: Option<&i64>| number.is_none_or(|number| (0..end as i64).contains(number));
    if !numbers.is_sorted_by(|a, b| a < b) || !is_inside(numbers.first()) || !is_inside(numbers.last()) {
        return Err(Damaged("the rows of the overflow are out of order"));
    }
    Ok(numbers.iter().map(|number| *number as u32).collect())
}

fn read_names(input: &mut Input<'_>) -> Result<Vec<(FamilyId, Bytes)>> {
    let count = input.u64()? as usize;
    let mut names = Vec::with_capacity(count.min(input.left()));
    for _ in 0..count {
        names.push((FamilyId(input.u32()?), input.slice()?));
    }
    Ok(names)
}

fn read_rows(input: &mut Input<'_>, of_block: usize) -> Result<(Vec<u32>, Vec<u32>)> {
    let count = input.u64()? as usize;
    if count > of_block {
        return Err(Damaged("more rows in the overflow than in the block"));
    }
    let (mut rows, mut ends) = (Vec::with_capacity(count), Vec::with_capacity(count));
    // Rows from 1 on, so that a step of 0 is told apart.
    let (mut row, mut cells) = (0u64, 0u64);
    for _ in 0..count {
        let (step, of_row) = (input.u64()?, input.u64()?);
        row = row
            .checked_add(step)
            .filter(|row| step > 0 && *row <= of_block as u64)
            .ok_or(Damaged("a row number is past the end of its block"))?;
        // Each cell takes four bytes at least.
        cells = cells.checked_add(of_row).filter(|c| *c <= input.left() as u64).ok_or(Damaged("more cells than bytes"))?;
        rows.push(row as u32 - 1);
        ends.push(cells as u32);
    }
    Ok((rows, ends))
}

/// A cell whose value begins at `end`, which is moved behind it.
fn cell_of(column: u64, after_row: (i64, u64), length: u32, names: usize, end: &mut u32) -> Result<OverflowCell> {
    let kind = CellKind::of(column as u8 & 3).ok_or(Damaged("a cell of an unknown kind"))?;
    let place = u32::try_from(column >> 3).map_err(|_| Damaged("a column's place is above 32 bits"))?;
    let column = match column & 4 {
        0 => OverflowColumn::Listed(place),
        _ if (place as usize) < names => OverflowColumn::Named(place),
        _ => return Err(Damaged("a column without a name")),
    };
    let from = *end;
    *end = length.checked_add(from).ok_or(Damaged("values in the overflow are above 4 GiB"))?;
    Ok(OverflowCell { column, after_row, kind, value: (from, *end) })
}
