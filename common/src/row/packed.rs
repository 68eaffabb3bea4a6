//! Packed rows: a batch in one buffer, which passes between a tablet and its clients without an allocation per row or cell.
//!
//! In a write, a packed row sets one or more cells with one timestamp, and may delete the stored row first. In the result of a read,
//! it has the newest value of each column, and no timestamp.
//!
//! ```text
//! version   u8, 1
//! columns   count, then of each: family, length, stored qualifier
//! rows      each: length, key
//!                 cells · 4 + (2 if the row replaces the stored one) + (1 if a timestamp follows)
//!                 timestamp (i64 LE); without it, the server's
//!                 cells, in the order of family and qualifier, each: column number, length, value
//! ```
//!
//! Other integers are LEB128 varints.

use super::{Mutation, Row, RowMutation, WEIGHT_OVERHEAD};
use crate::ids::FamilyId;
use crate::key::check_key;
use crate::time::Micros;
use crate::{Error, Result, limits};
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::Arc;

/// The format version.
pub const PACKED_FORMAT: u8 = 1;
/// Rows of a decoded batch. Each has a cell, so a larger batch would not fit one write request.
const MAX_ROWS: usize = limits::MAX_MUTATIONS_PER_REQUEST;
/// Columns of a decoded batch. It bounds the memory that a short input can claim.
const MAX_COLUMNS: usize = 4 * limits::MAX_MUTATIONS_PER_REQUEST;
/// A selection of rows keeps a column list of up to this length. From a longer one, it keeps only the columns that it uses.
const MAX_KEPT_COLUMNS: usize = 256;

const HAS_TIMESTAMP: usize = 1;
const REPLACES: usize = 2;
const COUNT_SHIFT: u32 = 2;

/// A family and a stored qualifier.
pub type PackedColumn = (FamilyId, Bytes);

/// The position and the size of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Extent {
    start: usize,
    end: usize,
    mutations: usize,
    /// Bytes of its key, qualifiers and values.
    payload: usize,
}

/// A batch of packed rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedRows {
    columns: Arc<Vec<PackedColumn>>,
    data: Bytes,
    extents: Vec<Extent>,
}

/// What a row has besides its cells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowHead<'a> {
    /// The row key.
    pub key: &'a [u8],
    /// The timestamp of all cells. `None` is the server's time.
    pub timestamp: Option<Micros>,
    /// Whether the stored row is deleted first.
    pub replaces: bool,
}

/// One row of a batch.
#[derive(Clone, Copy, Debug)]
pub struct PackedRow<'a> {
    /// Its key, timestamp and mode.
    pub head: RowHead<'a>,
    /// The number of its mutations: the cells, and the delete.
    pub mutations: usize,
    /// Bytes of its key, qualifiers and values.
    pub payload: usize,
    cells: &'a [u8],
}

impl<'a> PackedRow<'a> {
    #[inline]
    fn at(data: &'a [u8], extent: &Extent) -> Self {
        let mut input = Input(&data[extent.start..extent.end]);
        // The row was checked when its batch was built or decoded.
        let (head, _) = input.head().unwrap_or_default();
        Self { head, mutations: extent.mutations, payload: extent.payload, cells: input.0 }
    }

    /// The column number and the value of each cell.
    pub fn cells(&self) -> impl Iterator<Item = (usize, &'a [u8])> + use<'a> {
        let mut input = Input(self.cells);
        std::iter::from_fn(move || input.cell())
    }

    /// The number of its cells.
    #[must_use]
    pub fn cell_count(&self) -> usize {
        self.mutations - usize::from(self.head.replaces)
    }

    /// The same as [`RowMutation::weight`].
    #[must_use]
    pub fn weight(&self) -> usize {
        self.payload + WEIGHT_OVERHEAD * (self.mutations + 1)
    }
}

impl PackedRows {
    /// Reads a batch, and checks its structure and the size limits of keys, qualifiers and values. It shares the memory of `bytes`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming what does not fit.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let Some((&PACKED_FORMAT, rest)) = bytes.split_first() else { return Err(malformed("the format version is unknown")) };
        let mut input = Input(rest);
        let columns = input.columns(bytes).ok_or_else(|| malformed("the column list is truncated, or exceeds a limit"))?;
        let ranks = ranks(&columns).ok_or_else(|| malformed("a column is listed twice"))?;
        let (data, mut extents) = (bytes.slice(bytes.len() - input.0.len()..), Vec::new());
        while !input.0.is_empty() {
            if extents.len() == MAX_ROWS {
                return Err(Error::invalid(format!("more than {MAX_ROWS} packed rows: send smaller batches")));
            }
            let (start, number) = (data.len() - input.0.len(), extents.len() + 1);
            let Some((mutations, payload)) = input.row(&columns, &ranks) else {
                return Err(malformed(&format!("row {number} is truncated, has its cells out of order, or exceeds a limit")));
            };
            extents.push(Extent { start, end: data.len() - input.0.len(), mutations, payload });
        }
        Ok(Self { columns: Arc::new(columns), data, extents })
    }

