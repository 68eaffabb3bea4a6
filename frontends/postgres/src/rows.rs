//! A result that is read row by row. It holds one batch at a time, and its query worker waits while the client does.

use crate::copy::{Format, Kind};
use crate::error::{PgError, Result};
use crate::limits::MAX_COLUMNS;
use crate::values::{Column, Datum, Encoder, TextStyle, decode, with_length};
use bytes::{BufMut, BytesMut};
use common::Reason;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::Schema;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{RequestPermit, ResultStream};
use pgwire::messages::data::FORMAT_CODE_BINARY;
use std::sync::Arc;

pub(crate) type Columns = Arc<[Column]>;

/// The number of rows of each batch, and its columns.
type Batches = BoxStream<'static, Result<(usize, Vec<ArrayRef>)>>;

pub(crate) fn columns_of(schema: &Schema) -> Result<Columns> {
    if schema.fields().len() > MAX_COLUMNS {
        return Err(PgError::limit(format!("a result can have {MAX_COLUMNS} columns: select fewer")));
    }
    Ok(schema.fields().iter().map(|field| field.as_ref().into()).collect())
}

/// The same for columns of a table, with their SQL types.
pub(crate) fn stored_columns(table: &common::schema::Table, schema: &Schema) -> Result<Columns> {
    columns_of(&Schema::new(Vec::from_iter(schema.fields().iter().map(|field| table.spec.typed_field(field)))))
}

/// The format codes of a `Bind`: none for text, one for all values, or one for each.
#[derive(Clone, Debug, Default)]
pub(crate) struct Formats(pub Vec<i16>);

impl Formats {
    pub(crate) fn is_binary(&self, at: usize) -> bool {
        self.0.get(at).or(self.0.first()) == Some(&FORMAT_CODE_BINARY)
    }

    pub(crate) fn check(&self, values: usize) -> Result<()> {
        if (self.0.len() > 1 && self.0.len() != values) || self.0.iter().any(|code| !(0..=FORMAT_CODE_BINARY).contains(code)) {
            let message = format!("invalid format codes: send one for all {values} values or one for each, as 0 or 1");
            return Err(PgError::new(Reason::ProtocolViolation, message));
        }
        Ok(())
    }
}

enum Batch {
    Arrow(Vec<Encoder>),
    Catalog(Vec<Vec<pg_catalog::Value>>),
}

pub(crate) struct Rows {
    pub columns: Columns,
    batch: Batch,
    /// The rows of the batch that have not been read.
    unread: std::ops::Range<usize>,
    stream: Option<Batches>,
    /// Its next row may take any time, so those before must not wait in a buffer.
    pub is_endless: bool,
}

impl Rows {
    pub(crate) fn of_stream(columns: Columns, (stream, mut permit): (ResultStream, RequestPermit)) -> Self {
        let batches = stream
            .map(move |batch| Ok(batch.inspect_err(|error| permit.fail(error))?))
            .map_ok(|batch| (batch.num_rows(), batch.into_parts().1));
        Self { columns, batch: Batch::Arrow(Vec::new()), unread: 0..0, stream: Some(batches.boxed()), is_endless: false }
    }

    pub(crate) fn endless(columns: Columns, batches: BoxStream<'static, Result<Vec<ArrayRef>>>) -> Self {
        let batches = batches.map_ok(|arrays| (arrays.first().map_or(0, |array| array.len()), arrays));
        Self { columns, batch: Batch::Arrow(Vec::new()), unread: 0..0, stream: Some(batches.boxed()), is_endless: true }
    }

    pub(crate) fn of_arrays(columns: Columns, arrays: &[ArrayRef]) -> Result<Self> {
        Ok(Self {
            batch: encoders(&columns, arrays)?,
            columns,
            unread: 0..arrays.first().map_or(0, |array| array.len()),
            stream: None,
            is_endless: false,
        })
    }

    pub(crate) fn of_catalog(columns: Columns, rows: Vec<Vec<pg_catalog::Value>>) -> Self {
        Self { columns, unread: 0..rows.len(), batch: Batch::Catalog(rows), stream: None, is_endless: false }
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.unread.is_empty() && self.stream.is_none()
    }

    /// The position of the next row in the current batch.
    pub(crate) fn next_in_batch(&mut self) -> Option<usize> {
        self.unread.next()
    }

    /// As [`Self::next_in_batch`], and waits for the next batch if needed.
    pub(crate) async fn next(&mut self) -> Result<Option<usize>> {
        while self.unread.is_empty() {
            self.batch = Batch::Arrow(Vec::new());
            let Some(stream) = &mut self.stream else { break };
            match stream.try_next().await? {
                Some((rows, arrays)) => (self.batch, self.unread) = (encoders(&self.columns, &arrays)?, 0..rows),
                None => self.stream = None,
            }
        }
        Ok(self.unread.next())
    }

    /// Returns false for null.
    fn write_field(&self, row: usize, at: usize, is_binary: bool, style: TextStyle, out: &mut BytesMut) -> Result<bool> {
        match &self.batch {
            Batch::Arrow(encoders) => encoders[at].write(row, is_binary, style, out),
            Batch::Catalog(rows) => {
                Ok(rows[row][at].encode(self.columns[at].oid, is_binary).inspect(|bytes| out.put_slice(bytes)).is_some())
            }
        }
    }

    /// The body of a `DataRow`.
    pub(crate) fn write_row(&self, row: usize, is_binary: impl Fn(usize) -> bool, style: TextStyle, out: &mut BytesMut) -> Result<()> {
        out.put_u16(self.columns.len() as u16);
        (0..self.columns.len()).try_for_each(|at| with_length(out, |out| self.write_field(row, at, is_binary(at), style, out)))
    }

    /// A row of `COPY TO`, or its header line for `None`.
    pub(crate) fn write_copy(&self, row: Option<usize>, format: &Format, style: TextStyle, out: &mut BytesMut) -> Result<()> {
        if let (Some(row), Kind::Binary) = (row, format.kind) {
            return self.write_row(row, |_| true, style, out);
        }
        for (at, column) in self.columns.iter().enumerate() {
            out.extend((at > 0).then_some(format.delimiter));
            let start = out.len();
            match row {
                Some(row) if self.write_field(row, at, false, style, out)? => format.quote_field(Some(&column.name), out, start),
                Some(_) => out.put_slice(format.null.as_bytes()),
                None => {
                    out.put_slice(column.name.as_bytes());
                    format.quote_field(None, out, start);
                }
            }
        }
        out.put_u8(b'\n');
        Ok(())
    }

    /// A row as the input of a write.
    pub(crate) fn datums(&self, row: usize) -> Result<Vec<Datum>> {
        let (mut text, style) = (BytesMut::new(), TextStyle::DEFAULT);
        let datum = |(at, column): (usize, &Column)| {
            text.clear();
            let is_present = self.write_field(row, at, false, style, &mut text)?;
            decode(column.ty, is_present.then_some(&text[..]), false, style.zone)
        };
        self.columns.iter().enumerate().map(datum).collect()
    }
}

fn encoders(columns: &[Column], arrays: &[ArrayRef]) -> Result<Batch> {
    columns.iter().zip(arrays).map(|(column, array)| Encoder::of(column, array)).collect::<Result<_>>().map(Batch::Arrow)
}
