//! The encoded columns of a batch. They share the memory of the request, and any row can be read without decoding the others.

use super::cells::{CellColumn, Form};
use crate::ids::FamilyId;
use crate::limits;
use crate::row::packed::PackedColumn;
use bytes::Bytes;
use std::ops::Range;

const FORM_MASK: u8 = 3;
const HAS_NULLS: u8 = 4;
const CLEARS: u8 = 8;
/// Consecutive rows are copied together if their runs have this average length.
const MIN_RUN_ROWS: usize = 8;

/// The bytes that are not read yet. Each method returns `None` for malformed input.
pub(super) struct Input(pub(super) Bytes);

impl Input {
    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?[..].try_into().ok()
    }

    pub(super) fn number(&mut self) -> Option<usize> {
        self.array().map(|bytes| u32::from_le_bytes(bytes) as usize)
    }
}

pub(super) fn put_number(out: &mut Vec<u8>, number: usize) {
    out.extend_from_slice(&(number as u32).to_le_bytes());
}

/// Integers as offsets from a base (frame of reference), each of 0, 1, 2, 4 or 8 bytes.
#[derive(Clone, Debug)]
struct Integers {
    base: i64,
    width: u8,
    data: Bytes,
}

impl Integers {
    /// Values outside `low..=high` are not kept.
    fn encode(values: impl Iterator<Item = i64>, (low, high): (i64, i64), rows: usize, out: &mut Vec<u8>) {
        fn put<const N: usize>(offsets: impl Iterator<Item = i64>, out: &mut [u8]) {
            for (to, offset) in out.as_chunks_mut::<N>().0.iter_mut().zip(offsets) {
                to.copy_from_slice(&offset.to_le_bytes()[..N]);
            }
        }
        let width: u8 = match high.abs_diff(low) {
            0 => 0,
            1..=0xFF => 1,
            0x100..=0xFFFF => 2,
            0x1_0000..=0xFFFF_FFFF => 4,
            _ => 8,
        };
        out.extend_from_slice(&low.to_le_bytes());
        out.push(width);
        let (start, offsets) = (out.len(), values.map(|value| value.wrapping_sub(low)));
        out.resize(start + rows * usize::from(width), 0);
        match width {
            0 => {}
            1 => put::<1>(offsets, &mut out[start..]),
            2 => put::<2>(offsets, &mut out[start..]),
            4 => put::<4>(offsets, &mut out[start..]),
            _ => put::<8>(offsets, &mut out[start..]),
        }
    }

    fn decode(input: &mut Input, rows: usize) -> Option<Self> {
        let (base, [width]) = (i64::from_le_bytes(input.array()?), input.array::<1>()?);
        matches!(width, 0 | 1 | 2 | 4 | 8).then_some(())?;
        Some(Self { base, width, data: input.take(rows * usize::from(width))? })
    }

    /// Appends `map` of the values of `rows`.
    fn append<T>(&self, rows: Range<usize>, out: &mut Vec<T>, map: impl Fn(i64) -> T) {
        let value = |offset: i64| map(self.base.wrapping_add(offset));
        match self.width {
            0 => out.extend(rows.map(|_| value(0))),
            1 => out.extend(self.data[rows].iter().map(|byte| value(i64::from(*byte)))),
            2 => out.extend(self.data.as_chunks::<2>().0[rows].iter().map(|bytes| value(u16::from_le_bytes(*bytes).into()))),
            4 => out.extend(self.data.as_chunks::<4>().0[rows].iter().map(|bytes| value(u32::from_le_bytes(*bytes).into()))),
            _ => out.extend(self.data.as_chunks::<8>().0[rows].iter().map(|bytes| value(i64::from_le_bytes(*bytes)))),
        }
    }

    #[inline]
    fn get(&self, row: usize) -> i64 {
        let offset = match self.width {
            0 => 0,
            1 => i64::from(self.data[row]),
            2 => i64::from(u16::from_le_bytes(self.data.as_chunks::<2>().0[row])),
            4 => i64::from(u32::from_le_bytes(self.data.as_chunks::<4>().0[row])),
            _ => i64::from_le_bytes(self.data.as_chunks::<8>().0[row]),
        };
        self.base.wrapping_add(offset)
    }
}

