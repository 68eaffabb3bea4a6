//! Generated keys. A data frame has no key, and concurrent appends must not overwrite each other, so each row gets a UUID.
//!
//! Its 128 bits are the start of the ingest in milliseconds (48), a random number (44) and the row's position (36). Rows therefore
//! sort in the order of their arrival.

use crate::decode::corrupt;
use arrow::array::{ArrayRef, FixedSizeBinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use common::Result;
use common::schema::TableSpec;
use common::time::Micros;
use common::value::ValueType;
use std::iter::once;
use std::sync::Arc;

/// The name of the generated key part.
pub const ROW_ID: &str = "_row_id";
const RANDOM_BITS: u32 = 44;
const POSITION_BITS: u32 = 36;

pub struct RowIds {
    next: u128,
}

impl RowIds {
    /// `None` if the table has a key of its own.
    pub fn for_table(spec: &TableSpec, now: Micros) -> Option<Self> {
        let (millis, random) = (u128::from(now.0.unsigned_abs() / 1000), rand::random::<u128>() >> (128 - RANDOM_BITS));
        let next = ((millis << RANDOM_BITS) | random) << POSITION_BITS;
        matches!(&spec.key[..], [part] if part.name == ROW_ID && part.ty == ValueType::Uuid).then_some(Self { next })
    }

    /// Gives the rows of a batch that is not empty new ids. Those that they have from an earlier query may repeat, as after a join.
    pub fn add_to(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let range = self.next..self.next + batch.num_rows() as u128;
        self.next = range.end;
        let ids: ArrayRef = Arc::new(FixedSizeBinaryArray::try_from_iter(range.map(u128::to_be_bytes)).map_err(corrupt)?);
        let others = batch.schema_ref().fields().iter().zip(batch.columns()).filter(|(field, _)| field.name() != ROW_ID);
        let columns = once(ids).chain(others.map(|(_, column)| column.clone())).collect();
        RecordBatch::try_new(with_row_id(batch.schema_ref()), columns).map_err(corrupt)
    }
}

/// The schema of the batches that [`RowIds::add_to`] returns.
pub fn with_row_id(schema: &Schema) -> SchemaRef {
    let extension = [("ARROW:extension:name".to_owned(), "arrow.uuid".to_owned())];
    let id = Arc::new(Field::new(ROW_ID, DataType::FixedSizeBinary(16), false).with_metadata(extension.into()));
    let others = schema.fields().iter().filter(|field| field.name() != ROW_ID).cloned();
    Arc::new(Schema::new(once(id).chain(others).collect::<Vec<_>>()))
}
