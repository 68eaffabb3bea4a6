//! The messages between a gateway and a query worker about a driver's statement. Errors are JSON, and the others are Arrow IPC streams.

use bytes::Bytes;
use common::{Error, Result};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::ScalarValue;
use query::client::StatementOptions;
use std::fmt::Display;
use std::sync::Arc;

/// Returns the result.
pub const RUN_ROUTE: &str = "/statement/run";
/// Returns the schemas of the parameters and of the result.
pub const DESCRIBE_ROUTE: &str = "/statement/describe";
/// Returns the schema that [`RUN_ROUTE`] would return.
pub const SCHEMA_ROUTE: &str = "/statement/schema";
/// Returns the tables and columns that a query reads, as JSON.
pub const TRACE_ROUTE: &str = "/statement/trace";
/// Schema metadata of a call: the SQL text and the options, as JSON.
const STATEMENT_KEY: &str = "statement";

/// A request to any of the routes. The parameters travel as one row.
pub struct Call {
    pub sql: String,
    pub options: StatementOptions,
    pub parameters: Vec<ScalarValue>,
}

impl Call {
    pub fn encode(sql: &str, options: &StatementOptions, parameters: &[ScalarValue]) -> Result<Bytes> {
        let columns = parameters.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>, _>>().map_err(broken)?;
        let fields: Vec<_> = columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect();
        let statement = serde_json::to_string(&(sql, options)).map_err(broken)?;
        let schema = Arc::new(Schema::new_with_metadata(fields, [(STATEMENT_KEY.to_owned(), statement)].into()));
        let row = RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(1))).map_err(broken)?;
        let mut writer = StreamWriter::try_new(Vec::new(), row.schema_ref()).map_err(broken)?;
        writer.write(&row).map_err(broken)?;
        Ok(writer.into_inner().map_err(broken)?.into())
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let row = StreamReader::try_new(bytes, None).map_err(broken)?.next().ok_or_else(|| broken("it has no row"))?.map_err(broken)?;
        let statement = row.schema_ref().metadata().get(STATEMENT_KEY).ok_or_else(|| broken("it has no statement"))?;
        let (sql, options) = serde_json::from_str(statement).map_err(broken)?;
        let parameters = row.columns().iter().map(|column| ScalarValue::try_from_array(column, 0).map_err(broken));
        Ok(Self { sql, options, parameters: parameters.collect::<Result<_>>()? })
    }
}

/// One schema message after the other.
pub fn encode_schemas(schemas: &[&Schema]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for schema in schemas {
        StreamWriter::try_new(&mut bytes, schema).map_err(broken)?;
    }
    Ok(bytes)
}

/// Takes the next schema from the output of [`encode_schemas`].
pub fn take_schema(bytes: &mut &[u8]) -> Result<SchemaRef> {
    Ok(StreamReader::try_new(bytes, None).map_err(broken)?.schema())
}

/// An error as text that keeps its kind.
pub fn encode_error(error: &Error) -> String {
    serde_json::to_string(error).unwrap_or_else(|_| error.message.clone())
}

pub fn decode_error(text: &[u8]) -> Option<Error> {
    serde_json::from_slice(text).ok()
}

pub fn broken(cause: impl Display) -> Error {
    Error::internal(format!("a message between the gateway and its query worker is invalid: {cause}"))
}
