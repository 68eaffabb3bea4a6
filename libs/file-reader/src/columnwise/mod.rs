//! Column-wise reading: many rows of an input go to a [`ColumnSink`] at once, with the result of the row path.
//!
//! - `arrays`: Parquet and Arrow.
//! - `delimited`: CSV and TSV.

mod arrays;
mod delimited;

use crate::convert::{Converter, SinkFields};
use crate::source::Source;
use arrays::ArrayReader;
use common::row::sink::ColumnSink;
use delimited::DelimitedReader;
use std::collections::HashSet;
use std::ops::Range;

/// The column-wise reader of one input.
pub(crate) enum ColumnReader {
    Arrays(ArrayReader),
    Delimited(DelimitedReader),
}

impl ColumnReader {
    /// `None` if the format has none, or if the sink does not take each field in a column of its own.
    pub(crate) fn new(source: &mut Source, converter: &Converter, fields: &SinkFields) -> Option<Self> {
        let header: Vec<usize> = fields.header.iter().copied().collect::<Option<_>>()?;
        let number = if converter.columns.number.is_some() { Some(fields.number?) } else { None };
        let mut distinct = HashSet::new();
        if !header.iter().chain(&number).all(|field| distinct.insert(*field)) {
            return None;
        }
        match source.text() {
            Some(text) => Some(Self::Delimited(DelimitedReader::new(text.window_width()?, converter, &header, number))),
            None => ArrayReader::new(source, converter, &header, number).map(Self::Arrays),
        }
    }

    /// Adds up to `max_rows` rows to `sink`, numbered from `first_number`. Returns their positions.
    pub(crate) fn read(
        &mut self,
        input: (&mut Source, &mut Converter),
        first_number: u64,
        sink: &mut impl ColumnSink,
        max_rows: usize,
    ) -> Range<u64> {
        match self {
            Self::Arrays(reader) => reader.read(input, first_number, sink, max_rows),
            Self::Delimited(reader) => reader.read(input, first_number, sink, max_rows),
        }
    }
}
