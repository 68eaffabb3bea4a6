//! The parser of DML. Queries and expressions stay text, for a query worker to parse.
//!
//! It runs in the gateway, so it takes linear time and bounded depth. sqlparser gives neither.
//!
//! - `cursor` is the base of the parsers.
//! - `tree` defines a statement, and `parser` reads it.
//! - `operand` parses values, and `key_condition` the condition of a `DELETE` by key.
//! - `nested` finds the writes inside `WITH`, and `sequences` reads `SELECT setval(…)`.
//! - `row_locks` finds the tables of `SELECT … FOR UPDATE`.

mod cursor;
pub(crate) mod key_condition;
mod nested;
mod operand;
mod parser;
pub(crate) mod row_locks;
mod sequences;
#[cfg(test)]
mod tests;
mod tree;

pub use cursor::{Cursor, TableName};
pub(crate) use key_condition::Equality;
pub use operand::Operand;
pub(crate) use operand::Term;
pub use parser::{has_row_lock, is_dml};
pub use sql_dialect::lexer::{Kind, Token, parameter_count, quoted_name, statements, tokens};
pub(crate) use tree::{Action, Body, Clause, ConflictTarget, Insert, Modify, Scope, SetSequence, Source, nested_name, nested_rows};
pub use tree::{Dml, Verb};
