//! Decodes a client's Flight data to record batches. Arrow trusts the sizes in a message and panics on some, so both are checked here.

use arrow::array::{ArrayRef, RecordBatch};
use arrow::buffer::Buffer;
use arrow::datatypes::SchemaRef;
use arrow::ipc::reader::{read_dictionary, read_record_batch};
use arrow::ipc::{self, convert::fb_to_schema};
use bytes::Bytes;
use common::{Error, Result};
use std::collections::HashMap;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// Values in a message that take no space in its body, such as those of a column of nulls.
const MAX_IMPLICIT_VALUES: usize = 1 << 26;
/// The current dictionaries of one stream.
const MAX_DICTIONARY_BYTES: usize = 48 << 20;

/// The fields of `FlightData` that hold an Arrow IPC message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IpcData {
    #[prost(bytes = "bytes", tag = "2")]
    pub header: Bytes,
    #[prost(bytes = "bytes", tag = "1000")]
    pub body: Bytes,
}

#[derive(Default)]
pub struct Decoder {
    schema: Option<SchemaRef>,
    dictionaries: HashMap<i64, ArrayRef>,
    dictionary_bytes: HashMap<i64, usize>,
}

impl Decoder {
    pub fn schema(&self) -> Result<SchemaRef> {
        self.schema.clone().ok_or_else(|| corrupt("it does not start with a schema"))
    }

    /// `None` for a message that is not a record batch.
    pub fn decode(&mut self, data: &IpcData) -> Result<Option<RecordBatch>> {
        if data.header.is_empty() { Ok(None) } else { guarded(|| self.read(data)) }
    }

    fn read(&mut self, data: &IpcData) -> Result<Option<RecordBatch>> {
        let message = ipc::root_as_message(&data.header).map_err(|_| corrupt("a message header is malformed"))?;
        // The copy is aligned.
        let (body, version) = (Buffer::from(&data.body[..]), message.version());
        if let Some(batch) = message.header_as_record_batch() {
            check_sizes(batch, body.len())?;
            return read_record_batch(&body, batch, self.schema()?, &self.dictionaries, None, &version).map(Some).map_err(corrupt);
        }
        if let Some(dictionary) = message.header_as_dictionary_batch() {
            self.count_dictionary(dictionary, body.len())?;
            read_dictionary(&body, dictionary, &*self.schema()?, &mut self.dictionaries, &version).map_err(corrupt)?;
        } else {
            let schema = message.header_as_schema().filter(|_| self.schema.is_none());
            self.schema = Some(Arc::new(fb_to_schema(schema.ok_or_else(|| corrupt("a message has an unexpected type"))?)));
        }
        Ok(None)
    }

    fn count_dictionary(&mut self, dictionary: ipc::DictionaryBatch<'_>, body_bytes: usize) -> Result<()> {
        let values = check_sizes(dictionary.data().ok_or_else(|| corrupt("a dictionary has no values"))?, body_bytes)?;
        let held = self.dictionary_bytes.entry(dictionary.id()).or_default();
        *held = body_bytes.max(values) + if dictionary.isDelta() { *held } else { 0 };
        if self.dictionary_bytes.values().sum::<usize>() > MAX_DICTIONARY_BYTES {
            return Err(Error::invalid(format!("the dictionaries have more than {MAX_DICTIONARY_BYTES} bytes: send plain columns")));
        }
        Ok(())
    }
}

/// Returns the number of values.
fn check_sizes(batch: ipc::RecordBatch<'_>, body_bytes: usize) -> Result<usize> {
    if batch.compression().is_some() {
        return Err(Error::unimplemented("compressed record batches are not supported: turn IPC compression off in the client"));
    }
    let add = |sum: usize, size: i64| sum.saturating_add(usize::try_from(size).unwrap_or(usize::MAX));
    let bytes = batch.buffers().into_iter().flatten().map(|buffer| buffer.length()).fold(0, add);
    let values = batch.nodes().into_iter().flatten().map(|node| node.length()).fold(0, add).max(add(0, batch.length()));
    let views = batch.variadicBufferCounts().into_iter().flatten().fold(0, add);
    if bytes > body_bytes || values > 8 * body_bytes + MAX_IMPLICIT_VALUES || views > batch.buffers().map_or(0, |buffers| buffers.len()) {
        return Err(corrupt("a record batch declares more data than it has"));
    }
    Ok(values)
}

/// Runs Arrow code on a client's data.
pub fn guarded<T>(step: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(step)).unwrap_or_else(|_| Err(corrupt("a message is inconsistent")))
}

pub fn corrupt(cause: impl Display) -> Error {
    Error::invalid(format!("the Arrow data cannot be read: {cause}"))
}
