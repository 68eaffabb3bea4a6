//! Dates, times, timestamps, intervals and time zones, with PostgreSQL's semantics in the session time zone UTC.
//!
//! - Values: `unit`, `calendar`, `interval`, `zone`, `fields`.
//! - Text: `input`, `interval_text`, `output`, `pattern`, `pattern_input`, `c_format`.
//! - Functions: `value` and `function` are the frame for `library`, `operators` and `casts`; also `aggregate` and `overrides`.
//! - Rewrites, in the order in which they run: `syntax`, `wall_clock`, `analyzer`, `lowering`.
//!   They share `ordering` and `walk`.
//! - `client`: text forms and other session time zones, for PostgreSQL clients.
//!
//! Incremental analysis matches these function names in analyzed plans: `date_trunc`, `date_bin`, `timezone`, `add_days`,
//! `subtract_days`, `time_difference`, `timestamp_series` and `timestamp_range`.

mod aggregate;
mod analyzer;
mod c_format;
mod calendar;
mod casts;
pub(crate) mod client;
mod fields;
mod function;
mod input;
mod interval;
mod interval_text;
mod library;
mod lowering;
mod operators;
mod ordering;
mod output;
mod overrides;
mod pattern;
mod pattern_input;
mod syntax;
mod unit;
mod value;
mod walk;
mod wall_clock;
mod zone;

use crate::parts::Parts;
pub(crate) use casts::{INSTANT, WALL_CLOCK, marked};
pub use client::session_zone::localize;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion::sql::sqlparser::ast::Statement;
pub(crate) use interval::Interval;
use std::sync::Arc;
pub(crate) use wall_clock::mark_local_references;
pub use wall_clock::{is_local_time, is_wall_clock};

/// A type whose literals denote a point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeType {
    /// `date`, which ignores a time of day and a zone.
    Date,
    /// `timestamp`, which ignores a zone.
    Timestamp,
    /// `timestamptz`.
    TimestampTz,
}

impl TimeType {
    /// The instant that a literal of this type denotes in a query whose time zone is UTC.
    ///
    /// # Errors
    /// As the cast of `text` to this type.
    pub fn instant(self, text: &str) -> common::Result<common::time::Micros> {
        let micros = match self {
            Self::Date => input::date(text)?.saturating_mul(unit::DAY),
            Self::Timestamp => input::wall_clock(text)?,
            Self::TimestampTz => input::instant(text)?,
        };
        Ok(common::time::Micros(micros))
    }
}

/// Adds the functions, planners and rules.
pub(crate) fn install(parts: &mut Parts) {
    parts.scalar_functions.extend(library::all().into_iter().map(ScalarUDF::from).chain(overrides::all()));
    parts.type_planners.push(Arc::new(casts::TimestampTypes));
    parts.expr_planners.push(Arc::new(operators::TemporalPlanner));
    parts.analyzer_rules.push(Arc::new(analyzer::ResolveTemporal));
    parts.lowering_rules.push(Arc::new(lowering::LowerTemporal));
}

/// The functions that rewrites put into plans, and that SQL cannot name.
pub(crate) fn internal_functions() -> Vec<ScalarUDF> {
    let single = vec![library::extract(), library::series(true), library::series(false), wall_clock::to_instant()];
    [single, operators::functions(), ordering::functions(), casts::functions(), client::session_zone::functions()]
        .into_iter()
        .flatten()
        .map(ScalarUDF::from)
        .collect()
}

/// As [`internal_functions`], for aggregates.
pub(crate) fn internal_aggregates() -> Vec<Arc<AggregateUDF>> {
    ["sum", "avg", "min", "max"].into_iter().filter_map(aggregate::interval_aggregate).collect()
}

/// Rewrites temporal syntax and the functions of other databases.
pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    syntax::rewrite(statement)
}
