//! File formats: decoded bytes go in, and untyped records come out.
//!
//! - `record`: the record and the header that all formats produce.
//! - `csv`: splits one CSV or `COPY` record into fields.
//! - `dialect`: detects the separator, the quoting and the header of a CSV file.
//! - `json`: finds the bounds and the members of JSON values.
//! - `text`: reads the records of the text formats from a buffer.
//! - `ipc`: checks the sizes of Arrow IPC messages.
//! - `type_names`: parses the column types of a SQL result.
//! - `logical`: the logical types of Arrow fields.
//! - `parquet_file`: decodes Parquet without loss.
//! - `arrays`: writes an Arrow value as JSON.
//! - `cells`: converts Arrow arrays to cells.
//! - `batches`: reads the records of Parquet and Arrow inputs.

mod arrays;
pub(crate) mod batches;
pub(crate) mod cells;
pub(crate) mod csv;
pub(crate) mod dialect;
mod ipc;
pub(crate) mod json;
mod logical;
mod parquet_file;
mod record;
pub(crate) mod text;
mod type_names;

pub(crate) use record::{Field, Header, Kind, Record};
