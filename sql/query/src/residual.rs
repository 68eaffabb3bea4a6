//! Residual filters: puts a `Filter` back above a scan that cannot evaluate all of its pushed-down predicates exactly.
//!
//! DataFusion removes a filter once a table accepts its predicate as exact. A later optimizer pass may rewrite that predicate
//! into a form which the table does not support: `b = true OR b = false` becomes `b OR NOT b`, and `id IS NULL` becomes `false`.
//! The scan would ignore it and return too many rows.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection, TableProviderFilterPushDown, TableScan, TableScanBuilder};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The optimized plan with every predicate of its scans either exact or applied by a filter.
pub(super) fn restore_filters(plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = with_residual(&plan, &[])?.unwrap_or(plan);
    Ok(plan.transform_plans_down(restore_in_inputs)?.data)
}

fn restore_in_inputs(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let applied = if let LogicalPlan::Filter(filter) = &node { split_conjunction(&filter.predicate) } else { Vec::new() };
    let replacements = node.inputs().into_iter().map(|input| with_residual(input, &applied)).collect::<Result<Vec<_>>>()?;
    if replacements.iter().all(Option::is_none) {
        return Ok(Transformed::no(node));
    }
    let mut replacements = replacements.into_iter();
    node.map_children(|input| Ok(replacements.next().flatten().map_or(Transformed::no(input), Transformed::yes)))
}

/// A scan under a filter of all its inexact predicates. `None` for another node, or if its parent has `applied` them all.
fn with_residual(plan: &LogicalPlan, applied: &[&Expr]) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::TableScan(scan) = plan else { return Ok(None) };
    let inexact = inexact_predicates(scan)?;
    if inexact.iter().all(|predicate| applied.contains(predicate)) {
        return Ok(None);
    }
    conjunction(inexact.into_iter().cloned()).map(|predicate| filtered(scan, predicate)).transpose()
}

fn inexact_predicates(scan: &TableScan) -> Result<Vec<&Expr>> {
    let pushed: Vec<_> = scan.filters.iter().collect();
    let support = scan.source.supports_filters_pushdown(&pushed)?;
    let inexact = pushed.into_iter().zip(support).filter(|(_, support)| *support != TableProviderFilterPushDown::Exact);
    let conjuncts = inexact.flat_map(|(predicate, _)| split_conjunction(predicate));
    Ok(conjuncts.filter(|conjunct| conjunct.as_literal() != Some(&ScalarValue::Boolean(Some(true)))).collect())
}

/// The columns of `scan` for the rows that pass `predicate`, which may need more columns. The limit above the scan stays in
/// the plan, but the scan must not apply it before the filter.
fn filtered(scan: &TableScan, predicate: Expr) -> Result<LogicalPlan> {
    let schema = scan.source.schema();
    let shown = scan.projected_schema.fields().iter().map(|field| field.name());
    let names = shown.chain(predicate.column_refs().into_iter().map(|column| &column.name));
    let indices = names.map(|name| Ok(schema.index_of(name)?)).collect::<Result<BTreeSet<_>>>()?;
    let wider = TableScanBuilder::from(scan.clone()).with_projection(Some(indices.into_iter().collect())).with_fetch(None).build()?;
    let filter = LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(LogicalPlan::TableScan(wider)))?);
    let columns = scan.projected_schema.columns().into_iter().map(Expr::Column).collect();
    Projection::try_new(columns, Arc::new(filter)).map(LogicalPlan::Projection)
}
