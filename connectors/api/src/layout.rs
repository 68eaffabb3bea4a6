//! The schemas of source tables.

use common::value::ValueType;

/// The JSON column that holds the whole document of a MongoDB collection or a Kafka topic. Paths that start at no other column start
/// here. Stele stores it without the paths that became columns.
pub const DOCUMENT_COLUMN: &str = "_rest";

/// The columns of a source table, in the order of its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// All columns that the log carries.
    pub columns: Vec<SourceColumn>,
    /// The names of the key columns. If it is empty, the source file chooses the key, and the driver sends no `Insert`.
    pub key: Vec<String>,
    /// Whether two rows can share a key within a transaction. Every update and delete then needs the complete old row.
    pub deferred_key: bool,
}

/// A column of a source table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceColumn {
    /// Its name at the source.
    pub name: String,
    /// An identifier that survives a rename, if the database has one.
    pub id: Option<String>,
    /// The type of its cells. It holds every ordinary value without loss.
    pub ty: ValueType,
    /// A text that changes if DDL may have rewritten the values, such as the column's number and native type. A change copies the
    /// table again.
    pub revision: String,
    /// Whether adding the column may have given values to existing rows, as a default does. If so, the table is copied again.
    pub backfilled: bool,
}

impl SourceColumn {
    /// A column without a revision, which may have been backfilled.
    pub fn new(name: impl Into<String>, ty: ValueType) -> Self {
        Self { name: name.into(), id: None, ty, revision: String::new(), backfilled: true }
    }
}

/// A proposed entry of a source file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveredTable {
    /// The value of `from`, such as `public.orders`.
    pub name: String,
    /// The key, as names among `columns`.
    pub key: Vec<String>,
    /// Column names or dotted paths, with their types.
    pub columns: Vec<(String, ValueType)>,
    /// The decimal columns whose values can have more places than their proposed type.
    pub rounded: Vec<String>,
    /// Why the table cannot be captured, if it cannot.
    pub obstacle: Option<String>,
}
