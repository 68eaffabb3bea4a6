//! The parser of the statements that a session runs itself. Queries and expressions stay text, for a query worker to parse.
//!
//! It runs in the gateway, so it takes linear time and bounded depth. sqlparser gives neither, and lacks several of these forms.
//!
//! - `command` parses a statement, with `settings` for `SET` and `copy` for `COPY`. The lexer and DML are in [`sql_dml::syntax`].
//! - `subscribe` parses `SUBSCRIBE`, which stands where a query can.
//! - `position` locates a syntax error in the query text.

mod command;
mod copy;
mod position;
mod settings;
mod subscribe;
#[cfg(test)]
mod tests;

pub(crate) use command::{Command, Control, Fetch, parse};
pub(crate) use copy::CopyFrom;
pub(crate) use position::locate;
pub(crate) use settings::Assignment;
pub(crate) use sql_dml::syntax::{Operand, TableName, parameter_count, statements};
pub(crate) use subscribe::Subscribe;
