//! Record reader of Parquet and Arrow IPC: record batches go in, and one record per row comes out.

use super::arrays::{write_field, write_json};
use super::cells::{Conversion, Readings};
use super::ipc::CheckedStream;
use super::json::write_string;
use super::logical::{Logical, column_type};
use super::{Field, Header, Kind, Record, parquet_file};
use crate::input::buffer::Buffer;
use crate::messages::{Fatal, shown};
use arrow::array::{RecordBatch, RecordBatchReader};
use arrow::datatypes::{DataType, SchemaRef};
use arrow::ipc::reader::{FileReader, StreamReader};
use bytes::Bytes;
use common::row::columnar::CellColumn;
use common::schema::UNDECLARED_FAMILY;
use common::value::ValueType;
use parquet::file::reader::ChunkReader;
use std::collections::VecDeque;
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The memory of the batches that a sample keeps. It matters if they are much larger than their text.
const MAX_PINNED_BYTES: usize = 256 << 20;

type Decoder = Box<dyn RecordBatchReader + Send>;

#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    /// An index into the buffered batches, and a row of that batch.
    batch: usize,
    row: usize,
    rows_read: u64,
}

/// The rows of record batches.
pub(crate) struct Batches {
    format: &'static str,
    /// `None` after the end or a failure.
    decoder: Option<Decoder>,
    failure: Option<Fatal>,
    schema: SchemaRef,
    /// The logical type of each column.
    logical: Vec<Logical>,
    /// The current batch, and those since the pin.
    batches: VecDeque<RecordBatch>,
    cursor: Cursor,
    pin: Option<Cursor>,
    pinned_bytes: usize,
    /// The number of rows, if the input states it.
    total_rows: Option<u64>,
    original: Vec<u8>,
}

/// Runs a step of a decoder. The decoders panic on some corrupt inputs.
fn guarded<T, E: Display>(format: &str, step: impl FnOnce() -> Result<T, E>) -> Result<T, Fatal> {
    match catch_unwind(AssertUnwindSafe(step)) {
        Ok(result) => result.map_err(|e| Fatal::new(format!("cannot read the {format} data: {e}"))),
        Err(_) => Err(Fatal::new(format!("cannot read the {format} data: it is corrupt"))),
    }
}

impl Batches {
    /// Reads Parquet from `file` in place, or else from `buffer` after copying at most `limit` bytes to memory.
    pub(crate) fn parquet(file: Option<File>, buffer: Buffer, limit: usize) -> Result<Self, Fatal> {
        if let Some(file) = file {
            return Self::parquet_from(file);
        }
        let mut bytes = Vec::new();
        guarded("Parquet", || buffer.take((limit as u64).saturating_add(1)).read_to_end(&mut bytes))?;
        if bytes.len() > limit {
            return Err(Fatal::new(format!("streamed Parquet data has more than {limit} bytes: load it from a local file")));
        }
        Self::parquet_from(Bytes::from(bytes))
    }

    fn parquet_from(source: impl ChunkReader + 'static) -> Result<Self, Fatal> {
        let (decoder, total_rows) = guarded("Parquet", || parquet_file::open(source))?;
        Ok(Self { total_rows, ..Self::new("Parquet", decoder) })
    }

    /// Reads an IPC file in place, or else `buffer` as a stream whose messages have at most `limit` bytes.
    pub(crate) fn arrow(file: Option<File>, buffer: Buffer, limit: usize) -> Result<Self, Fatal> {
        let decoder: Decoder = match file.filter(|_| buffer.pending().starts_with(b"ARROW1")) {
            Some(file) => Box::new(guarded("Arrow", || FileReader::try_new_buffered(file, None))?),
            None => {
                let stream = guarded("Arrow", || CheckedStream::new(buffer, limit))?;
                Box::new(guarded("Arrow", || StreamReader::try_new(stream, None))?)
            }
        };
        Ok(Self::new("Arrow", decoder))
    }

    fn new(format: &'static str, decoder: Decoder) -> Self {
        let mut batches = Self {
            format,
            schema: decoder.schema(),
            decoder: Some(decoder),
            failure: None,
            logical: Vec::new(),
            batches: VecDeque::new(),
            cursor: Cursor::default(),
            pin: None,
            pinned_bytes: 0,
            total_rows: None,
            original: Vec::new(),
        };
        batches.set_attribute_map(UNDECLARED_FAMILY);
        batches
    }

    /// Names the map column that holds undeclared attributes. Its values are JSON documents, as in a SQL result.
    pub(crate) fn set_attribute_map(&mut self, name: &str) {
        // SQL results are never Parquet, so the strings of a Parquet map are plain text.
        let is_result = self.format == "Arrow";
        let logical = self.schema.fields().iter().map(|field| match field.data_type() {
            DataType::Map(..) if is_result && field.name() == name => Logical::Json,
            _ => Logical::of(field),
        });
        self.logical = logical.collect();
    }

    pub(crate) fn header(&self) -> Header {
        let fields = self.schema.fields();
        let (names, types) = fields.iter().map(|field| (field.name().clone(), Some(column_type(field)))).unzip();
        Header { names, types, ..Header::default() }
    }

    /// The share of the rows that is read, if their number is known.
    pub(crate) fn progress(&self) -> Option<f64> {
        let has_ended = self.decoder.is_none();
        self.total_rows.map(|total| self.cursor.rows_read as f64 / total.max(1) as f64).or(has_ended.then_some(1.0))
    }

