//! Cell filters with the semantics of Bigtable's `RowFilter`: the cells of a row go in, and a list of cells comes out.
//!
//! - `named` gives stored cells their family names and qualifiers, and puts them in the order that filters see.
//! - `tree` is the [`Filter`], and `pattern` its regular expressions.
//! - `evaluate` applies a filter to a row.
//! - `pushdown` derives the columns, versions and timestamps that storage must read.

mod evaluate;
mod named;
mod pattern;
mod pushdown;
#[cfg(test)]
mod tests;
mod tree;

pub use evaluate::ReadStats;
pub use named::{NamedCell, NamedRow};
pub use pattern::Pattern;
pub use tree::Filter;
