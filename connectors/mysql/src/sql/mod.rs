//! The SQL of query events. It is read for keywords and names only, so it needs no grammar of either dialect.
//!
//! - `parser` has the tokens, and `statement` classifies a statement.
//! - `alter` judges the clauses of ALTER TABLE, and `column_type` compares the types of columns.
//! - `dml` finds the tables that a change in statement format writes.

mod alter;
mod column_type;
mod dml;
mod parser;
mod statement;

pub(crate) use alter::{Caveat, ColumnDefinition};
pub(crate) use column_type::{ColumnType, charset_of};
pub(crate) use dml::Dml;
pub(crate) use statement::{SqlMode, Statement};
