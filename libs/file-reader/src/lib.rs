//! File reader: CSV, JSON, Parquet or Arrow bytes go in, and rows of a table come out as NDJSON lines.
//!
//! Reading is synchronous and streaming. `stele ingest`, REST ingest and seeds all use it.
//!
//! ```text
//! let input = Input::file("orders.csv.gz", file);           // or Input::stream(name, impl Read), Input::bytes(name, Bytes)
//! let mut source = Source::open(input, &ReadOptions::default())?;   // detects compression, encoding and format
//!
//! // Optional. The sampled rows stay buffered, so this works on stdin too.
//! let Inferred { spec, number, warnings } = infer(slice::from_mut(&mut source), &InferOptions::new("raw.orders"))?;
//!
//! let numbering = number.map(|column| Numbering { column, first: 1 });
//! let mut reader = Reader::new(source, &spec, numbering)?;  // checks the header against the table
//! loop {
//!     match reader.read(&mut line)? {                       // an `Err` is fatal: the rest of the input is unreliable
//!         Next::Row(position) => …,                         // one JSON object was appended to `line`, without a newline
//!         Next::Bad(position, why) => …,                    // `reader.original()` is the record, for a rejects file
//!         Next::End => break,
//!     }
//! }
//! reader.take_warnings();                                   // Vec<Warning>; each non-obvious reading, once
//! ```
//!
//! [`Reader`] also has `name()`, `format()`, `header()` (the CSV header as written), `bytes_read()` and `next_number()`.
//! `reload_options()` says how to read a rejects file.
//! `read_into()` gives rows to a [`common::row::sink::RowSink`] instead, and skips JSON for the common forms of values.
//! `read_columns()` gives many rows of a CSV, Parquet or Arrow input at once.
//!
//! Fatal errors are `InvalidArgument` and begin with the input's name in quotes. [`error_position`] returns their line.
//!
//! - `options`: the options, and how messages spell them.
//! - `input`: byte sources, decompression and text encodings.
//! - [`fields`]: splits and unquotes delimited fields, also for `COPY FROM STDIN`.
//! - `formats`: splits an input into untyped records.
//! - `values`: converts one field to the JSON form of a column type.
//! - `columns`: matches field names to the columns of a table.
//! - `partition`: adds the `name=value` folders of a path as fields.
//! - `source`: format detection, and lookahead.
//! - `convert`: converts a record to a row.
//! - `columnwise`: converts the rows of CSV, Parquet and Arrow inputs column by column.
//! - `reader`: the row iterator.
//! - `infer`: schema inference.

mod columns;
mod columnwise;
mod convert;
pub mod fields;
mod formats;
mod infer;
mod input;
mod messages;
mod options;
mod partition;
mod reader;
mod source;
#[cfg(test)]
mod tests;
mod values;

pub use infer::{InferOptions, Inferred, infer};
pub use input::Input;
pub use messages::{Warning, error_position};
pub use options::{DateOrder, DecimalMark, EpochUnit, Escape, Format, OptionStyle, ReadOptions, parse_separator};
pub use partition::Partition;
pub use reader::{Next, Numbering, Reader};
pub use source::Source;