/// The cells of one column of a batch, or its keys.
#[derive(Clone, Debug)]
pub struct EncodedColumn {
    name: PackedColumn,
    form: Form,
    clears: bool,
    /// A bit for each row. `None` if all rows have a cell.
    present: Option<Bytes>,
    /// The words, or the end of each cell in `data`.
    integers: Integers,
    data: Bytes,
    longest: usize,
}

impl EncodedColumn {
    pub(super) fn encode((family, qualifier): &PackedColumn, cells: &CellColumn, clears: bool, out: &mut Vec<u8>) {
        let (rows, has_nulls) = (cells.len(), !cells.is_dense());
        put_number(out, family.0 as usize);
        put_number(out, qualifier.len());
        out.extend_from_slice(qualifier);
        let form: u8 = match cells.form {
            Form::Words => 0,
            Form::Decimals => 1,
            Form::Bytes => 2,
        };
        out.push(form | (u8::from(has_nulls) * HAS_NULLS) | (u8::from(clears) * CLEARS));
        if has_nulls {
            out.extend(cells.present.chunks(8).map(|bits| bits.iter().rev().fold(0_u8, |byte, bit| (byte << 1) | u8::from(*bit))));
        }
        if cells.form == Form::Bytes {
            Integers::encode(cells.ends.iter().map(|end| i64::from(*end)), (0, cells.data.len() as i64), rows, out);
            out.extend_from_slice(&cells.data);
            return;
        }
        let (mut low, mut high) = (i64::MAX, i64::MIN);
        for (word, is_present) in cells.words.iter().zip(&cells.present) {
            (low, high) = if *is_present { (low.min(*word), high.max(*word)) } else { (low, high) };
        }
        Integers::encode(cells.words.iter().copied(), (low, high.max(low)), rows, out);
    }

    /// Reads a column of `rows`, which is at least 1, and checks the size limits of its qualifier and its cells.
    pub(super) fn decode(input: &mut Input, rows: usize) -> Option<Self> {
        let family = FamilyId(u32::try_from(input.number()?).ok()?);
        // One byte of a stored qualifier is its tag.
        let length = input.number().filter(|length| *length <= limits::MAX_QUALIFIER_BYTES + 1)?;
        let (qualifier, [flags]) = (input.take(length)?, input.array::<1>()?);
        let form = *[Form::Words, Form::Decimals, Form::Bytes].get(usize::from(flags & FORM_MASK))?;
        (flags & !(FORM_MASK | HAS_NULLS | CLEARS) == 0).then_some(())?;
        let present = if flags & HAS_NULLS == 0 { None } else { Some(input.take(rows.div_ceil(8))?) };
        let integers = Integers::decode(input, rows)?;
        let (mut end, mut longest) = (0, form.cell(0, &mut [0; 16]).len());
        if form == Form::Bytes {
            longest = 0;
            for row in 0..rows {
                let next = usize::try_from(integers.get(row)).ok()?;
                (longest, end) = (longest.max(next.checked_sub(end)?), next);
            }
        }
        let data = input.take(end).filter(|_| longest <= limits::MAX_CELL_BYTES)?;
        Some(Self { name: (family, qualifier), form, clears: flags & CLEARS != 0, present, integers, data, longest })
    }

    /// Its family and stored qualifier.
    #[must_use]
    pub fn name(&self) -> &PackedColumn {
        &self.name
    }

    /// How its cells are encoded.
    #[must_use]
    pub fn form(&self) -> Form {
        self.form
    }

    /// Whether a row without a cell deletes the stored cells of this column.
    #[must_use]
    pub fn clears(&self) -> bool {
        self.clears
    }

    /// Bytes of its longest cell.
    #[must_use]
    pub fn longest(&self) -> usize {
        self.longest
    }

    /// All cells, if the form is [`Form::Bytes`].
    #[must_use]
    pub fn data(&self) -> &[u8] {
        &self.data
    }

    pub(crate) fn is_dense(&self) -> bool {
        self.present.is_none()
    }

    /// Whether `row` has a cell.
    #[must_use]
    #[inline]
    pub fn has(&self, row: usize) -> bool {
        self.present.as_ref().is_none_or(|bits| (bits[row / 8] >> (row % 8)) & 1 == 1)
    }

    /// The integer of a row that has a cell, unless the form is [`Form::Bytes`].
    #[must_use]
    #[inline]
    pub fn word(&self, row: usize) -> i64 {
        self.integers.get(row)
    }

