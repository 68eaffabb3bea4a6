//! Applies a session's time zone to a plan.
//!
//! [`localize`] converts casts and operators. This module first writes the other implicit conversions as casts, and refuses those
//! that have no such form.
//!
//! - `stored` carries the zone and other settings of a definition in its SQL.
//! - `scope` tells instants from local times.
//! - `relations` aligns the columns of set operations, joins, `VALUES` and subqueries.
//! - `expressions` converts operands, `arrays` the elements of arrays, and `offsets` computes the zone's offset.

mod arrays;
mod expressions;
mod offsets;
mod relations;
mod scope;
mod stored;

use crate::client::{SessionZone, localize};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use scope::Scope;
pub use stored::in_zone;
pub(crate) use stored::{EXACT_INTEGERS, Settings, take_settings, with_setting};

/// Rewrites a plan that has not been analyzed yet.
///
/// # Errors
/// For an unknown zone, and for a conversion that cannot name it.
pub fn apply(plan: LogicalPlan, name: &str, session: &SessionState) -> Result<LogicalPlan> {
    let zone = SessionZone::parse(name).map_err(crate::into_datafusion)?;
    // A changed type must reach the schema of every node above.
    let mut changed = false;
    let explicit = plan.transform_plans_up(|node| {
        let mut node = convert_expressions(node, zone, session)?;
        if zone != SessionZone::UTC {
            node.transformed |= relations::align(&mut node.data)?;
        }
        changed |= node.transformed;
        if changed { node.data.recompute_schema().map(Transformed::yes) } else { Ok(node) }
    })?;
    localize(explicit.data, name)
}

fn convert_expressions(node: LogicalPlan, zone: SessionZone, session: &SessionState) -> Result<Transformed<LogicalPlan>> {
    let (scope, names) = (Scope::of(&node)?, NamePreserver::new(&node));
    let convert = |expr: Expr| -> Result<Transformed<Expr>> {
        let name = names.save(&expr);
        let converted = expr.transform_down(|mut part| {
            let changed = expressions::convert(&mut part, &scope, zone, session)?;
            Ok(Transformed::new_transformed(part, changed))
        })?;
        Ok(if converted.transformed { converted.update_data(|expr| name.restore(expr)) } else { converted })
    };
    node.map_exprs(|expr| if matches!(expr, Expr::GroupingSet(_)) { expr.map_children(convert) } else { convert(expr) })
}
