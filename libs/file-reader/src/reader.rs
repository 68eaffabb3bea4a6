//! The row iterator: records of a source go in, and rows of a table come out, as NDJSON lines or into a sink.

use crate::columns::{Columns, member};
use crate::columnwise::ColumnReader;
use crate::convert::{Converter, SinkFields};
use crate::formats::Record;
use crate::messages::Warning;
use crate::options::{Format, ReadOptions};
use crate::source::{LOOKAHEAD_BYTES, Source};
use crate::values::{Fault, Question, Survey};
use common::row::sink::{ColumnSink, RowSink};
use common::schema::TableSpec;
use common::{Error, Result};
use std::ops::Range;

/// The outcome of reading one record.
///
/// A position starts at 1. It is the record's first line in a text format, and its row number in Parquet and Arrow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A row from this position. The server can still reject it, for example if a key part is missing.
    Row(u64),
    /// A rejected record at this position, and the reason.
    Bad(u64, String),
    /// The end of the input.
    End,
}

/// Row numbers that the reader fills in. Rejected records use up a number, and empty ones do not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Numbering {
    /// The `int64` key part or column that receives the number.
    pub column: String,
    /// The number of the first row.
    pub first: u64,
}

/// Reads the rows of one input for one table. It is `Send`.
pub struct Reader {
    source: Source,
    converter: Converter,
    record: Record,
    next_number: u64,
    /// The last row of a SQL result as an object.
    object: Vec<u8>,
    /// Set by the first [`Self::read_into`] of a positional input.
    sink_fields: Option<SinkFields>,
    /// Set with `sink_fields`, if the input can be read column by column.
    column_reader: Option<Box<ColumnReader>>,
    /// The JSON of a value or a row on its way to a sink.
    json: Vec<u8>,
}

impl Reader {
    /// Reads the header, if the format has one, and matches it to the table.
    ///
    /// # Errors
    /// `InvalidArgument` if the header lacks a key part or has a column twice, or if the numbered column is not an `int64`.
    pub fn new(mut source: Source, spec: &TableSpec, numbering: Option<Numbering>) -> Result<Self> {
        let columns = Columns::new(spec, numbering.as_ref().map(|n| n.column.as_str())).map_err(Error::invalid)?;
        source.prepare(Some(&columns))?;
        let mut converter = Converter::new(columns, source.conventions()?);
        source.bind(&mut converter)?;
        let next_number = numbering.map_or(1, |n| n.first);
        let (record, object, json) = (Record::default(), Vec::new(), Vec::new());
        Ok(Self { source, converter, record, next_number, object, sink_fields: None, column_reader: None, json })
    }

    /// Reads the next record. A row is appended to `out` as a JSON object without a newline. Otherwise `out` is unchanged.
    ///
    /// # Errors
    /// `InvalidArgument` if the rest of the input is unreliable: it is truncated or corrupt, or a quote is never closed.
    pub fn read(&mut self, out: &mut Vec<u8>) -> Result<Next> {
        self.read_with(|this| this.converter.convert(&this.record, this.next_number, out, &mut this.source.warnings))
    }

    /// Reads the next record into `sink`, which must be the same in every call. It has the outcome and the warnings of [`Self::read`]
    /// followed by [`RowSink::push_object`]. A row that the sink rejects is [`Next::Bad`].
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn read_into(&mut self, sink: &mut impl RowSink) -> Result<Next> {
        self.bind_sink(sink);
        self.read_with(|this| {
            let Self { source, converter, record, next_number, sink_fields, json, .. } = this;
            if let Some(fields) = sink_fields.as_ref()
                && converter.pass((&*record, *next_number), (&mut *sink, fields), json, &mut source.warnings)
            {
                return Ok(());
            }
            json.clear();
            converter.convert(record, *next_number, json, &mut source.warnings)?;
            let text = str::from_utf8(json.as_slice()).map_err(|e| Fault::Invalid(format!("not UTF-8 after {} bytes", e.valid_up_to())))?;
            sink.push_object(text).map_err(Fault::Invalid)
        })
    }

