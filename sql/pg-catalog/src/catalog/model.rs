//! The description of a caller and of the tables that the caller may see.

use crate::types;

/// A dataset.
#[derive(Clone, Debug)]
pub struct Schema {
    /// Its name.
    pub name: String,
    /// Its description.
    pub comment: Option<String>,
}

/// A table, a view or a materialized view.
#[derive(Clone, Debug, Default)]
pub struct Relation {
    /// Its dataset.
    pub schema: String,
    /// Its name within the dataset.
    pub name: String,
    /// The SQL of a view, which is empty if the caller may not see it. `None` for a table.
    pub view_definition: Option<String>,
    /// Whether a view stores its rows.
    pub is_materialized: bool,
    /// The relations that a view reads, as `dataset.name`.
    pub view_inputs: Vec<String>,
    /// Its description.
    pub comment: Option<String>,
    /// The visible columns, in the order of `select *`.
    pub columns: Vec<Column>,
    /// The row key, as indexes into `columns`. Empty if the visible columns hold no unique key.
    pub primary_key: Vec<usize>,
    /// The declared secondary indexes on visible columns.
    pub indexes: Vec<Index>,
    /// Its `CHECK` constraints.
    pub checks: Vec<Check>,
    /// Whether the caller may insert, update and delete rows.
    pub writable: bool,
}

impl Relation {
    /// The caller's privileges.
    pub(crate) fn privileges(&self) -> &'static [&'static str] {
        if self.writable { &["INSERT", "SELECT", "UPDATE", "DELETE"] } else { &["SELECT"] }
    }
}

/// A secondary index of a [`Relation`].
#[derive(Clone, Debug)]
pub struct Index {
    /// Its name, which is unique within the relation.
    pub name: String,
    /// Positions in the relation's `columns`.
    pub columns: Vec<usize>,
    /// What it enforces.
    pub kind: IndexKind,
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    /// Nothing.
    Plain,
    /// Uniqueness.
    Unique,
    /// A `UNIQUE` constraint or a primary key.
    Constraint,
}

/// A `CHECK` constraint of a [`Relation`].
#[derive(Clone, Debug)]
pub struct Check {
    /// Its name.
    pub name: String,
    /// Positions in the relation's `columns`.
    pub columns: Vec<usize>,
    /// Its SQL.
    pub condition: String,
}

/// A column of a [`Relation`].
#[derive(Clone, Debug, Default)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The OID of a built-in PostgreSQL type.
    pub type_oid: u32,
    /// PostgreSQL's `atttypmod`, which is -1 for a type without parameters.
    pub type_modifier: i32,
    /// Whether it never holds NULL.
    pub not_null: bool,
    /// The SQL of its default.
    pub default: Option<String>,
    /// Whether its default is the next number of a counter.
    pub is_identity: bool,
    /// Whether such a column is `GENERATED ALWAYS`.
    pub is_always: bool,
    /// The start of its counter, if that is not 1.
    pub first_number: Option<i64>,
    /// The highest number that its counter may have given.
    pub last_number: Option<i64>,
    /// Its description.
    pub comment: Option<String>,
}

impl Column {
    /// The default as PostgreSQL prints it, which adds the type to a quoted literal.
    pub(super) fn default_expression(&self) -> Option<String> {
        let sql = self.default.as_ref()?;
        Some(if sql.ends_with('\'') { format!("{sql}::{}", types::format(self.type_oid, -1)) } else { sql.clone() })
    }
}

/// The caller, who is the only role in the catalogs.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The value of `current_user`.
    pub user: String,
    /// The value of `current_database()`.
    pub database: String,
    /// Whether the caller is an administrator.
    pub is_superuser: bool,
}
