//! Generic plans: a parameter that is only compared with columns becomes a variable, and gets its value after optimization.
//!
//! The optimizer knows only a variable's type, so its plan is right for every value. Tablets need constants, so the comparisons are
//! pushed into their scans once the variables have values.

use super::parameters::{Parameter, position};
use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, internal_datafusion_err};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator, TableProviderFilterPushDown, TableScan, lit};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Replaces the placeholders of the `open` parameters by variables, wherever they are compared with a column that they fit.
pub(super) fn with_variables(plan: LogicalPlan, parameters: &[Parameter], open: &[bool], is_utc: bool) -> Result<LogicalPlan> {
    let variable = |operand: &Expr, column: &Field| {
        let at = placeholder(operand, column).filter(|at| open.get(*at) == Some(&true) && parameters[*at].fits(column, is_utc))?;
        let name = format!("${}", at + 1);
        Some(Expr::ScalarVariable(Arc::new(Field::new(&name, column.data_type().clone(), false)), vec![name]))
    };
    let replaced = plan.transform_plans_up(|node| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let schema = Arc::clone(filter.input.schema());
        node.map_exprs(|predicate| predicate.transform_up(|expr| Ok(replace_operands(column_first(expr), &schema, &variable))))
    });
    Ok(replaced?.data)
}

/// The position of the parameter that `operand` is, also under a cast to the column's type.
fn placeholder(operand: &Expr, column: &Field) -> Option<usize> {
    match operand {
        Expr::Placeholder(placeholder) => position(&placeholder.id),
        Expr::Cast(cast) if cast.field.data_type() == column.data_type() && cast.field.metadata().is_empty() => {
            placeholder(&cast.expr, column)
        }
        _ => None,
    }
}

fn is_comparison(op: Operator) -> bool {
    matches!(op, Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

/// Turns `$1 < x` into `x > $1`.
fn column_first(expr: Expr) -> Expr {
    let has_placeholder = |operand: &Expr| operand.exists(|part| Ok(matches!(part, Expr::Placeholder(_)))).unwrap_or(false);
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(op) && right.try_as_col().is_some() && has_placeholder(&left) => {
            Expr::BinaryExpr(BinaryExpr::new(right, op.swap().unwrap_or(op), left))
        }
        other => other,
    }
}

/// The subject of a comparison, and the operands that it is compared with.
fn comparison(expr: &mut Expr) -> Option<(&Expr, Vec<&mut Expr>)> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(*op) => Some((&**left, vec![&mut **right])),
        Expr::Between(between) => Some((&*between.expr, vec![&mut *between.low, &mut *between.high])),
        Expr::InList(list) => Some((&*list.expr, list.list.iter_mut().collect())),
        _ => None,
    }
}

fn replace_operands(mut expr: Expr, schema: &DFSchema, variable: &dyn Fn(&Expr, &Field) -> Option<Expr>) -> Transformed<Expr> {
    if let Some((Expr::Column(column), operands)) = comparison(&mut expr)
        && let Some(at) = schema.maybe_index_of_column(column)
    {
        for operand in operands {
            if let Some(replacement) = variable(operand, schema.field(at)) {
                *operand = replacement;
            }
        }
    }
    Transformed::yes(expr)
}

/// Calls `visit` for every part of every expression of a plan and its subqueries.
pub(super) fn visit_exprs(plan: &LogicalPlan, visit: &mut dyn FnMut(&Expr)) -> Result<()> {
    let visited = plan.apply_plans(|node| {
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                visit(part);
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    visited.map(drop)
}

/// The parameters that still have a placeholder.
pub(super) fn placeholders(plan: &LogicalPlan) -> Result<BTreeSet<usize>> {
    let mut found = BTreeSet::new();
    visit_exprs(plan, &mut |expr| {
        if let Expr::Placeholder(placeholder) = expr {
            found.extend(position(&placeholder.id));
        }
    })?;
    Ok(found)
}

fn variable_position(expr: &Expr) -> Option<usize> {
    if let Expr::ScalarVariable(_, name) = expr { position(name.first()?) } else { None }
}

/// The variables that optimization has put beside something other than a column, such as a cast in a view.
/// The optimizer could do more with their values.
pub(super) fn misplaced_variables(optimized: &LogicalPlan) -> Result<BTreeSet<usize>> {
    let mut found = BTreeSet::new();
    visit_exprs(optimized, &mut |expr| {
        let subject = match expr {
            Expr::BinaryExpr(BinaryExpr { left, op, .. }) if is_comparison(*op) => left.try_as_col(),
            Expr::Between(between) => between.expr.try_as_col(),
            Expr::InList(list) => list.expr.try_as_col(),
            _ => None,
        };
        if subject.is_none() {
            let _ = expr.apply_children(|operand| {
                found.extend(variable_position(operand));
                Ok(TreeNodeRecursion::Continue)
            });
        }
    })?;
    Ok(found)
}

/// Replaces the variables of a plan by their values. It fails for a value that [cannot be converted](Parameter::value_as).
pub(super) fn with_values(plan: LogicalPlan, parameters: &[Parameter]) -> Result<LogicalPlan> {
    let constant = |expr: Expr| -> Result<Transformed<Expr>> {
        let Expr::ScalarVariable(field, _) = &expr else { return Ok(Transformed::no(expr)) };
        let value = variable_position(&expr).and_then(|at| parameters.get(at)?.value_as(field.data_type()));
        value.map(|value| Transformed::yes(lit(value))).ok_or_else(|| internal_datafusion_err!("{expr} needs a plan of its own"))
    };
    let replaced = plan.transform_plans_up(|node| {
        let names = NamePreserver::new(&node);
        node.map_exprs(|expr| {
            if !expr.exists(|part| Ok(variable_position(part).is_some()))? {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            Ok(expr.transform_up(constant)?.update_data(|expr| name.restore(expr)))
        })
    });
    Ok(replaced?.data)
}

/// Pushes the conditions of each filter into the scan below it, as far as its table supports them.
pub(super) fn push_into_scans(plan: LogicalPlan) -> Result<LogicalPlan> {
    let pushed = plan.transform_plans_up(|node| {
        let replacement = match &node {
            LogicalPlan::Filter(filter) => match filter.input.as_ref() {
                LogicalPlan::TableScan(scan) if scan.fetch.is_none() => Some(filtered_scan(&filter.predicate, scan)?),
                _ => None,
            },
            _ => None,
        };
        Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
    });
    Ok(pushed?.data)
}

/// The remaining conditions keep their order, because one may guard the next against an error.
fn filtered_scan(predicate: &Expr, scan: &TableScan) -> Result<LogicalPlan> {
    let (conditions, mut kept) = (split_conjunction(predicate), Vec::new());
    // Whether a condition on a key part is exact depends on those on the parts before it.
    let all: Vec<&Expr> = conditions.iter().copied().chain(&scan.filters).collect();
    let mut filters = scan.filters.clone();
    for (condition, support) in conditions.into_iter().zip(scan.source.supports_filters_pushdown(&all)?) {
        let support = if condition.is_volatile() { TableProviderFilterPushDown::Unsupported } else { support };
        if support != TableProviderFilterPushDown::Unsupported && !filters.contains(condition) {
            filters.push(condition.clone());
        }
        if support != TableProviderFilterPushDown::Exact {
            kept.push(condition.clone());
        }
    }
    let scan = LogicalPlan::TableScan(TableScan { filters, ..scan.clone() });
    match conjunction(kept) {
        Some(predicate) => Filter::try_new(predicate, Arc::new(scan)).map(LogicalPlan::Filter),
        None => Ok(scan),
    }
}
