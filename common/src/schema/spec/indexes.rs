//! The declaration of a secondary index in a [`TableSpec`], and its validation.

use super::TableSpec;
use crate::schema::names::{MAX_INDEX_NAME_BYTES, check_index_name};
use crate::value::ValueType;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// Declared indexes of one table. Each change of the table is applied to each of them.
pub const MAX_INDEXES: usize = 16;
/// Columns of one index. With the cut of long values, an entry then fits a row key.
pub const MAX_INDEX_COLUMNS: usize = 8;

/// A declared index. It is written as `customer_id`, `[region, day]` or `{name: by_day, columns: [region, day]}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct IndexSpec {
    /// Unique among the indexes of its table.
    pub name: String,
    /// Key parts or declared columns, in the order in which entries are sorted.
    pub columns: Vec<String>,
}

impl IndexSpec {
    /// An index that is named after its columns, as in `by_region_day`.
    #[must_use]
    pub fn on(columns: Vec<String>) -> Self {
        let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
        Self { name: format!("by_{}", columns.join("_")).chars().map(letter).take(MAX_INDEX_NAME_BYTES).collect(), columns }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LongForm {
    name: Option<String>,
    columns: Vec<String>,
    #[serde(default)]
    unique: bool,
}

struct IndexVisitor;

impl<'de> Visitor<'de> for IndexVisitor {
    type Value = IndexSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an index: a column, a list of columns, or {name, columns}")
    }

    fn visit_str<E: de::Error>(self, column: &str) -> Result<IndexSpec, E> {
        Ok(IndexSpec::on(vec![column.to_owned()]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<IndexSpec, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(seq)).map(IndexSpec::on)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<IndexSpec, A::Error> {
        let LongForm { name, columns, unique } = LongForm::deserialize(MapAccessDeserializer::new(map))?;
        if unique {
            return Err(de::Error::custom("an index cannot be unique: use the row key, or `key.unique` of a derived table"));
        }
        Ok(match name {
            Some(name) => IndexSpec { name, columns },
            None => IndexSpec::on(columns),
        })
    }
}

impl<'de> Deserialize<'de> for IndexSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IndexVisitor)
    }
}

impl JsonSchema for IndexSpec {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Index".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A column, a list of columns, or `{name, columns}`.",
            "anyOf": [
                { "type": "string" },
                { "type": "array", "items": { "type": "string" } },
                {
                    "type": "object",
                    "additionalProperties": false,
                    "required": ["columns"],
                    "properties": {
                        "name": { "description": "The index's name. Default: `by_` and the columns.", "type": "string" },
                        "columns": { "description": "Key parts or columns, in order.", "type": "array", "items": { "type": "string" } }
                    }
                }
            ]
        })
    }
}

impl TableSpec {
    /// Checks that an index can have these columns.
    ///
    /// # Errors
    /// A sentence that says what to write.
    pub fn check_index_columns(&self, columns: &[String]) -> Result<(), String> {
        if self.is_view() {
            return Err("a view stores no rows: index the tables that it reads, or make it a table".into());
        }
        if self.metrics.is_some() {
            return Err("a metrics table has an index of its labels already, and takes no other".into());
        }
        if !(1..=MAX_INDEX_COLUMNS).contains(&columns.len()) {
            return Err(format!("it has {} columns: list 1 to {MAX_INDEX_COLUMNS}", columns.len()));
        }
        for (position, name) in columns.iter().enumerate() {
            match self.type_of(name) {
                None => return Err(format!("'{name}' is neither a key part nor a declared column")),
                // Equal intervals and equal JSON documents can have different bytes.
                Some(ty @ (ValueType::Json | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_))) => {
                    return Err(format!("'{name}' is of type {}, which cannot be indexed: store the value in a scalar column", ty.name()));
                }
                Some(_) if columns[..position].contains(name) => return Err(format!("'{name}' is listed twice")),
                Some(_) => {}
            }
        }
        Ok(())
    }

    pub(super) fn check_indexes(&self) -> Result<(), String> {
        if self.indexes.len() > MAX_INDEXES {
            return Err(format!("{} indexes; at most {MAX_INDEXES} are allowed", self.indexes.len()));
        }
        for (position, IndexSpec { name, columns }) in self.indexes.iter().enumerate() {
            check_index_name(name)?;
            self.check_index_columns(columns).map_err(|cause| format!("index '{name}': {cause}"))?;
            if let Some(other) = self.indexes[..position].iter().find(|other| other.columns == *columns) {
                return Err(format!("index '{name}' has the same columns as index '{}': remove one of them", other.name));
            }
            if self.indexes[..position].iter().any(|other| other.name == *name) {
                return Err(format!("two indexes are named '{name}': give one of them another name"));
            }
        }
        Ok(())
    }
}
