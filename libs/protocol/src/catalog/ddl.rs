//! The records of SQL DDL: schemas, the sequences of serial columns, and the project files that declare raw tables.

use super::Catalog;
use crate::environment;
use common::ids::TableId;
use common::schema::{Origin, Table};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The schema that always exists.
pub const DEFAULT_SCHEMA: &str = "public";
/// The key prefix of the [`SchemaRecord`]s. The schema's name follows.
pub const SCHEMAS: &str = "schema/";

/// A schema that exists even without tables.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SchemaRecord {
    /// Its comment.
    pub description: Option<String>,
}

/// The project file that last declared a raw table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The project, if it has a name.
    pub origin: Option<Origin>,
    /// Relative to the project.
    pub file: String,
}

/// The key prefix of the records that the master deletes with a table.
#[must_use]
pub fn table_prefix(table: TableId) -> String {
    format!("table/{table}/")
}

/// The key of a table's [`Declaration`].
#[must_use]
pub fn declaration_key(table: TableId) -> String {
    table_prefix(table) + "declaration"
}

/// The key of the turn that numbered loads of a table take.
#[must_use]
pub fn load_turn_key(table: TableId) -> String {
    table_prefix(table) + "load-turn"
}

/// Whether a key is a [`load_turn_key`].
#[must_use]
pub fn is_load_turn_key(key: &str) -> bool {
    key.starts_with("table/") && key.split('/').nth(2) == Some("load-turn")
}

/// The key of the first unreserved number of a serial column. It survives renames.
#[must_use]
pub fn sequence_key(table: &Table, column: &str) -> Option<String> {
    let of_part = table.key_part(column).map(|(position, _)| format!("key{position}"));
    let place = of_part.or_else(|| Some(table.column(column)?.id.to_string()))?;
    Some(format!("{}sequence/{place}", table_prefix(table.id)))
}

/// Whether a record is a [`Sequence`].
#[must_use]
pub fn is_sequence_key(key: &str) -> bool {
    key.starts_with("table/") && key.split('/').nth(2) == Some("sequence")
}

/// The record of a serial column.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Sequence {
    /// Changes when the sequence restarts, which voids all reserved blocks.
    pub epoch: u64,
    /// The first unreserved number.
    pub next: i64,
    /// Makes each write distinct, because a write of the present value always succeeds.
    pub nonce: u64,
    /// Whether it comes from a backup, whose rows may have later numbers.
    #[serde(default)]
    pub is_restored: bool,
}

impl Catalog {
    /// The schemas of production with their comments: the default one, the created ones, and the datasets of tables.
    #[must_use]
    pub fn schemas(&self) -> BTreeMap<String, Option<String>> {
        let tables = self.tables.iter().filter(|table| environment::of(&table.name).is_empty());
        let implicit = tables.filter_map(|table| table.name.split('.').next()).chain([DEFAULT_SCHEMA]);
        let mut schemas: BTreeMap<_, _> = implicit.map(|name| (name.to_owned(), None)).collect();
        for record in self.records_under(SCHEMAS) {
            schemas.insert(record.key[SCHEMAS.len()..].to_owned(), record.parse::<SchemaRecord>().unwrap_or_default().description);
        }
        schemas
    }

    /// Whether it is one of [`Self::schemas`].
    #[must_use]
    pub fn has_schema(&self, name: &str) -> bool {
        let has_table = self.tables.in_dataset(name).next().is_some_and(|table| environment::of(&table.name).is_empty());
        has_table || name == DEFAULT_SCHEMA || self.record(&format!("{SCHEMAS}{name}")).is_some()
    }

    /// The manager of a table. `None` for a project without a name, and for a raw table that nothing declares.
    #[must_use]
    pub fn origin_of(&self, name: &str) -> Option<Origin> {
        let table = self.table(name)?;
        table.spec.origin.clone().or_else(|| self.declaration(table.id)?.origin)
    }

    /// The project file that declares a raw table.
    #[must_use]
    pub fn declaration(&self, table: TableId) -> Option<Declaration> {
        self.record(&declaration_key(table))?.parse().ok()
    }
}
