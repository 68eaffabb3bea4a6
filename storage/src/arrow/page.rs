//! A column page as an Arrow array: by reuse of its buffers where page and array agree, by whole-page loops elsewhere.

mod sixteens;

use super::column::ColumnBuilder;
use crate::sstable::{ColumnPage, Values, all_below};
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, BinaryArray, BooleanArray, StringArray, UInt32Array};
use arrow_buffer::{ArrowNativeType, BooleanBuffer, BooleanBufferBuilder, Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow_schema::ArrowError;
use arrow_select::take::take;
use bytes::Bytes;
use common::predicate::test_each;
use common::value::{ValueType, array_of_cells};
use common::{Error, Result};
use std::ops::Range;
use std::sync::Arc;

/// Which row of a page holds a value that is not one of its column's type, and why.
pub(super) type RowError = (usize, Error);

/// A block's column in Arrow.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) form: Form,
    /// Rows whose values are not of the column's type, rising; they are null in the array.
    pub(super) bad: Vec<RowError>,
}

/// What a read of few rows looks at lies in one piece of memory: each pointer that it follows is likely to miss the processor's
/// caches.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// Values of 8 bytes: integers, times, days, the bits of floats, or the units of decimals. They are 0 where there is none.
    Eights {
        values: Buffer,
        nulls: Option<NullBuffer>,
    },
    Text(StringArray),
    Plain(ArrayRef),
    /// Row *i* has the entry `codes[i]`.
    Dict {
        entries: ArrayRef,
        codes: UInt32Array,
    },
    /// No row has it.
    Absent,
}

impl Form {
    /// These rows alone; a dictionary stays one.
    pub(super) fn pick(&self, rows: &Rows) -> Result<Self> {
        Ok(match self {
            Self::Eights { values, nulls } => {
                let (values, nulls) = rows.of_values(&ScalarBuffer::<i64>::from(values.clone()), nulls.as_ref());
                Self::Eights { values: values.into_inner(), nulls }
            }
            Self::Text(texts) => Self::Plain(rows.of(&(Arc::new(texts.clone()) as ArrayRef))?),
            Self::Plain(array) => Self::Plain(rows.of(array)?),
            Self::Dict { entries, codes } => {
                let (codes, nulls) = rows.of_values(codes.values(), codes.nulls());
                Self::Dict { entries: entries.clone(), codes: UInt32Array::new(codes, nulls) }
            }
            Self::Absent => Self::Absent,
        })
    }
}

/// Some rows of a block.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    /// Neighbours, in order.
    Range(Range<usize>),
    /// Rising.
    List(UInt32Array),
}

impl Rows {
    /// Those whose bits are set; `None` if none is.
    pub(super) fn marked(bits: &BooleanBuffer) -> Option<Self> {
        let ((from, to), count) = (bits.set_slices().next()?, bits.count_set_bits());
        if to - from == count {
            return Some(Self::Range(from..to));
        }
        let mut list = Vec::with_capacity(count);
        list.extend(bits.set_indices_u32());
        Some(Self::List(list.into()))
    }

    /// The same rows, so many further on in the block.
    pub(super) fn shifted(self, by: usize) -> Self {
        match self {
            Self::Range(range) => Self::Range(range.start + by..range.end + by),
            Self::List(list) if by == 0 => Self::List(list),
            Self::List(list) => Self::List(list.unary(|row| row + by as u32)),
        }
    }

    /// One bit for each of `all` rows: the next of `bits` for these rows, and unset for the others.
    pub(super) fn spread(&self, bits: &BooleanBuffer, all: usize) -> BooleanBuffer {
        if self.len() == all {
            return bits.clone();
        }
        let mut out = BooleanBufferBuilder::new(all);
        out.append_n(all, false);
        bits.set_indices().for_each(|at| out.set_bit(self.at(at), true));
        out.finish()
    }

    /// These rows of the values of a block, and their validity.
    fn of_values<T: ArrowNativeType>(&self, values: &ScalarBuffer<T>, nulls: Option<&NullBuffer>) -> (ScalarBuffer<T>, Option<NullBuffer>) {
        match self {
            Self::Range(range) if range.len() == values.len() => (values.clone(), nulls.cloned()),
            Self::Range(range) => (values.slice(range.start, range.len()), nulls.map(|nulls| nulls.slice(range.start, range.len()))),
            Self::List(list) => {
                let (values, list): (&[T], &[u32]) = (&values[..], &list.values()[..]);
                let picked: Vec<T> = list.iter().map(|row| values[*row as usize]).collect();
                let nulls = nulls.map(|nulls| NullBuffer::new(test_each(list, |row| nulls.is_valid(row as usize))));
                (picked.into(), nulls.filter(|nulls| nulls.null_count() > 0))
            }
        }
    }

