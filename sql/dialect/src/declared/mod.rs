//! Declared types: the SQL types of stored columns in a plan.
//!
//! A scan has the Arrow types of the stored columns, so that key ranges, orders and aggregates reach the tablets. Rules that depend on the
//! SQL type trace a value back to its scan.
//!
//! - `tables` attaches the types to a table, and casts the few columns whose Arrow type differs.
//! - `jsonb` normalizes the documents of other writers where their text shows.
//! - `results` finds the type of a computed column.
//! - `text` rewrites the expressions that print a `numeric`, or compare a `char(n)`.

mod jsonb;
mod results;
mod tables;
mod text;

pub(crate) use results::loses_padding;
pub use results::{result_type, stored_result_type};
pub use tables::{Annotations, annotations, in_memory, with_casts};
pub(crate) use tables::{primary_key, source};

use crate::plan_traversal::PlanNode;
use crate::trace::declared_type;
use common::schema::SqlType;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;

/// Applies the types of its tables to a plan that has not been analyzed. A plan of other tables stays as it is.
pub(crate) fn apply(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let (mut has_text, mut has_local_times, mut has_jsonb) = (false, false, false);
    plan.apply_plans(|node| {
        for ty in (0..node.schema().fields().len()).filter_map(|at| declared_type(node, at)) {
            has_text |= matches!(ty, SqlType::Numeric(_) | SqlType::Char(_));
            has_local_times |= matches!(ty, SqlType::Timestamp(_));
            has_jsonb |= ty == SqlType::Jsonb;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let plan = if has_local_times { crate::temporal::mark_local_references(plan)? } else { plan };
    let plan = if has_jsonb { jsonb::rewrite(plan, session)? } else { plan };
    if has_text || has_local_times { text::rewrite(plan, session) } else { Ok(plan) }
}
