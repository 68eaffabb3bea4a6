//! The Kafka source and export.
//!
//! - `source` reads topics into tables, and `export` writes a table to a compacted topic.
//! - `format` decodes JSON, Avro and Protobuf, with the schemas of a `registry`.
//! - `client` wraps librdkafka.

#![cfg(feature = "driver")]

mod client;
mod export;
mod format;
mod registry;
mod source;

pub use export::ExportDriver;
pub use source::Driver;