    /// Reads up to `max_rows` rows of a CSV, Parquet or Arrow input into `sink`, as that many calls of [`Self::read_into`] would.
    ///
    /// Returns their positions. If there are none, the next call must be [`Self::read_into`], which also reports the end and all errors.
    pub fn read_columns(&mut self, sink: &mut impl ColumnSink, max_rows: usize) -> Range<u64> {
        self.bind_sink(sink);
        let Some(reader) = &mut self.column_reader else { return 0..0 };
        let positions = reader.read((&mut self.source, &mut self.converter), self.next_number, sink, max_rows);
        self.next_number += positions.end - positions.start;
        positions
    }

    fn bind_sink(&mut self, sink: &mut impl RowSink) {
        if self.sink_fields.is_none()
            && let Some(fields) = self.converter.sink_fields(sink)
        {
            self.column_reader = ColumnReader::new(&mut self.source, &self.converter, &fields).map(Box::new);
            self.sink_fields = Some(fields);
        }
    }

    /// Reads the next record, and calls `convert` on it.
    fn read_with(&mut self, mut convert: impl FnMut(&mut Self) -> Result<(), Fault>) -> Result<Next> {
        loop {
            if !self.source.read(&mut self.record)? {
                return Ok(Next::End);
            }
            let position = self.record.position;
            let next = match convert(self) {
                Ok(()) => Next::Row(position),
                Err(Fault::Undecided(question)) => {
                    self.survey(question);
                    continue;
                }
                Err(fault) => Next::Bad(position, fault.into_message()),
            };
            self.next_number += 1;
            return Ok(next);
        }
    }

    /// Looks ahead for values that answer `question`. The current record is then read again.
    fn survey(&mut self, question: Question) {
        let (converter, mut survey) = (&self.converter, Survey::new(question));
        self.source.unread();
        // A fatal error recurs when reading gets there.
        _ = self.source.sample(LOOKAHEAD_BYTES, |record| {
            converter.survey(record, &mut survey);
            !survey.is_decided()
        });
        self.converter.conventions.conclude(&survey);
    }

    /// The last record as written, decoded to UTF-8 and without its line ending. For Parquet, Arrow and JSON that is not one object
    /// per line, it is the record as one line of JSON. It is empty for a line above the size limit.
    pub fn original(&mut self) -> &[u8] {
        // A row of a SQL result is an array, which means nothing without the column names.
        if matches!(self.source.format(), Format::Json | Format::Ndjson)
            && self.record.problem.is_none()
            && let Some(header) = self.source.header()
        {
            self.object.clear();
            for (at, (name, field)) in header.names.iter().zip(&self.record.fields).enumerate() {
                self.object.push(if at == 0 { b'{' } else { b',' });
                self.object.extend(member(name));
                self.object.extend_from_slice(self.record.value(field).as_bytes());
            }
            self.object.push(b'}');
            return &self.object;
        }
        self.source.original(&self.record)
    }

    /// The options with which [`Self::header`] and some records of [`Self::original`] read as they do in this input.
    ///
    /// They state what was detected so far, because a few records may not show it. `skip` is the given number of lines, or 0.
    #[must_use]
    pub fn reload_options(&self) -> ReadOptions {
        let conventions = &self.converter.conventions;
        ReadOptions { decimal: conventions.decimal.value, date_order: conventions.date_order.value, ..self.source.reload_options() }
    }

    /// The header of a CSV, TSV or `COPY` input as written, without its line ending.
    #[must_use]
    pub fn header(&self) -> Option<&[u8]> {
        self.source.header_text()
    }

    /// The warnings since the last call. An input has at most 101.
    pub fn take_warnings(&mut self) -> Vec<Warning> {
        self.source.warnings.take()
    }

    /// The number that the next record gets. Use it as [`Numbering::first`] of the next input.
    #[must_use]
    pub fn next_number(&self) -> u64 {
        self.next_number
    }

    /// The name of the input.
    #[must_use]
    pub fn name(&self) -> &str {
        self.source.name()
    }

    /// The given or detected format.
    #[must_use]
    pub fn format(&self) -> Format {
        self.source.format()
    }

    /// The stored (compressed) bytes read so far, buffered ones included.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.source.bytes_read()
    }
}
