//! Column-wise reading of CSV: a [`Window`] of records goes to a [`ColumnSink`], with one tight loop for each column.
//!
//! Such a loop stops at the first value that is not [plain]. A column that stops often joins the other columns, which are converted row
//! by row. Warnings and conventions therefore arise in the same order as on the row path.

use crate::convert::Converter;
use crate::formats::text::Window;
use crate::formats::{Kind, Record};
use crate::source::Source;
use crate::values::{Conventions, plain};
use common::row::columnar::{CellColumn, Form};
use common::row::sink::ColumnSink;
use common::value::ValueType;
use std::ops::Range;

/// Records after a stop are split in vain, so the next window is shorter.
const MIN_WINDOW_ROWS: usize = 2;
const MAX_WINDOW_ROWS: usize = 1_024;
/// A stop adds this much to the penalty of its column, and each converted row takes away 1.
const STOP_PENALTY: usize = 64;
const MAX_PENALTY: usize = 3 * STOP_PENALTY;

/// A column whose values are expected to be plain.
struct PlainColumn {
    /// Its index in the header, and the sink's field.
    at: usize,
    field: usize,
    ty: ValueType,
    penalty: usize,
}

/// How the columns of one input reach a sink.
#[derive(Default)]
pub(crate) struct DelimitedReader {
    plain: Vec<PlainColumn>,
    /// Whether each field of the header is among them.
    is_plain: Vec<bool>,
    /// The other fields, as index and the sink's field, in the order of the header.
    others: Vec<(usize, usize)>,
    /// The sink's field for the row number.
    number: Option<usize>,
    window: Window,
    window_rows: usize,
    record: Record,
    json: Vec<u8>,
}

impl DelimitedReader {
    /// `header` and `number` are fields of the sink. Those beyond `width` come from partition folders.
    pub(super) fn new(width: usize, converter: &Converter, header: &[usize], number: Option<usize>) -> Self {
        let mut reader = Self { number, window_rows: MIN_WINDOW_ROWS, ..Self::default() };
        for (at, field) in header.iter().copied().enumerate() {
            let ty = converter.column_type(at).filter(|ty| at < width && plain::has_form(*ty));
            reader.is_plain.push(ty.is_some());
            match ty {
                Some(ty) => reader.plain.push(PlainColumn { at, field, ty, penalty: 0 }),
                None => reader.others.push((at, field)),
            }
        }
        reader
    }

    /// Adds up to `max_rows` rows to `sink`, numbered from `first_number`. Returns their lines.
    pub(super) fn read(
        &mut self,
        (source, converter): (&mut Source, &mut Converter),
        first_number: u64,
        sink: &mut impl ColumnSink,
        max_rows: usize,
    ) -> Range<u64> {
        let wanted = self.window_rows.min(max_rows).min(sink.room());
        let (Some(text), Ok(first_number), 1..) = (source.text(), i64::try_from(first_number), wanted) else { return 0..0 };
        text.peek_window(wanted, &mut self.window);
        let added = if self.window.rows() == 0 { 0 } else { self.convert((&mut *source, converter), first_number, sink) };
        if let Some(text) = source.text() {
            text.consume_window(&self.window, added);
        }
        self.window_rows = (2 * added).max(self.window_rows / 4).clamp(MIN_WINDOW_ROWS, MAX_WINDOW_ROWS);
        self.window.first_line..self.window.first_line + added as u64
    }

    /// Adds the leading records of the window, and returns their number.
    fn convert(&mut self, (source, converter): (&mut Source, &mut Converter), first_number: i64, sink: &mut impl ColumnSink) -> usize {
        sink.begin_columns();
        let mut count = self.window.rows();
        for column in &mut self.plain {
            let converted = column.append(&self.window, count, &converter.conventions, sink.column(column.field));
            column.penalty = column.penalty.saturating_sub(converted) + if converted < count { STOP_PENALTY } else { 0 };
            count = converted;
        }
        if let Some(field) = self.number {
            sink.column(field).extend_words(Form::Words, (first_number..).take(count), std::iter::repeat_n(true, count));
        }
        if !self.others.is_empty() {
            let fails = |row: &usize| {
                source.read_in_window((&self.window, *row), &mut self.record, &self.is_plain);
                !converter.append(&self.record, (&mut *sink, self.others.as_slice()), &mut self.json, &mut source.warnings)
            };
            count = (0..count).find(fails).unwrap_or(count);
        }
        for column in self.plain.extract_if(.., |column| column.penalty > MAX_PENALTY) {
            self.is_plain[column.at] = false;
            self.others.push((column.at, column.field));
            self.others.sort_unstable();
        }
        sink.end_rows(count)
    }
}

impl PlainColumn {
    /// Appends the leading nulls and plain values of `rows` records, and returns their number.
    fn append(&self, window: &Window, rows: usize, conventions: &Conventions, out: &mut CellColumn) -> usize {
        let (fields, before) = (window.column(self.at, rows), out.len());
        // A constant type lets the compiler specialise the loop.
        match self.ty {
            ValueType::Int64 => append_cells(ValueType::Int64, fields, conventions, out),
            ValueType::Float64 => append_cells(ValueType::Float64, fields, conventions, out),
            ValueType::String => append_cells(ValueType::String, fields, conventions, out),
            ValueType::Date => append_cells(ValueType::Date, fields, conventions, out),
            ValueType::Decimal { precision, scale } => append_cells(ValueType::Decimal { precision, scale }, fields, conventions, out),
            other => append_cells(other, fields, conventions, out),
        }
        out.len() - before
    }
}

#[inline(always)]
fn append_cells<'a>(ty: ValueType, fields: impl Iterator<Item = (Kind, &'a str)>, conventions: &Conventions, out: &mut CellColumn) {
    for (kind, text) in fields {
        if conventions.is_null(kind, text) {
            out.push_null();
        } else if let Some(cell) = plain::cell(ty, kind, text, conventions, &mut [0; 16]) {
            out.push(cell);
        } else {
            return;
        }
    }
}
