//! Rejects volatile functions in correlated subqueries, and in a CTE that is read twice.
//!
//! PostgreSQL runs such a subquery for each outer row. Decorrelation runs it once for all rows with equal outer values.
//! PostgreSQL runs such a CTE once, and DataFusion runs it for each reader.

use crate::plan_traversal::{PlanNode, TreeNode};
use crate::random::RANDOM_FUNCTIONS;
use crate::traversal::{visit_expressions, visit_relations};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName, Query};
use std::ops::ControlFlow;

/// The analyzer checks the subqueries in expressions. The optimizer checks the lateral subqueries that the analyzer has not inlined.
#[derive(Debug)]
pub(super) struct RejectVolatile;

impl AnalyzerRule for RejectVolatile {
    fn name(&self) -> &str {
        "reject_volatile_subqueries"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.apply_plans(|node| node.apply_subplans(check))?;
        Ok(plan)
    }
}

impl OptimizerRule for RejectVolatile {
    fn name(&self) -> &str {
        "reject_volatile_laterals"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        plan.apply_plans(check)?;
        Ok(Transformed::no(plan))
    }
}

fn check(node: &LogicalPlan) -> Result<TreeNodeRecursion> {
    let LogicalPlan::Subquery(query) = node else { return Ok(TreeNodeRecursion::Continue) };
    if query.outer_ref_columns.is_empty() {
        return Ok(TreeNodeRecursion::Continue);
    }
    let reject = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) if RANDOM_FUNCTIONS.contains(&call.name()) => plan_err!(
            "a correlated subquery cannot call {}(), because rows with equal outer values share its result: \
             call it in the outer query, or use a hash such as md5 of the key columns",
            call.name()
        ),
        _ => Ok(TreeNodeRecursion::Continue),
    };
    query.subquery.apply(|inner| inner.apply_exprs(|expr| expr.apply(reject)))
}

pub(super) fn check_ctes(query: &Query) -> common::Result<()> {
    let mut volatile: Vec<&Ident> = Vec::new();
    for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
        let name = &cte.alias.name;
        if !calls_random(&cte.query) && volatile.iter().all(|earlier| reads(&cte.query, earlier) == 0) {
            continue;
        }
        if reads(query, name) > reads(&cte.query, name) + 1 {
            return Err(common::Reason::FeatureNotSupported.error(format!(
                "the WITH query {name} depends on random() or uuid(), so each of its readers would get other rows: \
                 read it once, or use a hash such as md5 of the key columns"
            )));
        }
        volatile.push(name);
    }
    Ok(())
}

fn is_named(name: &ObjectName, wanted: &str) -> bool {
    matches!(&name.0[..], [part] if part.as_ident().is_some_and(|part| part.value.eq_ignore_ascii_case(wanted)))
}

fn calls_random(query: &Query) -> bool {
    let is_random = |name| RANDOM_FUNCTIONS.iter().chain(&["gen_random_uuid", "generate_uuid"]).any(|function| is_named(name, function));
    let mut called = Vec::new();
    let _ = visit_expressions(query, |expr| {
        if let ast::Expr::Function(call) = expr {
            called.push(call.name.clone());
        }
        ControlFlow::<()>::Continue(())
    });
    called.iter().any(is_random)
}

fn reads(query: &Query, cte: &Ident) -> usize {
    let mut count = 0;
    let _ = visit_relations(query, |name| {
        count += usize::from(is_named(name, &cte.value));
        ControlFlow::<()>::Continue(())
    });
    count
}
