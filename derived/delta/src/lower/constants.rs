//! Constant subplans: those that read no table, such as `VALUES`, a date spine or a recursion over literals.

use crate::error::Unsupported;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};

/// The table functions whose rows depend only on their arguments.
const PURE_FUNCTIONS: [&str; 2] = ["generate_series", "range"];

/// A description of a constant plan, which lists its literals. `None` if the plan reads a table or the clock.
pub(super) fn describe(plan: &LogicalPlan) -> Result<Option<String>> {
    let (mut recursions, mut parts) = (Vec::new(), Vec::new());
    let search = plan.apply_plans(|node| {
        match node {
            _ if crate::clock::is_clocked(node) => return Ok(TreeNodeRecursion::Stop),
            LogicalPlan::RecursiveQuery(query) => recursions.push(query.name.clone()),
            LogicalPlan::TableScan(scan) if scan.table_name.schema().is_some() => return Ok(TreeNodeRecursion::Stop),
            LogicalPlan::TableScan(scan) => match scan.table_name.table().split_once("()") {
                Some((function, _)) if PURE_FUNCTIONS.contains(&function.to_ascii_lowercase().as_str()) => {}
                Some((function, _)) => return Err(Unsupported::new(format!("it reads the table function {function}")).into()),
                None if recursions.iter().any(|name| name == scan.table_name.table()) => {}
                None => return Ok(TreeNodeRecursion::Stop),
            },
            _ => {}
        }
        parts.push(node.clone());
        Ok(TreeNodeRecursion::Continue)
    });
    if search? == TreeNodeRecursion::Stop {
        return Ok(None);
    }
    let mut description = "constant".to_owned();
    for expr in parts.iter().flat_map(LogicalPlan::expressions) {
        expr.apply(|part| {
            if let Expr::Literal(value, _) = part {
                description.push_str(&format!(" {value}"));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(Some(description))
}
