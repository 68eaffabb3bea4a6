//! SQL: its text, and its way to a plan. Wherever it runs, it is read here, in one dialect: PostgreSQL's, with what people bring
//! from other warehouses. What the planner lacks is written in what it has, or refused with what to write instead.
//!
//! Parts, one way: `chains`, `limits`, `dialect`, `patterns` → `defined` → `lists`, `refused`, `times` → `statement`; `laterals` → `predicates`; `text`.

mod chains;
mod dialect;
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

use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::optimizer::Optimizer;
pub(crate) use limits::MAX_SQL_BYTES;
pub use limits::STACK_BYTES;
pub use statement::{parse, refusal};
use std::sync::Arc;
pub use text::{RUN_TIME, WINDOW_END, WINDOW_START, at_run_time, bind, only};
pub(crate) use text::{placeholders, rename_tables, replace, within, without_clocks};

/// The rule before which [`predicates`] are looked at: it knows them in conditions alone.
const DECORRELATION: &str = "decorrelate_predicate_subquery";

/// The rules that sessions need beside DataFusion's for what [`parse`] lets through.
#[must_use]
pub fn with_rules(mut session: SessionStateBuilder) -> SessionStateBuilder {
    session.expr_planners().get_or_insert_default().insert(0, Arc::new(times::Lengths));
    let mut rules = Optimizer::new().rules;
    let at = rules.iter().position(|rule| rule.name() == DECORRELATION).unwrap_or_default();
    rules.insert(at, Arc::new(predicates::Values));
    session.with_analyzer_rule(Arc::new(laterals::Laterals)).with_optimizer_rules(rules)
}

/// Functions that are read as others, or refused with what to write, by name; a session should have none of them.
pub fn names() -> impl Iterator<Item = &'static str> {
    macros::names().chain(unsupported::names())
}
