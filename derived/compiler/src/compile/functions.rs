//! Versions of SQL functions. One that gives other results after an upgrade changes the fingerprint of what uses it: `plan` names it,
//! and nothing is computed anew before somebody applies that.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::BTreeMap;

/// Functions whose results have changed since the first release, each with its version; all others are of version 1.
const FUNCTION_VERSIONS: &[(&str, u32)] = &[];

/// Those of them that a plan uses.
pub(super) fn revised(plan: &LogicalPlan) -> BTreeMap<String, u32> {
    used(plan, FUNCTION_VERSIONS)
}

fn used(plan: &LogicalPlan, versions: &[(&str, u32)]) -> BTreeMap<String, u32> {
    let calls = |expr: &Expr, name: &str| match expr {
        Expr::ScalarFunction(call) => call.name() == name,
        Expr::AggregateFunction(call) => call.func.name() == name,
        Expr::WindowFunction(call) => call.fun.name() == name,
        _ => false,
    };
    let is_used = |name: &str| {
        let stop_at =
            |expr: &Expr| Ok(if expr.exists(|e| Ok(calls(e, name)))? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue });
        plan.apply_plans(|node| node.apply_exprs(stop_at)).is_ok_and(|end| end == TreeNodeRecursion::Stop)
    };
    versions.iter().filter(|(name, _)| is_used(name)).map(|(name, version)| ((*name).to_owned(), *version)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::Planner;
    use super::*;
    use crate::testing::session;

    #[test]
    fn functions_are_found_wherever_they_are_called() {
        let planner = Planner::new(&session().unwrap());
        let sql = "select (select max(abs(m)) from (values (1)) w(m)), lag(n) over (order by n) from (values (2)) v(n)";
        let plans = planner.plan(&planner.read(sql, false).unwrap()).unwrap();
        let found = used(&plans.pruned, &[("abs", 2), ("lag", 3), ("max", 2), ("min", 2)]);
        assert_eq!(found.keys().collect::<Vec<_>>(), ["abs", "lag", "max"]);
    }

    #[test]
    fn the_list_is_of_this_release_of_datafusion() {
        assert!(datafusion::DATAFUSION_VERSION.starts_with("55."), "add the functions whose results its upgrade guide calls changed");
    }
}
