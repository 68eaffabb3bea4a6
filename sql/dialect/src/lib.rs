//! PostgreSQL's SQL semantics on DataFusion. A session gives PostgreSQL's answer to a query, or an error.
//!
//! - `parts` collects what the other modules add to a session.
//! - [`parse`]: SQL text to a statement, for queries and definitions.
//! - [`ddl`]: parses `CREATE`, `ALTER` and the other DDL statements, and turns them into table specs.
//! - [`resolve`]: resolves names and types by PostgreSQL's rules, and plans the statement.
//! - `grammar`: the parser dialect, operator precedence, and syntax that the planner lacks.
//! - `numeric`: overflow checks, decimals, casts between numbers, and numeric aggregates.
//! - `temporal`: timestamps, dates, intervals and time zones.
//! - `relational`: subqueries, joins, grouping sets, and three-valued logic.
//! - `functions`: text, JSON, list and aggregate functions, and the function names of other databases.
//! - `sets`: `ARRAY(SELECT …)`, correlated `VALUES` and `median`.
//! - `frames`: window frames, and `FETCH … WITH TIES`.
//! - `rollup`: the time series aggregates `rollup_agg` and `counter_increase`.
//! - `session_values`: `current_user` and the other session information functions.
//! - [`client`]: text forms, session time zones and column types for PostgreSQL clients.
//! - [`declared`]: the SQL types of stored columns. [`time_zone`] applies the zone of a session or a definition.
//! - `zoned_literals`: fixes the instants that a view names.
//! - [`scalar`]: builds a scalar function from closures.
//! - `trace`: follows a value to its sources.
//! - `marker`: calls that carry syntax through DataFusion's planner.
//! - `error`: raises an error with a reason inside DataFusion.
//! - `messages`: the reasons and plain messages of DataFusion's own errors.
//! - [`traversal`], [`plan_traversal`]: visit syntax trees, and plans with their expressions.
//! - `inventory`: lists every function, so that a plan can be sent to another process.
//! - `deviations`: finds the constructs whose values can still differ from PostgreSQL's, for the linter and for notices.

pub mod client;
pub mod ddl;
pub mod declared;
mod deviations;
mod error;
mod frames;
mod functions;
mod grammar;
mod inventory;
pub mod lexer;
#[cfg(test)]
mod logic_tests;
mod marker;
mod messages;
mod numeric;
pub mod parse;
mod parts;
pub mod plan_traversal;
mod random;
mod relational;
pub mod resolve;
mod rollup;
pub mod scalar;
mod session_values;
mod sets;
mod temporal;
#[cfg(test)]
mod testing;
pub mod time_zone;
mod trace;
pub mod traversal;
mod zoned_literals;

use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;
pub use deviations::{ASSIGNED_ROW, DEVIATIONS, Deviation, deviations};
pub use error::{into_datafusion, wrapped_error};
pub use grammar::{WarehouseDialect, take_system_times};
pub use inventory::Inventory;
pub use numeric::{
    ExactFloatSum, ExactMoments, exact_float_sum, exact_moments_state, exact_sum_state, exact_variance, fixed_type, functions_of_type,
    is_exact_sum, is_exact_variance, make_sums_exact,
};
use parts::Parts;
pub use relational::{ASOF_ROW, AsofIndex, HidePropertiesExec, dependency_join_type, expand_grouping_sets, is_asof_join, is_copy_number};
pub use rollup::merging_rollups;
pub use session_values::{SessionValues, bind_session};
pub use temporal::TimeType;
pub use zoned_literals::with_offsets;

/// The only value of `sql_version`, in requests, projects and compiled definitions.
pub const SQL_VERSION: u8 = 2;

/// Checks the `sql_version` of a request or a project.
///
/// # Errors
/// `InvalidArgument` for any other than [`SQL_VERSION`].
pub fn check_version(version: Option<u8>) -> common::Result<()> {
    match version {
        None | Some(SQL_VERSION) => Ok(()),
        Some(other) => Err(common::Error::invalid(format!(
            "SQL version {other} is not supported: remove the setting, and check the results, which then have PostgreSQL's semantics"
        ))),
    }
}

/// Gives a session PostgreSQL's semantics. Call it last, after the session has its configuration, functions and rules.
#[must_use]
pub fn install(session: SessionStateBuilder) -> SessionStateBuilder {
    parts().add_to(session)
}

fn parts() -> Parts {
    let mut parts = Parts::default();
    for install in [sets::install, relational::install, temporal::install, functions::install, numeric::install, rollup::install] {
        install(&mut parts);
    }
    frames::install(&mut parts);
    parts
}

/// Rewrites a resolved statement for DataFusion's planner.
///
/// # Errors
/// `InvalidArgument` for an unsupported construct. The message names an alternative.
fn rewrite(statement: &mut Statement) -> common::Result<()> {
    grammar::rewrite(statement)?;
    let rewrites = [
        sets::rewrite,
        relational::rewrite,
        grammar::distinct_sets,
        functions::rewrite,
        temporal::rewrite,
        frames::rewrite,
        numeric::rewrite,
        relational::finish,
        sets::finish,
    ];
    rewrites.iter().try_for_each(|rewrite| rewrite(statement))
}

// This dependency only selects features.
use workspace_hack as _;