    /// The bytes that [`Self::decode`] reads.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(16 + 8 * self.columns.len() + self.data.len());
        out.push(PACKED_FORMAT);
        put_number(&mut out, self.columns.len());
        for (family, qualifier) in self.columns.iter() {
            put_number(&mut out, family.0 as usize);
            put_bytes(&mut out, qualifier);
        }
        out.extend_from_slice(&self.data);
        out.into()
    }

    /// The columns, by number.
    #[must_use]
    pub fn columns(&self) -> &[PackedColumn] {
        &self.columns
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.extents.len()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Bytes of the encoded rows, without the column list.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// Bytes of the keys, qualifiers and values of all rows.
    #[must_use]
    pub fn payload(&self) -> usize {
        self.extents.iter().map(|extent| extent.payload).sum()
    }

    /// The number of mutations of all rows.
    #[must_use]
    pub fn mutation_count(&self) -> usize {
        self.extents.iter().map(|extent| extent.mutations).sum()
    }

    /// The sum of the rows' [weights](RowMutation::weight).
    #[must_use]
    pub fn weight(&self) -> usize {
        self.extents.iter().map(|extent| extent.payload + WEIGHT_OVERHEAD * (extent.mutations + 1)).sum()
    }

    /// The row at `index`, which must be below [`Self::len`].
    #[must_use]
    pub fn row(&self, index: usize) -> PackedRow<'_> {
        PackedRow::at(&self.data, &self.extents[index])
    }

    /// The rows in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = PackedRow<'_>> {
        self.extents.iter().map(|extent| PackedRow::at(&self.data, extent))
    }

    /// The key of the row at `index`. It shares the memory of the batch.
    #[must_use]
    pub fn key(&self, index: usize) -> Bytes {
        self.data.slice_ref(self.row(index).head.key)
    }

    /// The row at `index` as a mutation. It shares the memory of the batch.
    #[must_use]
    pub fn mutation(&self, index: usize) -> RowMutation {
        let row = self.row(index);
        let mut mutations = Vec::with_capacity(row.mutations);
        mutations.extend(row.head.replaces.then_some(Mutation::DeleteRow));
        for (column, value) in row.cells() {
            let (family, qualifier) = self.columns[column].clone();
            mutations.push(Mutation::Set { family, qualifier, timestamp: row.head.timestamp, value: self.data.slice_ref(value) });
        }
        RowMutation { key: self.key(index), mutations }
    }

    /// All rows as mutations.
    #[must_use]
    pub fn mutations(&self) -> Vec<RowMutation> {
        (0..self.len()).map(|index| self.mutation(index)).collect()
    }

    /// The rows at `indices`, which ascend.
    #[must_use]
    pub fn select(&self, indices: &[usize]) -> Self {
        if indices.len() == self.len() {
            return self.clone();
        }
        if self.columns.len() > MAX_KEPT_COLUMNS {
            let mut builder = PackedBuilder::default();
            for row in indices.iter().map(|index| self.row(*index)) {
                let cells: Vec<_> = row.cells().map(|(column, value)| (builder.column(&self.columns[column]), value)).collect();
                builder.push_row(row.head, cells.len(), cells.into_iter());
            }
            return builder.finish();
        }
        let mut data = Vec::with_capacity(indices.iter().map(|index| self.extents[*index].end - self.extents[*index].start).sum());
        let mut extents = Vec::with_capacity(indices.len());
        for extent in indices.iter().map(|index| self.extents[*index]) {
            let start = data.len();
            data.extend_from_slice(&self.data[extent.start..extent.end]);
            extents.push(Extent { start, end: data.len(), ..extent });
        }
        Self { columns: self.columns.clone(), data: data.into(), extents }
    }
}

