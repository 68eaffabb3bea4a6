//! The target table in generated queries. Each form has the table's dataset and name, so the statement's expressions stay as written.

use crate::host::Inputs;
use crate::rows::{batch_of, overlay_of};
use crate::syntax::{Dml, quoted_name};
use bytes::Bytes;
use common::Result;
use common::row::Row;
use common::schema::Table;
use datafusion::arrow::array::{RecordBatch, StructArray};
use query::client::{Input, TARGET_CATALOG, key_columns};
use std::sync::Arc;

const ROWS_CATALOG: &str = "$rows";
const EXCLUDED: [&str; 3] = ["$excluded", "$excluded", "excluded"];

/// A statement with its table.
#[derive(Clone, Copy)]
pub(super) struct Relation<'a> {
    pub dml: &'a Dml,
    pub table: &'a Arc<Table>,
}

/// An item of `FROM`, with the rows that it needs.
pub(super) struct FromItem {
    pub sql: String,
    pub inputs: Inputs,
}

/// Rows of a table under another name, with its SQL types.
pub(super) fn rows_input(table: &Table, name: [&str; 3], rows: RecordBatch) -> (Input, RecordBatch) {
    let fields = rows.schema_ref().fields().iter().map(|field| table.spec.typed_field(field)).collect();
    (Input::Table(name.map(str::to_owned)), StructArray::new(fields, rows.into_parts().1, None).into())
}

impl<'a> Relation<'a> {
    /// The dataset and the name.
    pub(super) fn names(self) -> (&'a str, &'a str) {
        self.table.name.split_once('.').unwrap_or_default()
    }

    fn path(self) -> String {
        format!("{}.{}", quoted_name(self.names().0), quoted_name(self.names().1))
    }

    pub(super) fn column(self, name: &str) -> String {
        format!("{}.{}", self.dml.alias.as_deref().map_or_else(|| self.path(), quoted_name), quoted_name(name))
    }

    fn item(self, catalog: Option<&str>, inputs: Inputs) -> FromItem {
        let catalog = catalog.map(|catalog| format!("{}.", quoted_name(catalog))).unwrap_or_default();
        let alias = self.dml.alias.as_ref().map(|alias| format!(" as {}", quoted_name(alias))).unwrap_or_default();
        FromItem { sql: format!("{catalog}{}{alias}", self.path()), inputs }
    }

    /// The table, with other images of some rows. Without inputs, its query can be cached and distributed.
    pub(super) fn stored(self, changed: Vec<(Bytes, Option<Row>)>) -> Result<FromItem> {
        if changed.is_empty() && !self.table.key_schema().unsalted().iter().any(|part| part.hidden) {
            return Ok(self.item(None, Vec::new()));
        }
        Ok(self.item(Some(TARGET_CATALOG), vec![(Input::Target(self.table.id), overlay_of(self.table, changed)?)]))
    }

    /// A table that has only these rows.
    pub(super) fn only(self, rows: RecordBatch) -> FromItem {
        let (dataset, name) = self.names();
        self.item(Some(ROWS_CATALOG), vec![rows_input(self.table, [ROWS_CATALOG, dataset, name], rows)])
    }

    /// Existing rows, joined with the `excluded` rows of the same keys.
    pub(super) fn conflicting(self, existing: &[Row], excluded: &[Row]) -> Result<FromItem> {
        let FromItem { sql, mut inputs } = self.only(batch_of(self.table, existing)?);
        inputs.push(rows_input(self.table, EXCLUDED, batch_of(self.table, excluded)?));
        let equals = if self.table.key.iter().any(|part| part.codec.nullable) { "is not distinct from" } else { "=" };
        let same = |name: &String| format!("({} {equals} excluded.{})", self.column(name), quoted_name(name));
        let on = key_columns(self.table).iter().map(same).collect::<Vec<_>>().join(" and ");
        Ok(FromItem { sql: format!("{sql} join {} on {on}", EXCLUDED.map(quoted_name).join(".")), inputs })
    }
}
