//! The SQL engine: DataFusion with table providers that scan tablets. SQL goes into [`Sql`], and Arrow record batches come out.
//!
//! The modules are:
//!
//! - `session` sets up sessions and runs statements. `memory` is their memory pool, and `error` translates their errors.
//! - `catalog` resolves table names, and `versions` fixes the version of each table that a session reads.
//! - `table` is the table provider, and `exec` is its scan operator. `system` has the virtual system tables.
//! - [`authorization`] decides which tables, columns and rows a principal may read.
//! - `stored_view` plans deployed views.
//! - `filter_pushdown`, `row_predicates` and `time_predicates` do predicate pushdown. `residual` restores inexact filters.
//! - `plan_cache` keeps the optimized plans of repeated and prepared statements.
//! - `planner` applies the final rewrites, including `partial_aggregate` and `day_truncation`.
//! - `statistics` estimates row counts and orders joins. `runtime_filter` sends join keys to tablet scans.
//! - `shared_subplans` evaluates a repeated subquery once.
//! - [`distributed`] executes statements, and spreads the large ones over the stage workers.
//! - `fast_path` and `wide` reduce planning time for small runs and for wide tables.
//! - [`client`] describes and runs the prepared statements of SQL drivers.
//! - [`lookup`] answers key lookups without planning.
//! - [`keyed`] finds rows by the row key or through an index, for delta runs, filters and joins.
//! - [`series`] reads the series of metrics tables for the Prometheus APIs.
//! - [`spill`] holds the files of operators that exceed their memory. `bounded_memory` replaces the operators that cannot spill.
//! - [`metrics`] counts queries, plans and busy workers.
//! - [`functions`] adds JSON and time functions.
//! - [`isolation`] runs user SQL in worker processes, which [`process`] starts and limits.

/// Implements an `async_trait` method of DataFusion by an inherent method that returns a boxed future.
///
/// Under the lifetime bounds that `async_trait` generates, the compiler cannot cache its proof that a plan or an expression is `Send`.
/// Each method then takes several seconds to check. The inherent method has no such bounds.
macro_rules! delegate_async {
    (scan = $target:ident) => {
        delegate_async! {
            fn scan<'s, 'p, 'f>(session: &'s dyn Session, projection: Option<&'p Vec<usize>>, filters: &'f [Expr], limit: Option<usize>)
                -> datafusion::common::Result<Arc<dyn ExecutionPlan>> = $target
        }
    };
    (fn $name:ident<$($lifetime:lifetime),*>($($argument:ident: $ty:ty),*) -> $output:ty = $target:ident) => {
        fn $name<'this, $($lifetime,)* 'future>(&'this self, $($argument: $ty),*) -> futures::future::BoxFuture<'future, $output>
        where
            'this: 'future,
            $($lifetime: 'future,)*
            Self: 'future,
        {
            self.$target($($argument),*)
        }
    };
}

pub mod authorization;
mod bounded_memory;
mod catalog;
pub mod client;
mod day_truncation;
#[cfg(test)]
mod dialect_tests;
pub mod distributed;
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
pub mod keyed;
pub mod lookup;
mod memory;
pub mod metrics;
mod partial_aggregate;
mod plan_cache;
mod planner;
pub mod process;
mod residual;
mod row_predicates;
mod runtime_filter;
pub mod series;
mod session;
mod shared_subplans;
pub mod spill;
mod statistics;
mod stored_view;
mod system;
mod table;
mod time_predicates;
mod versions;
mod wide;
#[cfg(test)]
mod wide_tests;

pub use bounded_memory::{Attempt, Footprint, batch_bytes};
pub use distributed::stage_service;
pub use error::from_datafusion;
pub use exec::{ROWS_EXAMINED, ROWS_SCANNED, count_tablet_cpu};
pub use fast_path::enable_fast_path;
pub use memory::fit_merge_reservation;
pub use planner::plan_for_run;
pub use session::{SessionTemplate, Sql, plan, session_with, session_without_tables};
pub use stored_view::stored_tables;
