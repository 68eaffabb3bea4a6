//! Implied filters: derives lists of values from a disjunction over several columns, which tablets cannot evaluate.
//!
//! `(a = 1 AND b = 2) OR (a = 3 AND c > 4)` gives its scan the filter `a = 1 OR a = 3`. The disjunction stays above the scan.

use super::TabletTable;
use crate::row_predicates::conditions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::{disjunction, split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use sql_dialect::plan_traversal::PlanNode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A longer or deeper disjunction is not examined.
const MAX_ALTERNATIVES: usize = 64;
const MAX_DEPTH: usize = 4;

/// Adds the implied filters to the scans of a plan and of its subqueries.
pub(crate) fn push_implied_filters(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_up(|mut node| {
        if let LogicalPlan::Filter(filter) = &mut node
            && let Some(scan) = narrowed(&filter.input, &filter.predicate)
        {
            filter.input = Arc::new(scan);
            return Ok(Transformed::yes(node));
        }
        Ok(Transformed::no(node))
    });
    Ok(rewritten?.data)
}

fn narrowed(input: &LogicalPlan, predicate: &Expr) -> Option<LogicalPlan> {
    let LogicalPlan::TableScan(scan) = input else { return None };
    let source = TabletTable::behind(&scan.source).filter(|source| scan.fetch.is_none() && source.restriction().is_none())?;
    let mut implied = Vec::new();
    for filter in split_conjunction(predicate) {
        let columns: BTreeSet<&Column> = filter.column_refs().into_iter().collect();
        if columns.len() > 1 {
            implied.extend(columns.into_iter().filter_map(|column| listed_values(filter, column, 0)));
        }
    }
    implied.retain(|filter| !scan.filters.contains(filter) && conditions(&source.table, filter).is_some());
    (!implied.is_empty()).then(|| {
        let mut scan = scan.clone();
        scan.filters.extend(implied);
        LogicalPlan::TableScan(scan)
    })
}

/// A test of `column` for listed values that is true wherever `filter` is.
fn listed_values(filter: &Expr, column: &Column, depth: usize) -> Option<Expr> {
    let of_part = |part: &Expr| listed_values(part, column, depth + 1);
    match filter {
        _ if depth > MAX_DEPTH => None,
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => split_conjunction(filter).into_iter().find_map(of_part),
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
            let alternatives = Some(split_binary(filter, Operator::Or)).filter(|all| all.len() <= MAX_ALTERNATIVES)?;
            disjunction(alternatives.into_iter().map(of_part).collect::<Option<Vec<_>>>()?)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            (left.try_as_col() == Some(column) && right.as_literal().is_some()).then(|| filter.clone())
        }
        Expr::InList(list) => (!list.negated && list.expr.try_as_col() == Some(column)).then(|| filter.clone()),
        _ => None,
    }
}
