//! DDL: the text of a statement goes in, and a [`Ddl`] or a table spec comes out. Nothing here does I/O.
//!
//! The parser accepts only the clauses that Stele implements, so none is ignored. It does not recurse, and keeps queries as text.
//!
//! - `syntax` has the statements, and `cursor` reads their tokens.
//! - `statements`, `tables`, `constraints` and `types` parse them.
//! - `spec` applies `CREATE TABLE` and `ALTER TABLE` to a table spec, with `table_constraints` and `like`.
//! - `references` rewrites the table names in a query, and `column_names` names its columns. Both parse it, so they run in a worker.

mod column_names;
mod constraints;
mod cursor;
mod like;
mod references;
mod spec;
mod statements;
mod syntax;
mod table_constraints;
mod tables;
#[cfg(test)]
mod tests;
mod types;

pub use crate::grammar::quoted;
pub use column_names::with_aliases;
pub use cursor::check_database;
pub use like::like;
pub use references::{Replacement, replace_tables};
pub use spec::{alter_spec, new_spec, no_column, visible_columns};
pub use statements::{index_name, parse, parse_in};
pub use syntax::{Action, ColumnDefinition, ColumnType, Ddl, DefaultValue, Name, ObjectKind, OnCommit, Options, QueryObject};
