//! Binding of expressions.
//!
//! - `expressions` walks an expression, and `calls` a function call.
//! - `references` finds the column that a name means, and `whole_rows` handles the names of tables.
//! - `windows` writes out named windows, and `sort_keys` the rows by which an aggregate sorts.
//! - `shadowed` renames the relations that a column hides from the planner, and `explicit` writes out the names of a stored query.

mod calls;
mod explicit;
mod expressions;
mod references;
mod shadowed;
mod sort_keys;
mod whole_rows;
mod windows;