    /// As runs of neighbours.
    pub(super) fn runs(&self) -> Vec<Range<usize>> {
        match self {
            Self::Range(range) => vec![range.clone()],
            Self::List(list) => {
                list.values().chunk_by(|a, b| a + 1 == *b).map(|run| run[0] as usize..run[0] as usize + run.len()).collect()
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Range(range) => range.len(),
            Self::List(list) => list.len(),
        }
    }

    pub(super) fn iter(&self) -> Box<dyn Iterator<Item = usize> + '_> {
        match self {
            Self::Range(range) => Box::new(range.clone()),
            Self::List(list) => Box::new(list.values().iter().map(|row| *row as usize)),
        }
    }

    /// Looks at each in turn, until one fails.
    pub(super) fn each(&self, mut look: impl FnMut(usize) -> Result<()>) -> Result<()> {
        match self {
            Self::Range(range) => range.clone().try_for_each(look),
            Self::List(list) => list.values().iter().try_for_each(|row| look(*row as usize)),
        }
    }

    /// The row of the block at place `i`.
    pub(super) fn at(&self, i: usize) -> usize {
        match self {
            Self::Range(range) => range.start + i,
            Self::List(list) => list.value(i) as usize,
        }
    }

    /// From the first to the last.
    pub(super) fn span(&self) -> Range<usize> {
        self.len().checked_sub(1).map_or(0..0, |last| self.at(0)..self.at(last) + 1)
    }

    /// Theirs among the values of their [span](Self::span).
    pub(super) fn of_span<T: Copy>(&self, values: Vec<T>) -> Vec<T> {
        let (Self::List(list), first) = (self, self.span().start) else { return values };
        list.values().iter().map(|row| values[*row as usize - first]).collect()
    }

    /// These rows of an array of the block's.
    pub(super) fn of(&self, array: &ArrayRef) -> Result<ArrayRef> {
        match self {
            Self::Range(range) if range.len() == array.len() => Ok(array.clone()),
            Self::Range(range) => Ok(array.slice(range.start, range.len())),
            Self::List(list) => take(array, list, None).map_err(|e| internal(&e)),
        }
    }
}

pub(super) fn internal(e: &ArrowError) -> Error {
    Error::internal(format!("arrow: {e}"))
}

impl Column {
    pub(super) const ABSENT: Self = Self { form: Form::Absent, bad: Vec::new() };

    /// A column as an array has it.
    pub(super) fn plain(array: ArrayRef) -> Self {
        Self::sound(Form::Plain(array))
    }

    /// A column all whose values are of its type.
    pub(super) fn sound(form: Form) -> Self {
        Self { form, bad: Vec::new() }
    }

    /// The page of a column of type `ty`.
    pub(super) fn of_page(page: &ColumnPage, ty: ValueType) -> Self {
        let nulls = page.present.clone();
        let form = match (&page.values, ty) {
            (_, ty) if !ty.is_basic() => decoded(page, ty),
            (Values::Fixed8(values), ty) => fixed(values, nulls, ty),
            (Values::Bool(values), ValueType::Bool) => Some(Form::Plain(Arc::new(BooleanArray::new(values.clone(), nulls)))),
            (Values::Bool(_) | Values::Decimal(_), _) => None,
            (Values::Var { offsets, data }, ValueType::String | ValueType::Json) => text(offsets, data, nulls).map(Form::Text),
            (Values::Var { offsets, data }, ValueType::Bytes) => binary(offsets, data, nulls).map(Form::Plain),
            (Values::Var { .. }, _) => None,
            (Values::Dict { codes, offsets, data }, ty) => entries(offsets, data, ty)
                .filter(|entries| all_below(codes, entries.len()))
                .map(|entries| Form::Dict { entries, codes: UInt32Array::new(codes.clone(), nulls) }),
        };
        form.map_or_else(|| cell_by_cell(page, ty), Self::sound)
    }

