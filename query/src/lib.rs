//! SQL over the cluster: `DataFusion` with tables that are tablets.
//!
//! Parts, one way: `functions`, `error`, `fast_path`, `days`, `times`, `memory`, `wide` → `conditions` → `filters` → `exec` → `table`, `system` → `partial` → `planner`,
//! `catalog` → [`Sql`].

mod catalog;
mod day_truncation;
#[cfg(test)]
mod dialect_tests;
mod error;
mod exec;
#[cfg(test)]
mod failover_tests;
mod fast_path;
mod filter_pushdown;
#[cfg(test)]
mod filter_pushdown_tests;
pub mod functions;
pub mod isolation;
mod memory;
mod partial_aggregate;
mod planner;
pub mod process;
mod residual;
mod row_predicates;
mod session;
mod system;
mod table;
mod time_predicates;
mod versions;
mod wide;
#[cfg(test)]
mod wide_tests;

pub use error::from_datafusion;
pub use exec::ROWS_SCANNED;
pub use fast_path::plan_briefly;
pub use planner::plan_for_run;
pub use session::{SessionTemplate, Sql, plan, session_with, session_without_tables};
