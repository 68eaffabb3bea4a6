//! SQL front end: text in, a statement for DataFusion's planner out. Queries and definitions are both parsed here.
//!
//! The dialect is PostgreSQL's, with common extensions from other warehouses. A construct that DataFusion lacks is rewritten, or
//! rejected with a suggested alternative.
//!
//! - `statement`: the entry point, [`parse`].
//! - `limits`, `chains`: bound a statement's size and depth, and rebalance long `AND` and `OR` chains.
//! - `macros`, `patterns`, `lists`, `times`: rewrite functions, date patterns, table functions and time expressions.
//! - `unsupported`: rejected constructs.
//! - `laterals`, `predicates`: plan rules for lateral subqueries, and for `EXISTS` and `IN` as values.
//! - `text`: placeholders, and wrappers around SQL text.
//! - `views`: inlines views into SQL text.

mod chains;
mod laterals;
mod limits;
mod lists;
mod macros;
mod patterns;
mod predicates;
mod statement;
mod text;
mod times;
mod unsupported;
mod views;

pub use crate::messages::{is_planner_fault, is_unterminated, line_and_column, reason_of, refusal};
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::optimizer::Optimizer;
pub use limits::MAX_SQL_BYTES;
pub use limits::STACK_BYTES;
pub(crate) use statement::lower;
pub use statement::parse_as_written;
pub use statement::{parse, parse_with};
use std::sync::Arc;
pub(crate) use text::offset_of;
pub use text::{RUN_TIME, WINDOW_END, WINDOW_START, at_run_time, bind, only};
pub use text::{placeholders, rename_tables, replace, within, without_clocks, without_semicolon};
pub use views::{redirect_views, with_views};

/// The rule before which [`predicates`] are looked at: it knows them in conditions alone.
const DECORRELATION: &str = "decorrelate_predicate_subquery";

/// The rules that sessions need beside DataFusion's for what [`parse`] lets through.
#[must_use]
pub fn with_rules(mut session: SessionStateBuilder) -> SessionStateBuilder {
    session.expr_planners().get_or_insert_default().insert(0, Arc::new(times::IntervalComparisonPlanner));
    let mut rules = Optimizer::new().rules;
    let at = rules.iter().position(|rule| rule.name() == DECORRELATION).unwrap_or_default();
    rules.insert(at, Arc::new(predicates::DecorrelateProjections));
    session.with_analyzer_rule(Arc::new(laterals::InlineLaterals)).with_optimizer_rules(rules)
}