/// Builds [`PackedRows`].
#[derive(Debug, Default)]
pub struct PackedBuilder {
    columns: Vec<PackedColumn>,
    numbers: HashMap<PackedColumn, usize>,
    data: Vec<u8>,
    extents: Vec<Extent>,
    weight: usize,
    /// The column numbers of the last row given to [`Self::push_values`]. The next row probably has the same.
    last_numbers: Vec<usize>,
}

impl PackedBuilder {
    /// Reserves memory for `rows` more rows, whose keys and values have `bytes` and which have `cells` together.
    pub fn reserve(&mut self, rows: usize, cells: usize, bytes: usize) {
        self.extents.reserve(rows);
        self.data.reserve(bytes + 3 * (rows + cells));
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.extents.len()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// The number of a column in this batch. A new column is added.
    pub fn column(&mut self, column: &PackedColumn) -> usize {
        if let Some(number) = self.numbers.get(column) {
            return *number;
        }
        self.numbers.insert(column.clone(), self.columns.len());
        self.columns.push(column.clone());
        self.columns.len() - 1
    }

    /// The columns, by number.
    #[must_use]
    pub fn columns(&self) -> &[PackedColumn] {
        &self.columns
    }

    /// Adds a row of `count` cells, at least one. They must be in the order of family and qualifier, and within the size limits.
    pub fn push_row(&mut self, head: RowHead<'_>, count: usize, cells: impl Iterator<Item = (usize, impl AsRef<[u8]>)>) {
        let (start, mut payload) = (self.data.len(), head.key.len());
        put_bytes(&mut self.data, head.key);
        let flags = (usize::from(head.replaces) * REPLACES) | (usize::from(head.timestamp.is_some()) * HAS_TIMESTAMP);
        put_number(&mut self.data, (count << COUNT_SHIFT) | flags);
        if let Some(timestamp) = head.timestamp {
            self.data.extend_from_slice(&timestamp.0.to_le_bytes());
        }
        for (column, value) in cells {
            let value = value.as_ref();
            payload += self.columns[column].1.len() + value.len();
            put_number(&mut self.data, column);
            put_bytes(&mut self.data, value);
        }
        let mutations = count + usize::from(head.replaces);
        self.weight += payload + WEIGHT_OVERHEAD * (mutations + 1);
        self.extents.push(Extent { start, end: self.data.len(), mutations, payload });
    }

    /// Adds a [checked](RowMutation::check) mutation. Of two sets of one column, the later one is kept.
    ///
    /// # Errors
    /// `Internal` unless the mutation is an optional row delete, followed by sets with one timestamp.
    pub fn push(&mut self, row: &RowMutation) -> Result<()> {
        let replaces = matches!(row.mutations.first(), Some(Mutation::DeleteRow));
        let sets = &row.mutations[usize::from(replaces)..];
        let unpackable = || Error::internal("a row mutation cannot be packed: it must only set cells with one timestamp");
        let Some(Mutation::Set { timestamp: first, .. }) = sets.first() else { return Err(unpackable()) };
        let mut cells: Vec<(PackedColumn, &[u8])> = Vec::with_capacity(sets.len());
        for set in sets.iter().rev() {
            match set {
                Mutation::Set { family, qualifier, timestamp, value } if timestamp == first => {
                    cells.push(((*family, qualifier.clone()), &value[..]));
                }
                _ => return Err(unpackable()),
            }
        }
        cells.sort_by(|a, b| a.0.cmp(&b.0));
        cells.dedup_by(|a, b| a.0 == b.0);
        let numbered: Vec<_> = cells.iter().map(|(column, value)| (self.column(column), *value)).collect();
        self.push_row(RowHead { key: &row.key, timestamp: *first, replaces }, numbered.len(), numbered.into_iter());
        Ok(())
    }

    /// Adds a row that was read with one cell for each column. It must have a cell.
    pub fn push_values(&mut self, row: &Row) {
        let mut numbers = std::mem::take(&mut self.last_numbers);
        numbers.resize(row.cells.len(), 0);
        for (number, cell) in numbers.iter_mut().zip(&row.cells) {
            if !self.columns.get(*number).is_some_and(|(family, qualifier)| *family == cell.family && *qualifier == cell.qualifier) {
                *number = self.column(&(cell.family, cell.qualifier.clone()));
            }
        }
        let cells = numbers.iter().zip(&row.cells).map(|(number, cell)| (*number, &cell.value));
        self.push_row(RowHead { key: &row.key, ..RowHead::default() }, numbers.len(), cells);
        self.last_numbers = numbers;
    }

    /// Adds all rows of another batch.
    pub fn append(&mut self, rows: &PackedRows) {
        let numbers: Vec<usize> = rows.columns().iter().map(|column| self.column(column)).collect();
        for row in rows.iter() {
            self.push_row(row.head, row.cell_count(), row.cells().map(|(column, value)| (numbers[column], value)));
        }
    }

    /// The row that was added last.
    #[must_use]
    pub fn last(&self) -> Option<PackedRow<'_>> {
        self.extents.last().map(|extent| PackedRow::at(&self.data, extent))
    }

