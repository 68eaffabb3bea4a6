//! Encodes record batches as Flight data, in messages that a client with gRPC's default limit accepts.

use crate::reply;
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, FieldRef, Fields, Schema};
use arrow::ipc::writer::{DictionaryTracker, IpcDataGenerator, IpcWriteContext, IpcWriteOptions};
use arrow_flight::{FlightData, IpcMessage, SchemaAsIpc};
use axum::response::Response;
use bytes::Bytes;
use common::{Error, Result};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use std::fmt::Display;
use std::sync::Arc;

/// Below gRPC's default limit of 4 MiB. Only a single row can make a message larger.
const MAX_BODY_BYTES: usize = 3 << 20;

/// The response of `DoGet`. The batches have no dictionaries.
pub fn response(schema: &Schema, batches: impl Stream<Item = Result<RecordBatch>> + Send + 'static) -> Response {
    let head = FlightData::from(SchemaAsIpc::new(&in_utc(schema), &IpcWriteOptions::default()));
    reply::streamed(stream::iter([Ok(head)]).chain(batches.map_ok(|batch| stream::iter(messages(batch))).try_flatten()))
}

/// A schema as `FlightInfo` and prepared statements hold it.
pub fn schema_bytes(schema: &Schema) -> Result<Bytes> {
    Ok(IpcMessage::try_from(SchemaAsIpc::new(&in_utc(schema), &IpcWriteOptions::default())).map_err(failed)?.0)
}

/// Timestamps are instants, but have no zone in the engine, so clients would read them as local times. Encoded batches have no types.
pub fn in_utc(schema: &Schema) -> Schema {
    Schema::new_with_metadata(schema.fields().iter().map(field_in_utc).collect::<Fields>(), schema.metadata().clone())
}

fn field_in_utc(field: &FieldRef) -> FieldRef {
    let ty = match field.data_type() {
        DataType::Timestamp(unit, None) => DataType::Timestamp(*unit, Some("UTC".into())),
        DataType::List(item) => DataType::List(field_in_utc(item)),
        DataType::LargeList(item) => DataType::LargeList(field_in_utc(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(field_in_utc(item), *length),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(field_in_utc).collect()),
        DataType::Map(entries, is_sorted) => DataType::Map(field_in_utc(entries), *is_sorted),
        _ => return field.clone(),
    };
    Arc::new(field.as_ref().clone().with_data_type(ty))
}

/// Rows differ in size, so each part of a large batch is measured again.
fn messages(batch: RecordBatch) -> impl Iterator<Item = Result<FlightData>> {
    let mut pending = vec![batch];
    std::iter::from_fn(move || {
        loop {
            let batch = pending.pop()?;
            let rows = batch.num_rows();
            let parts = match message(&batch) {
                Ok(data) if data.data_body.len() > MAX_BODY_BYTES && rows > 1 => data.data_body.len().div_ceil(MAX_BODY_BYTES / 2),
                fitting => return Some(fitting),
            };
            let step = rows.div_ceil(parts);
            pending.extend((0..rows).step_by(step).rev().map(|from| batch.slice(from, step.min(rows - from))));
        }
    })
}

fn message(batch: &RecordBatch) -> Result<FlightData> {
    let (mut dictionaries, mut context) = (DictionaryTracker::new(false), IpcWriteContext::default());
    let encoded = IpcDataGenerator::default().encode(batch, &mut dictionaries, &IpcWriteOptions::default(), &mut context);
    Ok(encoded.map_err(failed)?.1.into())
}

pub fn failed(cause: impl Display) -> Error {
    Error::internal(format!("cannot encode the response: {cause}"))
}
