//! Response encoding: protobuf, with the value of every `column_families` entry written out.
//!
//! `prost` omits a map value that is an empty message. The Node.js client decodes such a family as null, and fails.

use super::wire::{longrunning, pb};
use prost::Message;
use prost::encoding::{bytes, message, string};
use prost_types::Any;

/// The field number of `Table.column_families`.
const COLUMN_FAMILIES: u32 = 3;
/// The field number of `ListTablesResponse.tables`.
const TABLES: u32 = 1;
const MAP_KEY: u32 = 1;
const MAP_VALUE: u32 = 2;

/// A message that the admin API sends.
pub trait Outgoing: Message + Sized {
    fn into_bytes(self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

impl Outgoing for () {}
impl Outgoing for longrunning::Operation {}
impl Outgoing for pb::Backup {}
impl Outgoing for pb::CheckConsistencyResponse {}
impl Outgoing for pb::GenerateConsistencyTokenResponse {}
impl Outgoing for pb::ListBackupsResponse {}

impl Outgoing for pb::Table {
    fn into_bytes(mut self) -> Vec<u8> {
        let mut families: Vec<_> = self.column_families.drain().collect();
        families.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut out = self.encode_to_vec();
        for (name, family) in families {
            let mut entry = Vec::new();
            string::encode(MAP_KEY, &name, &mut entry);
            message::encode(MAP_VALUE, &family, &mut entry);
            bytes::encode(COLUMN_FAMILIES, &entry, &mut out);
        }
        out
    }
}

impl Outgoing for pb::ListTablesResponse {
    fn into_bytes(mut self) -> Vec<u8> {
        let tables = std::mem::take(&mut self.tables);
        let mut out = self.encode_to_vec();
        tables.into_iter().for_each(|table| bytes::encode(TABLES, &table.into_bytes(), &mut out));
        out
    }
}

/// A message with its gRPC prefix: the compression flag and the length.
pub fn frame(message: impl Outgoing) -> Vec<u8> {
    let body = message.into_bytes();
    [[0].as_slice(), &(body.len() as u32).to_be_bytes(), &body].concat()
}

/// A table as the response of an operation.
pub fn any_table(table: pb::Table) -> Any {
    Any { type_url: "type.googleapis.com/google.bigtable.admin.v2.Table".into(), value: table.into_bytes() }
}
