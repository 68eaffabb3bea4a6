//! Computed sort keys of windows and ordered aggregates.
//!
//! To decide whether rows are sorted by an expression, DataFusion derives the value range of each part. That fails for most operands
//! that are computed themselves, as in `abs(x) > 0`. Even a sort by that key then counts as unsorted, and the plan is rejected.

use crate::plan_traversal::TreeNode;
use crate::relational::plans::{column, columns, group, project};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::Window;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Optimizer rule that computes such keys in a projection below the operator, which then sorts by columns.
#[derive(Debug)]
pub(super) struct ProjectComputedKeys;

impl OptimizerRule for ProjectComputedKeys {
    fn name(&self) -> &str {
        "project_computed_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let (calls, input) = match &plan {
            LogicalPlan::Window(node) => (&node.window_expr, &node.input),
            LogicalPlan::Aggregate(node) => (&node.aggr_expr, &node.input),
            _ => return Ok(Transformed::no(plan)),
        };
        let mut keys = Vec::new();
        let calls = calls.iter().map(|call| with_key_columns(call, &mut keys, config)).collect::<Result<Vec<_>>>()?;
        if keys.is_empty() {
            return Ok(Transformed::no(plan));
        }
        let mut exprs = columns(input);
        exprs.extend(keys.into_iter().map(|(key, name)| key.alias(name)));
        let input = project(input.as_ref().clone(), exprs)?;
        let rewritten = match &plan {
            LogicalPlan::Aggregate(node) => group(input, node.group_expr.clone(), calls)?,
            _ => project(LogicalPlan::Window(Window::try_new(calls, Arc::new(input))?), columns(&plan))?,
        };
        Ok(Transformed::yes(rewritten))
    }
}

/// Replaces the affected keys of a call by columns, and keeps its name. `keys` collects each distinct key with its column name.
fn with_key_columns(call: &Expr, keys: &mut Vec<(Expr, String)>, config: &dyn OptimizerConfig) -> Result<Expr> {
    let rewritten = call.clone().transform_down(|mut part| {
        let mut changed = false;
        for key in sort_keys(&mut part) {
            if !has_computed_operand(key)? {
                continue;
            }
            let at = keys.iter().position(|(known, _)| *known == *key).unwrap_or(keys.len());
            if at == keys.len() {
                keys.push((key.clone(), config.alias_generator().next("__sort_key")));
            }
            *key = column(&keys[at].1);
            changed = true;
        }
        Ok(Transformed::new_transformed(part, changed))
    })?;
    if !rewritten.transformed {
        return Ok(rewritten.data);
    }
    Ok(NamePreserver::new_for_projection().save(call).restore(rewritten.data))
}

fn sort_keys(call: &mut Expr) -> Vec<&mut Expr> {
    match call {
        Expr::WindowFunction(call) => {
            let params = &mut call.params;
            params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)).collect()
        }
        // `DISTINCT` and `WITHIN GROUP` need a key to equal its argument. Common subexpression elimination makes both a column.
        Expr::AggregateFunction(call) => {
            let args = &call.params.args;
            call.params.order_by.iter_mut().map(|key| &mut key.expr).filter(|key| !args.contains(key)).collect()
        }
        _ => Vec::new(),
    }
}

fn has_computed_operand(key: &Expr) -> Result<bool> {
    let search = key.apply_children(|operand| {
        Ok(if matches!(operand, Expr::Column(_) | Expr::Literal(..)) { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(search == TreeNodeRecursion::Stop)
}
