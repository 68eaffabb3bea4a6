//! How a table looks in Arrow: to SQL, in scans and in change scans.

use super::table::Table;
use crate::value::arrow_field;
use arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use std::sync::Arc;

fn map_field(name: &str, key: DataType, value: DataType) -> Field {
    let entry = Fields::from(vec![Field::new("keys", key, false), Field::new("values", value, true)]);
    let entries = Field::new("entries", DataType::Struct(entry), false);
    Field::new(name, DataType::Map(Arc::new(entries), false), true)
}

impl Table {
    /// Name of the column that holds the raw row key of a table without key parts.
    pub const ROW_KEY: &'static str = "row_key";

    /// The table's columns in SQL, in order: key parts (`row_key: binary` if there are none), declared columns,
    /// then one map for each family that may hold undeclared columns: the family of undeclared
    /// attributes as text → JSON text, any other as binary → binary. Hidden parts and families are left out.
    /// The columns of `column_order` come first.
    #[must_use]
    pub fn arrow_schema(&self) -> SchemaRef {
        self.schema_with(false)
    }

    /// [`Self::arrow_schema`] with hidden key parts and hidden families (binary → binary) at the end:
    /// every name that a scan request may ask for.
    #[must_use]
    pub fn full_arrow_schema(&self) -> SchemaRef {
        self.schema_with(true)
    }

    fn schema_with(&self, hidden: bool) -> SchemaRef {
        let mut fields = Vec::new();
        if self.key.is_empty() {
            fields.push(Field::new(Self::ROW_KEY, DataType::Binary, false));
        }
        let part = |p: &super::KeyPart| arrow_field(&p.name, p.codec.ty, p.codec.nullable);
        fields.extend(self.key.iter().filter(|p| !p.hidden).map(part));
        fields.extend(self.columns.iter().map(|c| arrow_field(&c.name, c.ty, true)));
        if !self.spec.column_order.is_empty() {
            let positions: std::collections::HashMap<&String, usize> = self.spec.column_order.iter().zip(0..).collect();
            fields.sort_by_key(|field| positions.get(field.name()).copied().unwrap_or(usize::MAX));
        }
        for family in self.families.iter().filter(|f| !f.hidden) {
            if Some(family.id) == self.undeclared {
                fields.push(map_field(&family.name, DataType::Utf8, DataType::Utf8));
            } else if self.key.is_empty() {
                fields.push(map_field(family.column_name(), DataType::Binary, DataType::Binary));
            }
        }
        if hidden {
            fields.extend(self.key.iter().filter(|p| p.hidden).map(part));
            fields.extend(self.families.iter().filter(|f| f.hidden).map(|f| map_field(&f.name, DataType::Binary, DataType::Binary)));
        }
        Arc::new(Schema::new(fields))
    }
}