    /// How the column at index `at` becomes cells of the type `ty`, if it can without a text form.
    pub(crate) fn conversion(&self, at: usize, ty: ValueType, readings: Readings) -> Option<Conversion> {
        Conversion::of(self.schema.fields().get(at)?.data_type(), self.logical[at], ty, readings)
    }

    /// The position of the next row, and the number of rows from there to the end of its batch. That is 0 at the end, and after a failure.
    pub(crate) fn next_rows(&mut self) -> (u64, usize) {
        let has_rows = self.seek_row().is_ok_and(|has_rows| has_rows);
        (self.cursor.rows_read + 1, if has_rows { self.batches[self.cursor.batch].num_rows() - self.cursor.row } else { 0 })
    }

    /// Appends the cells of one column for up to `rows` of the [next rows](Self::next_rows). Returns their number.
    pub(crate) fn convert(&self, at: usize, conversion: Conversion, (rows, max_bytes): (usize, usize), out: &mut CellColumn) -> usize {
        let array = self.batches[self.cursor.batch].column(at).slice(self.cursor.row, rows);
        conversion.append(array.as_ref(), max_bytes, out)
    }

    /// Makes the row at `position` the next one. It must lie in the current batch, or directly after it.
    pub(crate) fn move_to(&mut self, position: u64) {
        let batch_start = self.cursor.rows_read - self.cursor.row as u64;
        (self.cursor.row, self.cursor.rows_read) = ((position - 1 - batch_start) as usize, position - 1);
    }

    /// Reads the next row. A column for which `skipped` is true is read as null. Returns false at the end.
    pub(crate) fn read(&mut self, record: &mut Record, skipped: &[bool]) -> Result<bool, Fatal> {
        if !self.seek_row()? {
            return Ok(false);
        }
        record.reset(self.cursor.rows_read + 1);
        let mut text = std::mem::take(&mut record.text).into_bytes();
        for (at, column) in self.batches[self.cursor.batch].columns().iter().enumerate() {
            let from = text.len();
            let is_skipped = skipped.get(at) == Some(&true);
            match if is_skipped { Ok(Kind::Null) } else { write_field(column.as_ref(), self.cursor.row, self.logical[at], &mut text) } {
                Ok(kind) => record.fields.push(Field { name: 0..0, value: from..text.len(), kind }),
                Err(why) => {
                    record.problem = Some(format!("column '{}': {why}", shown(self.schema.field(at).name())));
                    break;
                }
            }
        }
        // Each field counts, so that a sample of nulls ends too.
        self.pinned_bytes = self.pinned_bytes.saturating_add(text.len() + record.fields.len() + 1);
        record.text = String::from_utf8(text).map_err(|_| Fatal::at(record.position, "a string is not UTF-8"))?;
        self.cursor.row += 1;
        self.cursor.rows_read += 1;
        Ok(true)
    }

    /// Moves the cursor to the next batch that has a row left.
    fn seek_row(&mut self) -> Result<bool, Fatal> {
        loop {
            match self.batches.get(self.cursor.batch).map(RecordBatch::num_rows) {
                Some(rows) if self.cursor.row < rows => return Ok(true),
                Some(_) if self.pin.is_some() => self.cursor = Cursor { batch: self.cursor.batch + 1, row: 0, ..self.cursor },
                Some(_) => {
                    self.batches.drain(..=self.cursor.batch);
                    self.cursor = Cursor { batch: 0, row: 0, ..self.cursor };
                }
                None if self.decoder.is_none() => return self.failure.clone().map_or(Ok(false), Err),
                None => self.decode(),
            }
        }
    }

    fn decode(&mut self) {
        let Some(mut decoder) = self.decoder.take() else { return };
        match guarded(self.format, || decoder.next().transpose()) {
            Ok(Some(batch)) => {
                self.batches.extend((batch.num_rows() > 0).then_some(batch));
                self.decoder = Some(decoder);
                if self.batches.len().is_power_of_two() && self.batches.iter().map(retained_bytes).sum::<usize>() > MAX_PINNED_BYTES {
                    self.pinned_bytes = usize::MAX;
                }
            }
            Ok(None) => {}
            Err(fatal) => self.failure = Some(fatal),
        }
    }

    /// The last row as a JSON object.
    pub(crate) fn original(&mut self) -> &[u8] {
        let out = &mut self.original;
        out.clear();
        if let (Some(batch), Some(row)) = (self.batches.get(self.cursor.batch), self.cursor.row.checked_sub(1)) {
            out.push(b'{');
            for (at, column) in batch.columns().iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write_string(self.schema.field(at).name(), out);
                out.push(b':');
                let from = out.len();
                if write_json(column.as_ref(), row, self.logical[at], out).is_err() {
                    out.truncate(from);
                    out.extend_from_slice(b"null");
                }
            }
            out.push(b'}');
        }
        &self.original
    }

    /// Makes the last row the next one.
    pub(crate) fn unread(&mut self) {
        self.cursor.row -= 1;
        self.cursor.rows_read -= 1;
    }

    pub(crate) fn pin(&mut self) {
        (self.pin, self.pinned_bytes) = (Some(self.cursor), 0);
    }

    /// The size of the rows since the pin, as text.
    pub(crate) fn pinned_bytes(&self) -> usize {
        self.pinned_bytes
    }

    pub(crate) fn rewind(&mut self) {
        self.cursor = self.pin.take().unwrap_or(self.cursor);
    }
}

/// The memory of a batch. Columns of an IPC batch share one allocation, so their capacities cannot be added up.
fn retained_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| column.to_data().get_slice_memory_size().unwrap_or(0)).sum()
}
