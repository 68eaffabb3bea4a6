//! `ASOF JOIN`: joins each left row with the nearest right row of the same key.
//!
//! Up to the optimizer, it is an inner or left join with a marker in its condition. It then becomes a window function over the union of
//! both sides, so it spills, runs on stage workers and is maintained as any window function is.
//!
//! - `condition` finds and checks the keys and the inequality.
//! - `rules` builds the window, and pushes predicates into its left side.
//! - `function` finds the matches within one key.

mod condition;
mod function;
mod rules;

use crate::parts::Parts;
pub(crate) use condition::MARKER;
pub use condition::is_asof_join;
use datafusion::logical_expr::{Join, JoinType};
pub(crate) use function::row_function;
pub use function::{ASOF_ROW, AsofIndex};
pub(super) use rules::push_into_left;
use std::sync::Arc;

/// The join type that tells which input rows an output row depends on.
///
/// An inner `ASOF JOIN` counts as a left join, because its match also depends on the right rows that were not chosen.
#[must_use]
pub fn dependency_join_type(join: &Join) -> JoinType {
    if is_asof_join(join) { JoinType::Left } else { join.join_type }
}

/// No other rule may move the conditions of the join, so these rules come first.
pub(super) fn install(parts: &mut Parts) {
    parts.scalar_functions.push(crate::marker::function(MARKER));
    parts.analyzer_rules.insert(0, Arc::new(condition::CheckAsofJoins));
    parts.lowering_rules.insert(0, Arc::new(rules::LowerAsofJoins));
    parts.final_rules.push(Arc::new(rules::MergeAsofCalls));
}
