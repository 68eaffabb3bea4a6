//! Row conversion between the forms that clients use and the stored form.
//!
//! The modules are:
//!
//! - [`json`] converts JSON objects to mutations, and rows to JSON objects.
//! - [`values`] converts single typed values from and to JSON and plain text.
//! - [`qualifiers`] gives binary qualifiers their JSON names.
//! - [`bounded`] limits the size and depth of JSON input.
//! - [`ranges`] turns constraints on key parts into key ranges.
//! - [`key_hash`] finds the rows of a derived table by its inferred key.
//! - [`projection`] selects columns when a read names very many.
//! - [`merge`] merges sorted row streams.

pub mod bounded;
pub mod json;
pub mod key_hash;
pub mod merge;
pub mod projection;
pub mod qualifiers;
pub mod ranges;
pub mod values;
