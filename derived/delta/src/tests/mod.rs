//! Differential tests: after every step, the maintained rows equal DataFusion's evaluation of the query.
//!
//! - `database` has tables in memory, and `view` maintains a query on them.
//! - `histories` changes three small tables at random. `shapes` runs written queries on them, and `generated` random ones.
//! - `reads` and `warehouse` count the rows that steps read. `guards` covers refusals, budgets and stamps.
//! - `time` has histories of events with a moving clock, late rows and large partitions.
//! - `state` covers the stored groups and top-k rows, and `eager_aggregation` the groups below a join.

mod database;
mod eager_aggregation;
mod generated;
mod guards;
mod histories;
mod reads;
mod shapes;
mod state;
mod time;
mod view;
mod warehouse;
