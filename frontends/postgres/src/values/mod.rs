//! Values on the wire, in PostgreSQL's text and binary formats.
//!
//! - `oid` has the type numbers, and describes result columns.
//! - `binary` decodes the values of a client, and `encode` writes Arrow values.
//! - `numeric` has the binary format of that type.

mod binary;
mod encode;
mod numeric;
mod oid;

pub(crate) use binary::{decode, decode_field};
pub(crate) use encode::{Encoder, TextStyle, with_length};
pub(crate) use oid::{Column, VARCHAR, length_modifier, oid_of, type_of};
pub(crate) use sql_dml::values::{Datum, parse_bool};