    /// A column of so many rows of which only these, rising, have values.
    pub(super) fn of_few<'a>(cells: impl Iterator<Item = (usize, &'a [u8])> + Clone, rows: usize, ty: ValueType) -> Self {
        if cells.clone().next().is_none() {
            return Self::ABSENT;
        }
        if let Some(form) = few_eights(cells.clone(), rows, ty) {
            return Self::sound(form);
        }
        let mut all = Cells::new(ty);
        for (row, value) in cells {
            (all.rows..row).for_each(|_| all.push_null());
            all.push(value);
        }
        (all.rows..rows).for_each(|_| all.push_null());
        all.finish()
    }

    /// Has [`Self::of_page`] made once for all scans as long as the page stays in memory; gives what cannot be kept there. What is
    /// kept is [found](Self::kept), not handed out: to count its users would cost a read of few rows more than to look for it.
    pub(super) fn keep(page: &ColumnPage, ty: ValueType) -> Option<Self> {
        if Self::kept(page, ty).is_some() {
            return None;
        }
        let column = Self::of_page(page, ty);
        if !shares_memory(page, ty) || !column.bad.is_empty() {
            return Some(column);
        }
        page.memo.set(Memo { ty, column });
        // Another type's may have been first.
        if Self::kept(page, ty).is_some() { None } else { Some(Self::of_page(page, ty)) }
    }

    /// As [`Self::keep`], ahead of a scan. A page whose array would not be kept is left to the scan, so that it is converted once.
    pub(super) fn keep_ahead(page: &ColumnPage, ty: ValueType) {
        if shares_memory(page, ty) {
            drop(Self::keep(page, ty));
        }
    }

    /// What was [kept](Self::keep).
    pub(super) fn kept(page: &ColumnPage, ty: ValueType) -> Option<&Self> {
        page.memo.get::<Memo>().filter(|memo| memo.ty == ty).map(|memo| &memo.column)
    }

    /// The first row in `rows` whose value is not of the column's type.
    pub(super) fn bad_row(&self, rows: &Range<usize>) -> Option<&RowError> {
        let from = self.bad.partition_point(|(row, _)| *row < rows.start);
        self.bad.get(from).filter(|(row, _)| *row < rows.end)
    }
}

/// Whether the array of a page with valid values takes next to no memory beside the page.
fn shares_memory(page: &ColumnPage, ty: ValueType) -> bool {
    let same_form = match &page.values {
        Values::Fixed8(_) => true,
        Values::Decimal(_) => return matches!(ty, ValueType::Decimal { .. }),
        Values::Bool(_) => ty == ValueType::Bool,
        Values::Var { .. } | Values::Dict { .. } => matches!(ty, ValueType::String | ValueType::Json | ValueType::Bytes),
    };
    same_form && ty.is_basic()
}

/// What a page became.
struct Memo {
    ty: ValueType,
    column: Column,
}

/// Fixed-width values of type `ty`; `None` if `ty` has another form, or some value is no date.
fn fixed(values: &ScalarBuffer<i64>, nulls: Option<NullBuffer>, ty: ValueType) -> Option<Form> {
    match ty {
        ValueType::Int64 | ValueType::Timestamp | ValueType::Float64 => Some(Form::Eights { values: values.inner().clone(), nulls }),
        ValueType::Date => {
            // The loop does not exit early, so it is vectorized.
            let lost_bits = values.iter().fold(0_i64, |lost, days| lost | (days ^ i64::from(*days as i32)));
            (lost_bits == 0).then(|| Form::Eights { values: values.inner().clone(), nulls })
        }
        _ => None,
    }
}

/// A page of a type whose cells are not Arrow's values. The entries of a dictionary are decoded once.
/// `None` if some cell is not of type `ty`, and for pages without offsets.
fn decoded(page: &ColumnPage, ty: ValueType) -> Option<Form> {
    match &page.values {
        Values::Var { offsets, data } => decode_cells(ty, offsets, data, page.present.clone()).map(Form::Plain),
        Values::Dict { codes, offsets, data } => {
            let entries = decode_cells(ty, offsets, data, None).filter(|entries| all_below(codes, entries.len()))?;
            let codes = UInt32Array::new(codes.clone(), page.present.clone());
            match ty {
                // Predicates then test each entry once, and only the rows that pass are expanded.
                ValueType::Decimal { .. } | ValueType::Uuid => Some(Form::Dict { entries, codes }),
                _ => take(&entries, &codes, None).ok().map(Form::Plain),
            }
        }
        Values::Decimal(units) => {
            sixteens::are_units_of(ty, units).then(|| Form::Eights { values: units.inner().clone(), nulls: page.present.clone() })
        }
        Values::Fixed8(_) | Values::Bool(_) => None,
    }
}

