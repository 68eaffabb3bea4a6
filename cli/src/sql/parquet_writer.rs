//! Converts an Arrow IPC stream to Parquet, one row group at a time.

use crate::print::interval_text;
use anyhow::{Context, Result, ensure};
use arrow::array::{Array, ArrayData, AsArray, RecordBatch, StringArray, StructArray, make_array};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, FieldRef, IntervalUnit, Schema};
use arrow::ipc::reader::StreamDecoder;
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use std::collections::HashSet;
use std::sync::Arc;

/// A row group ends when it takes this much memory.
const ROW_GROUP_BYTES: usize = 128 << 20;
const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// Takes the chunks of a stream, and returns those of a file.
#[derive(Default)]
pub struct ParquetWriter {
    decoder: StreamDecoder,
    writer: Option<ArrowWriter<Vec<u8>>>,
}

impl ParquetWriter {
    /// Returns the bytes that this chunk completes.
    pub fn push(&mut self, chunk: Bytes) -> Result<Vec<u8>> {
        let mut buffer = Buffer::from(chunk);
        while let Some(batch) = self.decoder.decode(&mut buffer).context("the response is not an Arrow stream")? {
            let writer = self.take_writer()?;
            let writer = self.writer.insert(writer);
            let rows = make_array(stored_data(StructArray::from(batch).into_data())?);
            writer.write(&RecordBatch::from(rows.as_struct()))?;
            if writer.memory_size() > ROW_GROUP_BYTES {
                writer.flush()?;
            }
        }
        Ok(self.writer.as_mut().map(|writer| std::mem::take(writer.inner_mut())).unwrap_or_default())
    }

    /// Returns the last row group and the footer.
    pub fn finish(mut self) -> Result<Vec<u8>> {
        self.decoder.finish().context("the response was interrupted")?;
        Ok(self.take_writer()?.into_inner()?)
    }

    fn take_writer(&mut self) -> Result<ArrowWriter<Vec<u8>>> {
        if let Some(writer) = self.writer.take() {
            return Ok(writer);
        }
        let (schema, mut names) = (self.decoder.schema().context("the response has no schema")?, HashSet::new());
        for name in schema.fields().iter().map(|field| field.name()) {
            ensure!(names.insert(name), "Parquet needs distinct column names, but '{name}' is repeated: rename one with AS");
        }
        let schema = Schema::new(schema.fields().iter().map(stored_field).collect::<Vec<_>>());
        let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default())).build();
        ArrowWriter::try_new(Vec::new(), Arc::new(schema), Some(properties)).context("Parquet cannot store a column: cast it to text")
    }
}

fn stored_field(field: &FieldRef) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(stored_type(field.data_type())))
}

/// Intervals become ISO 8601 text, because Parquet's own have neither a sign nor microseconds.
fn stored_type(ty: &DataType) -> DataType {
    match ty {
        DataType::List(element) => DataType::List(stored_field(element)),
        DataType::LargeList(element) => DataType::LargeList(stored_field(element)),
        DataType::FixedSizeList(element, size) => DataType::FixedSizeList(stored_field(element), *size),
        DataType::Map(entries, sorted) => DataType::Map(stored_field(entries), *sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(stored_field).collect()),
        _ if *ty == INTERVAL => DataType::Utf8,
        _ => ty.clone(),
    }
}

fn stored_data(data: ArrayData) -> Result<ArrayData> {
    let ty = stored_type(data.data_type());
    if ty == *data.data_type() {
        return Ok(data);
    }
    if *data.data_type() == INTERVAL {
        let array = make_array(data);
        let texts: StringArray = (0..array.len()).map(|row| interval_text(&array, row).filter(|_| array.is_valid(row))).collect();
        return Ok(texts.into_data());
    }
    let children = data.child_data().iter().cloned().map(stored_data).collect::<Result<_>>()?;
    Ok(data.into_builder().data_type(ty).child_data(children).build()?)
}
