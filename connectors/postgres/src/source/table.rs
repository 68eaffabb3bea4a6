//! Descriptions of tables, as `catalog.sql` gives them.

use super::values::BaseType;
use connector_api::{Layout, SourceColumn};
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
pub(super) struct Table {
    pub oid: u32,
    /// `schema.table`, as source files write it.
    pub name: String,
    /// The name for statements.
    pub quoted: String,
    pub is_partitioned: bool,
    pub is_inherited: bool,
    pub is_readable: bool,
    pub is_owned: bool,
    /// Whether row-level security applies to the user.
    pub hides_rows: bool,
    /// The highest column number, dropped columns included.
    pub last_column: i16,
    /// What publishes the table, and then each table above it: the OID of an entry, 0 for nothing, -1 for a filter.
    pub entries: Vec<i64>,
    /// Set if a schema publishes the table, or one above it. It changes whenever that table moves into the schema.
    pub placement: Option<u64>,
    /// Whether the publication names the table itself. PostgreSQL then refuses to make it unlogged.
    pub is_listed: bool,
    pub key: Option<Key>,
    pub columns: Vec<Column>,
    /// The table and its partitions at all levels.
    pub nodes: Vec<Node>,
    /// The enums and composite types in its columns, at any depth.
    pub types: Vec<UserType>,
    /// The entry through which the publication sends all its changes under its own name.
    #[serde(skip)]
    pub member: Option<i64>,
    /// The kinds of generated columns that forbid updates under `REPLICA IDENTITY FULL`, because they are not published.
    #[serde(skip)]
    pub forbidden: &'static [Generated],
}

#[derive(Debug, Deserialize)]
pub(super) struct Key {
    pub names: Vec<String>,
    pub is_deferred: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Generated {
    Stored,
    Virtual,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Column {
    pub name: String,
    pub number: i16,
    /// The type's OID and modifier.
    pub declared: (u32, i32),
    /// The transaction that last changed its catalog row.
    pub version: u32,
    pub generated: Option<Generated>,
    /// A hash of its enum's labels.
    pub labels: Option<String>,
    /// Whether rows that are older than the column have a value in it without a rewrite.
    pub is_filled: bool,
    #[serde(skip)]
    pub base: BaseType,
    /// Only a generated column can be left out.
    #[serde(skip)]
    pub is_captured: bool,
}

/// A table or a partition.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Node {
    pub oid: u32,
    pub quoted: String,
    /// It equals `oid` until the first rewrite or `TRUNCATE`.
    pub file: u32,
    /// Whether it holds rows.
    pub is_leaf: bool,
    pub is_logged: bool,
    /// The transaction that made it a partition.
    pub link: u32,
    /// Whether it has been a partition since it was created.
    pub is_born: bool,
    /// `REPLICA IDENTITY FULL`.
    pub logs_rows: bool,
    /// Otherwise, the columns of its replica identity.
    pub identity: Vec<String>,
    pub generated: Vec<Generated>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct UserType {
    pub oid: u32,
    pub is_enum: bool,
    /// Whether it occurs inside a composite type or a range.
    pub is_nested: bool,
    /// The OIDs and labels of an enum, or the numbers and type OIDs of attributes. They ascend.
    pub parts: Vec<(u32, String)>,
}

impl Table {
    /// The table with its partitions, but without tables that inherit from it.
    pub fn own_rows(&self) -> String {
        if self.is_partitioned { self.quoted.clone() } else { format!("only {}", self.quoted) }
    }

    pub fn key_names(&self) -> &[String] {
        self.key.as_ref().map(|key| key.names.as_slice()).unwrap_or_default()
    }

    pub fn captured(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.is_captured)
    }

    /// The partitions that hold rows, or the table itself.
    pub fn leaves(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_leaf)
    }

    /// Whether it works only if the publication has stored generated columns.
    pub fn needs_generated(&self) -> bool {
        self.captured().any(|column| column.generated.is_some())
            || self.leaves().any(|leaf| leaf.logs_rows && leaf.generated.contains(&Generated::Stored))
    }

    /// A revision counts only for a table that has no origin yet.
    pub fn layout(&self) -> Layout {
        let described = |column: &Column| SourceColumn {
            name: column.name.clone(),
            id: Some(format!("{}:{}", self.oid, column.number)),
            ty: column.base.value_type(),
            revision: format!("{}:{}{}", self.oid, column.version, column.labels.as_ref().map_or(String::new(), |hash| format!(":{hash}"))),
            backfilled: column.is_filled || column.generated.is_some(),
        };
        let deferred_key = self.key.as_ref().is_some_and(|key| key.is_deferred);
        Layout { columns: self.captured().map(described).collect(), key: self.key_names().to_vec(), deferred_key }
    }
}
