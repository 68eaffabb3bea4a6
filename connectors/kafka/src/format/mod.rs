//! Message formats: the bytes of a key or a value go in, and a JSON document comes out. Decimals, bytes and times stay exact.
//!
//! - `decoder` finds the schema that each message was written with.
//! - `avro`, `protobuf` and `connect` each decode one format. `avro_schema` compiles Avro's schemas.
//! - `aliases` and `promotion` resolve renamed fields, and fields that change between text and bytes.
//! - `private_fields` notices a private field that was renamed without an alias.
//! - `logical` writes the logical types that they share, and `shape` proposes columns for a schema.

mod aliases;
mod avro;
mod avro_schema;
pub(crate) mod connect;
mod decoder;
mod logical;
mod private_fields;
mod promotion;
mod protobuf;
mod protobuf_imports;
mod shape;
#[cfg(test)]
mod tests;

pub(crate) use decoder::{DeclaredTypes, Decoded, Decoder, Document, Part, Undecoded, needs_registry};
pub(crate) use logical::ANY_DECIMAL;