    /// A bound on the magnitude of all [words](Self::word), from the encoding alone.
    #[must_use]
    pub fn max_magnitude(&self) -> u64 {
        self.integers.base.unsigned_abs().saturating_add(u64::MAX.unbounded_shr(u64::BITS - 8 * u32::from(self.integers.width)))
    }

    /// Appends the [words](Self::word) of `rows`.
    pub fn append_words(&self, rows: Range<usize>, out: &mut Vec<i64>) {
        self.integers.append(rows, out, |word| word);
    }

    /// The cell of a row, if the form is [`Form::Bytes`].
    #[inline]
    pub(super) fn bytes(&self, row: usize) -> &[u8] {
        let start = row.checked_sub(1).map_or(0, |before| self.integers.get(before));
        &self.data[start as usize..self.integers.get(row) as usize]
    }

    /// The cell of `row`. It lies in the batch or in `buffer`.
    #[inline]
    pub fn cell<'a>(&'a self, row: usize, buffer: &'a mut [u8; 16]) -> Option<&'a [u8]> {
        if !self.has(row) {
            return None;
        }
        Some(if self.form == Form::Bytes { self.bytes(row) } else { self.form.cell(self.word(row), buffer) })
    }
}

/// A row of one of several batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowAt {
    /// The position of its batch.
    pub batch: u32,
    /// Its position in that batch.
    pub row: u32,
}

impl CellColumn {
    /// Replaces its cells by those of `rows`. `sources` has the column of each batch, or `None` if the batch lacks it.
    pub fn gather(&mut self, sources: &[Option<&EncodedColumn>], rows: &[RowAt]) {
        let mut forms = sources.iter().flatten().map(|source| source.form);
        let first = forms.next().unwrap_or_default();
        self.reset(if forms.all(|form| form == first) { first } else { Form::Bytes });
        let source = |at: &RowAt| sources[at.batch as usize];
        let follows = |a: &RowAt, b: &RowAt| (a.batch == b.batch) & (a.row + 1 == b.row);
        // The first rows stand for all. Either way gives the same cells.
        let sample = &rows[..rows.len().min(32 * MIN_RUN_ROWS)];
        if sample.chunk_by(follows).count() * MIN_RUN_ROWS <= sample.len() {
            for run in rows.chunk_by(follows) {
                match source(&run[0]) {
                    Some(source) => self.append_run(source, run[0].row as usize..run[0].row as usize + run.len()),
                    None => self.resize(self.len() + run.len()),
                }
            }
            return;
        }
        if self.form != Form::Bytes {
            // Each loop has only independent loads, so that their cache misses overlap.
            if sources.iter().all(|source| source.is_some_and(EncodedColumn::is_dense)) {
                self.present.resize(rows.len(), true);
            } else {
                self.present.extend(rows.iter().map(|at| source(at).is_some_and(|source| source.has(at.row as usize))));
            }
            self.words.extend(rows.iter().map(|at| source(at).map_or(0, |source| source.word(at.row as usize))));
            return;
        }
        rows.iter().for_each(|at| self.push_from(source(at), at.row as usize));
    }

    #[inline]
    fn push_from(&mut self, source: Option<&EncodedColumn>, row: usize) {
        let Some(source) = source else { return self.push_null() };
        match source.cell(row, &mut [0; 16]) {
            Some(cell) => self.push(cell),
            None => self.push_null(),
        }
    }

    /// Appends consecutive rows, of which there is at least one.
    fn append_run(&mut self, source: &EncodedColumn, rows: Range<usize>) {
        // A sender may have given bytes to a row without a cell.
        if source.form != self.form || (self.form == Form::Bytes && !source.is_dense()) {
            return rows.for_each(|row| self.push_from(Some(source), row));
        }
        if source.is_dense() {
            self.present.resize(self.len() + rows.len(), true);
        } else {
            self.present.extend(rows.clone().map(|row| source.has(row)));
        }
        if self.form != Form::Bytes {
            return source.append_words(rows, &mut self.words);
        }
        let start = rows.start.checked_sub(1).map_or(0, |before| source.integers.get(before));
        let shift = self.data.len() as i64 - start;
        self.data.extend_from_slice(&source.data[start as usize..source.integers.get(rows.end - 1) as usize]);
        source.integers.append(rows, &mut self.ends, |end| (end + shift) as u32);
    }
}
