//! `EXCEPT ALL` and `INTERSECT ALL`. Equal rows are numbered on both sides, and the number becomes one more join key.
//!
//! The syntax rewrite drops `ALL` and gives the operands the aliases below, because it does not know their columns.

use super::plans::{column, columns, number_rows, project, rejoin};
use crate::plan_traversal::PlanNode;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::logical_plan::{Distinct, Join};
use datafusion::optimizer::AnalyzerRule;

/// The alias of the left operand.
pub(super) const LEFT: &str = "__multiset_left";
/// The alias of the right operand.
pub(super) const RIGHT: &str = "__multiset_right";
const LEFT_NUMBER: &str = "__left_copy";
const RIGHT_NUMBER: &str = "__right_copy";

/// Whether this is the alias of a `row_number` that numbers the equal rows of an operand. Their order cannot change the result.
#[must_use]
pub fn is_copy_number(alias: &str) -> bool {
    alias.starts_with(LEFT_NUMBER) || alias.starts_with(RIGHT_NUMBER)
}

/// Analyzer rule that turns a marked set operation into a multiset operation.
#[derive(Debug)]
pub(super) struct NumberDuplicates;

impl AnalyzerRule for NumberDuplicates {
    fn name(&self) -> &str {
        "number_duplicates"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_plans_up(|node| match &node {
            LogicalPlan::Join(join) if is_marked(&join.right) => number(join).map(Transformed::yes),
            _ => Ok(Transformed::no(node)),
        })?;
        Ok(rewritten.data)
    }
}

fn is_marked(operand: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(projection) = operand else { return false };
    matches!(projection.input.as_ref(), LogicalPlan::SubqueryAlias(alias) if alias.alias.table() == RIGHT)
        && !projection.schema.has_column_with_unqualified_name(RIGHT_NUMBER)
}

fn number(join: &Join) -> Result<LogicalPlan> {
    let LogicalPlan::Distinct(Distinct::All(left)) = join.left.as_ref() else {
        return internal_err!("the left operand of a set operation is not distinct");
    };
    let numbered = |rows: &LogicalPlan, name: &str| number_rows(rows.clone(), columns(rows), Vec::new(), name);
    let mut keyed = join.clone();
    keyed.on.push((column(LEFT_NUMBER), column(RIGHT_NUMBER)));
    let joined = rejoin(&keyed, numbered(left, LEFT_NUMBER)?, numbered(&join.right, RIGHT_NUMBER)?, Vec::new())?;
    project(joined, columns(left))
}
