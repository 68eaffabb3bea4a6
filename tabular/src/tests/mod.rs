//! Tests through the public API.

mod columnar;
mod files;
mod inference;
mod round_trip;
mod support;
mod values;