    /// The sum of the rows' [weights](RowMutation::weight).
    #[must_use]
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// The batch.
    #[must_use]
    pub fn finish(self) -> PackedRows {
        PackedRows { columns: Arc::new(self.columns), data: self.data.into(), extents: self.extents }
    }
}

fn malformed(why: &str) -> Error {
    Error::invalid(format!("the packed rows cannot be read: {why}"))
}

/// The position of each column in the order of family and qualifier, from 1. `None` if two columns are equal.
fn ranks(columns: &[PackedColumn]) -> Option<Vec<usize>> {
    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.sort_unstable_by(|a, b| columns[*a].cmp(&columns[*b]));
    let mut ranks = vec![0; columns.len()];
    for (position, column) in order.iter().enumerate() {
        ranks[*column] = position + 1;
    }
    order.windows(2).all(|pair| columns[pair[0]] != columns[pair[1]]).then_some(ranks)
}

#[inline]
fn put_number(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// The bytes that are not read yet. Each method returns `None` for malformed input.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    /// A number of up to 35 bits.
    #[inline]
    fn number(&mut self) -> Option<usize> {
        let mut number = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return usize::try_from(number).ok();
            }
        }
        None
    }

    #[inline]
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length)
    }

    #[inline]
    fn cell(&mut self) -> Option<(usize, &'a [u8])> {
        Some((self.number()?, self.bytes()?))
    }

    /// The head of a row, and the number of its cells.
    #[inline]
    fn head(&mut self) -> Option<(RowHead<'a>, usize)> {
        let (key, flags) = (self.bytes()?, self.number()?);
        let timestamp = if flags & HAS_TIMESTAMP == 0 { None } else { Some(Micros(i64::from_le_bytes(self.take(8)?.try_into().ok()?))) };
        Some((RowHead { key, timestamp, replaces: flags & REPLACES != 0 }, flags >> COUNT_SHIFT))
    }

    /// The column list. `all` contains the input.
    fn columns(&mut self, all: &Bytes) -> Option<Vec<PackedColumn>> {
        let (count, mut columns) = (self.number().filter(|count| *count <= MAX_COLUMNS)?, Vec::new());
        for _ in 0..count {
            let family = FamilyId(u32::try_from(self.number()?).ok()?);
            // One byte of a stored qualifier is its tag.
            let qualifier = self.bytes().filter(|qualifier| qualifier.len() <= limits::MAX_QUALIFIER_BYTES + 1)?;
            columns.push((family, all.slice_ref(qualifier)));
        }
        Some(columns)
    }

    /// Checks a row. Returns the number of its mutations, and its payload.
    fn row(&mut self, columns: &[PackedColumn], ranks: &[usize]) -> Option<(usize, usize)> {
        let (head, count) = self.head().filter(|(head, count)| *count > 0 && check_key(head.key).is_ok())?;
        let (mut payload, mut previous) = (head.key.len(), 0);
        for _ in 0..count {
            let (column, value) = self.cell().filter(|(_, value)| value.len() <= limits::MAX_CELL_BYTES)?;
            previous = ranks.get(column).copied().filter(|rank| *rank > previous)?;
            payload += columns[column].1.len() + value.len();
        }
        Some((count + usize::from(head.replaces), payload))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn row(key: &str, timestamp: Option<i64>, cells: &[(&str, &str)]) -> RowMutation {
        let set = |(qualifier, value): &(&str, &str)| Mutation::Set {
            family: FamilyId(1),
            qualifier: Bytes::copy_from_slice(qualifier.as_bytes()),
            timestamp: timestamp.map(Micros),
            value: Bytes::copy_from_slice(value.as_bytes()),
        };
        RowMutation { key: Bytes::copy_from_slice(key.as_bytes()), mutations: cells.iter().map(set).collect() }
    }

    fn pack(rows: &[RowMutation]) -> PackedRows {
        let mut builder = PackedBuilder::default();
        rows.iter().for_each(|row| builder.push(row).unwrap());
        builder.finish()
    }

    fn sample() -> Vec<RowMutation> {
        let mut replacing = row("l", Some(-2), &[("a", ""), ("b", "yz")]);
        replacing.mutations.insert(0, Mutation::DeleteRow);
        vec![row("k", None, &[("b", "x")]), replacing]
    }

    #[test]
    fn rows_have_their_golden_bytes_and_decode_back() {
        let packed = pack(&sample());
        let golden = b"\x01\x02\x01\x01b\x01\x01a\x01k\x04\x00\x01x\x01l\x0b\xfe\xff\xff\xff\xff\xff\xff\xff\x01\x00\x00\x02yz";
        assert_eq!(&packed.encode()[..], &golden[..]);
        assert_eq!(PackedRows::decode(&packed.encode()).unwrap(), packed);
        assert_eq!(packed.mutations(), sample());
        assert_eq!(packed.weight(), sample().iter().map(RowMutation::weight).sum::<usize>());
    }

    #[test]
    fn cells_are_sorted_and_the_later_set_wins() {
        let packed = pack(&[row("k", None, &[("b", "1"), ("a", "2"), ("b", "3")])]);
        assert_eq!(packed.mutations(), [row("k", None, &[("a", "2"), ("b", "3")])]);
    }

    #[test]
    fn selected_and_appended_rows_stay_the_same() {
        for count in [3, MAX_KEPT_COLUMNS + 1] {
            let rows: Vec<_> = (0..count).map(|n| row("k", None, &[(n.to_string().as_str(), "v")])).collect();
            let selected = PackedRows::decode(&pack(&rows).select(&[0, 2]).encode()).unwrap();
            assert!(selected.columns().len() <= 3);
            let mut builder = PackedBuilder::default();
            builder.append(&pack(&sample()));
            builder.append(&selected);
            assert_eq!(builder.finish().mutations(), [sample(), vec![rows[0].clone(), rows[2].clone()]].concat());
        }
    }

    #[test]
    fn rows_of_a_read_keep_their_values_when_their_columns_change() {
        let written = [row("a", None, &[("x", "1"), ("y", "2")]), row("b", None, &[("y", "3")]), row("c", None, &[("w", ""), ("y", "4")])];
        let mut builder = PackedBuilder::default();
        for row in &written {
            let cell = |set: &Mutation| match set.clone() {
                Mutation::Set { family, qualifier, value, .. } => crate::row::Cell { family, qualifier, timestamp: Micros(5), value },
                other => panic!("{other:?}"),
            };
            builder.push_values(&Row { key: row.key.clone(), cells: row.mutations.iter().map(cell).collect() });
        }
        assert_eq!(PackedRows::decode(&builder.finish().encode()).unwrap().mutations(), written);
    }

    #[test]
    fn malformed_batches_are_rejected() {
        let cases: [(&[u8], &str); 7] = [
            (b"\x02\x00", "version"),
            (b"\x01\x02\x01\x01a", "column list"),
            (b"\x01\x02\x01\x01a\x01\x01a", "twice"),
            (b"\x01\x01\x01\x01a\x01k\x00", "row 1"),
            (b"\x01\x01\x01\x01a\x00\x04\x00\x00", "row 1"),
            (b"\x01\x01\x01\x01a\x01k\x04\x01\x00", "row 1"),
            (b"\x01\x01\x01\x01a\x01k\x04\x00\x00\x01k\x08\x00\x00\x00\x00", "row 2"),
        ];
        for (bytes, says) in cases {
            let error = PackedRows::decode(&Bytes::from_static(bytes)).unwrap_err();
            assert!(error.message.contains(says), "{bytes:?}: {error}");
        }
    }

    proptest! {
        #[test]
        fn a_damaged_batch_is_rejected_or_has_valid_rows(at in 0_usize..31, byte: u8, length in 0_usize..32) {
            let mut bytes = pack(&sample()).encode().to_vec();
            bytes[at] = byte;
            bytes.truncate(length);
            if let Ok(rows) = PackedRows::decode(&bytes.into()) {
                prop_assert!(rows.mutations().iter().all(|row| row.check().is_ok()));
            }
        }
    }
}
