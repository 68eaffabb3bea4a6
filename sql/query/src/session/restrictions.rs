//! The checks of statements that must not read a table under a policy.

use crate::table::TabletTable;
use access_policy::TableAccess;
use common::{Error, Result};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use sql_dialect::plan_traversal::PlanNode;

/// Refuses to analyze a query that reads a restricted table. Batch counts, memory and times of operators depend on hidden rows.
pub(super) fn check_analyze(plan: &LogicalPlan) -> Result<()> {
    if matches!(plan, LogicalPlan::Analyze(_)) && is_restricted(plan, |_| true) {
        return Err(Error::denied("EXPLAIN ANALYZE needs unrestricted read access to all tables of the query: use EXPLAIN"));
    }
    Ok(())
}

/// `row_security = off`, with which `pg_dump` makes sure that a dump has all rows.
pub(crate) fn refuse_row_policies(plan: &LogicalPlan) -> Result<()> {
    if is_restricted(plan, TableAccess::hides_rows) {
        return Err(Error::denied(
            "query would be affected by a row-level security policy: SET row_security = on, or run pg_dump --enable-row-security",
        ));
    }
    Ok(())
}

fn is_restricted(plan: &LogicalPlan, counts: fn(&TableAccess) -> bool) -> bool {
    let mut found = false;
    let walked = plan.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            found |= TabletTable::behind(&scan.source).is_some_and(|table| table.restriction().is_some_and(|access| counts(access)));
            found |= scan.source.get_logical_plan().is_some_and(|view| is_restricted(&view, counts));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found || walked.is_err()
}