fn decode_cells(ty: ValueType, offsets: &OffsetBuffer<i32>, data: &Bytes, nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    match ty {
        ValueType::Decimal { precision, scale } => sixteens::decimals(precision, scale, offsets, data, nulls),
        ValueType::Uuid => sixteens::uuids(offsets, data, nulls),
        _ => {
            let encoded = binary(offsets, data, nulls)?;
            let cells: Vec<_> = encoded.as_binary::<i32>().iter().collect();
            array_of_cells(ty, &cells).ok()
        }
    }
}

/// Without a step for each row that has no value; `None` if they are not all numbers of type `ty`.
fn few_eights<'a>(cells: impl Iterator<Item = (usize, &'a [u8])>, rows: usize, ty: ValueType) -> Option<Form> {
    let (mut values, mut present) = (vec![0; rows], BooleanBufferBuilder::new(rows));
    present.resize(rows);
    for (row, value) in cells {
        values[row] = i64::from_be_bytes(value.try_into().ok()?);
        present.set_bit(row, true);
    }
    fixed(&values.into(), Some(present.finish().into()), ty)
}

/// `None` if some value is not text.
fn text(offsets: &OffsetBuffer<i32>, data: &Bytes, nulls: Option<NullBuffer>) -> Option<StringArray> {
    StringArray::try_new(offsets.clone(), Buffer::from(data.clone()), nulls).ok()
}

fn binary(offsets: &OffsetBuffer<i32>, data: &Bytes, nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    BinaryArray::try_new(offsets.clone(), Buffer::from(data.clone()), nulls).ok().map(|array| Arc::new(array) as ArrayRef)
}

/// The entries of a dictionary; `None` if `ty` has another form, or some entry is not text.
fn entries(offsets: &OffsetBuffer<i32>, data: &Bytes, ty: ValueType) -> Option<ArrayRef> {
    match ty {
        ValueType::String | ValueType::Json => text(offsets, data, None).map(|array| Arc::new(array) as ArrayRef),
        ValueType::Bytes => binary(offsets, data, None),
        _ => None,
    }
}

/// The way for values of another physical kind than their type's: what does not fit is named.
fn cell_by_cell(page: &ColumnPage, ty: ValueType) -> Column {
    let mut cells = Cells::new(ty);
    for row in 0..page_rows(page) {
        if page.is_present(row) {
            with_value(page, row, |value| {
                cells.push(value);
                Ok(())
            })
            .unwrap_or_else(|e| cells.push_bad(e));
        } else {
            cells.push_null();
        }
    }
    cells.finish()
}

/// Builds a column of cells of which some may not be of its type.
struct Cells {
    builder: ColumnBuilder,
    rows: usize,
    bad: Vec<RowError>,
}

impl Cells {
    fn new(ty: ValueType) -> Self {
        Self { builder: ColumnBuilder::of_value(ty), rows: 0, bad: Vec::new() }
    }

    fn push(&mut self, value: &[u8]) {
        match self.builder.push_cell(value) {
            Ok(()) => self.rows += 1,
            Err(e) => self.push_bad(e),
        }
    }

    fn push_bad(&mut self, e: Error) {
        self.bad.push((self.rows, e));
        self.push_null();
    }

    fn push_null(&mut self) {
        self.builder.push_null();
        self.rows += 1;
    }

    fn finish(mut self) -> Column {
        Column { form: Form::Plain(self.builder.finish()), bad: self.bad }
    }
}

/// Rows that a page is about.
pub(super) fn page_rows(page: &ColumnPage) -> usize {
    match &page.values {
        Values::Fixed8(values) | Values::Decimal(values) => values.len(),
        Values::Bool(values) => values.len(),
        Values::Var { offsets, .. } => offsets.len() - 1,
        Values::Dict { codes, .. } => codes.len(),
    }
}

/// Hands out the bytes of a row's value, which must be present.
pub(super) fn with_value<T>(page: &ColumnPage, row: usize, read: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    let of = |offsets: &OffsetBuffer<i32>, at: usize| Some(*offsets.get(at)? as usize..*offsets.get(at + 1)? as usize);
    match &page.values {
        Values::Fixed8(values) => read(&values[row].to_be_bytes()),
        Values::Decimal(units) => read(&Values::decimal_cell(units[row])),
        Values::Bool(values) => read(&[u8::from(values.value(row))]),
        Values::Var { offsets, data } => read(of(offsets, row).and_then(|place| data.get(place)).ok_or_else(outside)?),
        Values::Dict { codes, offsets, data } => {
            read(of(offsets, codes[row] as usize).and_then(|place| data.get(place)).ok_or_else(outside)?)
        }
    }
}

fn outside() -> Error {
    Error::corrupt("a value lies outside its page")
}

#[cfg(test)]
mod tests;
