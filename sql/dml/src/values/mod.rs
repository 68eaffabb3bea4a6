//! The values of statements, with PostgreSQL's text formats and assignment casts.
//!
//! - `datum` is a value from a client or a query. `array` and `numeric` have the details of those two formats.
//! - `assign` converts a datum to the type of a table's column.
//! - `columns` reads datums from Arrow arrays, and `json` writes the nested values that have no PostgreSQL type.

mod array;
mod assign;
mod columns;
mod datum;
mod json;
pub mod numeric;
#[cfg(test)]
mod tests;

pub use array::quote_element;
pub(crate) use assign::{assign_declared, check_assignable, is_rounded, keep_real_digits};
pub(crate) use columns::{array_bytes, from_arrow};
pub use columns::{cast, conform, datums, datums_of, rows_of, stored_array};
pub use datum::{Datum, MICROS_PER_DAY, parse_bool};
