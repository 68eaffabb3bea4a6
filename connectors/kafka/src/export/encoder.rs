//! The keys and values of messages. A key has the key columns, and a value has all columns.

use super::avro;
use crate::registry::Registry;
use common::value::Value;
use common::value::text::write_string;
use connector_api::export::{RowChange, Schema};
use connector_api::{Failure, Result};

/// A key, and a value unless it is a tombstone.
pub(super) type Record = (Vec<u8>, Option<Vec<u8>>);

#[derive(Clone)]
pub(super) struct Encoder {
    schema: Schema,
    /// The registry's ids of the key's and the value's Avro schema. JSON has none.
    pub ids: Option<[u32; 2]>,
}

impl Encoder {
    pub fn json(schema: Schema) -> Self {
        Self { schema, ids: None }
    }

    /// Registers the schemas under the subjects `TOPIC-key` and `TOPIC-value`. It blocks.
    pub fn avro(schema: Schema, topic: &str, registry: &Registry) -> Result<Self> {
        let namespace = format!("stele.{}", avro::identifier(topic));
        let key = avro::record(&namespace, "Key", schema.key()).map_err(Failure::incompatible)?;
        let value = avro::record(&namespace, "Value", &schema.columns).map_err(Failure::incompatible)?;
        let ids = [registry.register(&format!("{topic}-key"), &key)?, registry.register(&format!("{topic}-value"), &value)?];
        Ok(Self { schema, ids: Some(ids) })
    }

    pub fn record(&self, change: &RowChange) -> Record {
        match change {
            RowChange::Upsert { row, .. } => (self.key(row), Some(self.value(row))),
            RowChange::Delete(key) => (self.key(key), None),
        }
    }

    /// The key of a row, or of its first columns.
    pub fn key(&self, row: &[Option<Value>]) -> Vec<u8> {
        self.encode(self.ids.map(|[key, _]| key), &row[..self.schema.key_len])
    }

    pub fn value(&self, row: &[Option<Value>]) -> Vec<u8> {
        self.encode(self.ids.map(|[_, value]| value), row)
    }

    fn encode(&self, id: Option<u32>, values: &[Option<Value>]) -> Vec<u8> {
        if let Some(id) = id {
            let mut out = vec![0];
            out.extend(id.to_be_bytes());
            avro::write_all(values, &mut out);
            return out;
        }
        let mut out = String::new();
        for ((name, _), value) in self.schema.columns.iter().zip(values) {
            out.push(if out.is_empty() { '{' } else { ',' });
            write_string(name, &mut out);
            out.push(':');
            match value {
                Some(value) => value.write_json(&mut out),
                None => out.push_str("null"),
            }
        }
        out.push('}');
        out.into_bytes()
    }
}
