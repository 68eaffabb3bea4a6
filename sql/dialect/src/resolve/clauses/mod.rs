//! Binding of queries, clause by clause.
//!
//! - `query`: set operations, `VALUES` and `LIMIT`. `ctes` and `search_cycle`: `WITH`. `select`: the order of the other clauses.
//! - `tables`, `table_functions`, `joins` and `asof`: `FROM`.
//! - `select_list`, with the names from `implicit_names` and `repeated_names`.
//! - `grouping`: `GROUP BY` and `HAVING`. `ordering`: `ORDER BY` and `DISTINCT ON`.

mod asof;
mod ctes;
mod grouping;
mod implicit_names;
mod joins;
mod ordering;
mod query;
mod repeated_names;
mod search_cycle;
mod select;
mod select_list;
mod table_functions;
mod tables;

pub use implicit_names::column_name;
pub use repeated_names::name_repeated_columns;
