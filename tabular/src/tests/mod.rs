//! Tests through the public API.

mod columnar;
mod files;
mod inference;
mod lossless;
mod logical_types;
mod partitions;
mod round_trip;
mod support;
mod values;
