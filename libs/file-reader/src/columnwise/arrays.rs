//! Column-wise reading of Parquet and Arrow: the next rows of a record batch go to a [`ColumnSink`] as whole columns.
//!
//! Columns with a [`Conversion`] are converted first, up to the first value that needs the row path. They cause no warnings. The other
//! columns are then converted row by row, so their warnings and conventions arise in the same order as on the row path.

use crate::convert::{Converter, MAX_PASSED_BYTES};
use crate::formats::Record;
use crate::formats::cells::{Conversion, Readings};
use crate::source::Source;
use common::row::columnar::Form;
use common::row::sink::ColumnSink;
use std::ops::Range;

/// The rows that are converted at a time. Values after one that needs the row path are converted in vain, so the window shrinks then.
const MIN_WINDOW_ROWS: usize = 16;
const MAX_WINDOW_ROWS: usize = 1_024;
/// The text and binary values of a window. Dictionaries and views can expand far beyond the size of their input.
const MAX_WINDOW_BYTES: usize = 4 << 20;

/// How the columns of one input reach a sink.
pub(crate) struct ArrayReader {
    /// The columns with a conversion: the index in the header, and the sink's field.
    converted: Vec<(usize, usize, Conversion)>,
    /// Whether each column of the batches is among them.
    is_converted: Vec<bool>,
    /// The other fields of the header, as index and the sink's field.
    others: Vec<(usize, usize)>,
    /// The sink's field for the row number.
    number: Option<usize>,
    window: usize,
    record: Record,
    json: Vec<u8>,
}

impl ArrayReader {
    /// `None` if the input is not columnar. `header` and `number` are fields of the sink.
    pub(super) fn new(source: &mut Source, converter: &Converter, header: &[usize], number: Option<usize>) -> Option<Self> {
        let conventions = &converter.conventions;
        let readings = Readings { has_null_markers: !conventions.nulls.is_empty(), has_time_zone: conventions.zone.is_some() };
        let batches = source.batches()?;
        let (mut converted, mut is_converted, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for (at, field) in header.iter().copied().enumerate() {
            let conversion = converter.column_type(at).and_then(|ty| batches.conversion(at, ty, readings));
            is_converted.push(conversion.is_some());
            match conversion {
                Some(conversion) => converted.push((at, field, conversion)),
                None => others.push((at, field)),
            }
        }
        let (record, json) = (Record::default(), Vec::new());
        (!converted.is_empty()).then_some(Self { converted, is_converted, others, number, window: MAX_WINDOW_ROWS, record, json })
    }

    /// Adds up to `max_rows` rows to `sink`, numbered from `first_number`. Returns their positions.
    pub(super) fn read(
        &mut self,
        (source, converter): (&mut Source, &mut Converter),
        first_number: u64,
        sink: &mut impl ColumnSink,
        max_rows: usize,
    ) -> Range<u64> {
        let (Some(batches), Ok(first_number)) = (source.batches(), i64::try_from(first_number)) else { return 0..0 };
        let (first, available) = batches.next_rows();
        let wanted = available.min(self.window).min(max_rows).min(sink.room());
        if wanted == 0 {
            return 0..0;
        }
        sink.begin_columns();
        let (mut count, max_bytes) = (wanted, MAX_WINDOW_BYTES / self.converted.len());
        for (at, field, conversion) in &self.converted {
            count = batches.convert(*at, *conversion, (count, max_bytes), sink.column(*field));
        }
        if let Some(field) = self.number {
            sink.column(field).extend_words(Form::Words, (first_number..).take(count), std::iter::repeat_n(true, count));
        }
        if !self.others.is_empty() {
            count = self.read_others((&mut *source, converter), sink, count);
        }
        let added = sink.end_rows(count);
        if let Some(batches) = source.batches() {
            batches.move_to(first + added as u64);
        }
        self.window = (2 * if added < wanted { added } else { self.window }).clamp(MIN_WINDOW_ROWS, MAX_WINDOW_ROWS);
        first..first + added as u64
    }

    /// Converts the other columns of up to `rows` rows. Returns the number of rows that are complete.
    fn read_others(&mut self, (source, converter): (&mut Source, &mut Converter), sink: &mut impl ColumnSink, rows: usize) -> usize {
        let mut bytes = 0;
        for row in 0..rows {
            let is_read = bytes < MAX_WINDOW_BYTES && source.read_except(&mut self.record, &self.is_converted);
            let record = &self.record;
            if !is_read || record.problem.is_some() || record.text.len() > MAX_PASSED_BYTES {
                return row;
            }
            if !converter.append(record, (&mut *sink, self.others.as_slice()), &mut self.json, &mut source.warnings) {
                return row;
            }
            bytes += record.text.len();
        }
        rows
    }
}
