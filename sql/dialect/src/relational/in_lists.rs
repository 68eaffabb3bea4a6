//! Guards against the simplifier's set algebra on `IN` lists, and against elements that are mistaken for constants.
//!
//! DataFusion turns `x IN (1, 2) AND x IN (3, 4)` into `false`, although it is null for a null `x`. It also treats nulls and columns in
//! the lists as distinct constants. The second list of such a pair is wrapped in an identity function, which the simplifier leaves alone.
//!
//! DataFusion takes an element for a constant if it evaluates to a scalar on an empty batch, as `CASE` can. Computed elements are
//! therefore compared one by one, as in PostgreSQL: `x IN (1, 2, f(y))` becomes `x IN (1, 2) OR x = f(y)`.

use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, ColumnarValue, Expr, LogicalPlan, Operator, ScalarUDF, Volatility, binary_expr, create_udf};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::{Arc, LazyLock};

/// The identity function that hides a list.
pub(crate) static UNMERGED: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let identity = Arc::new(|args: &[ColumnarValue]| -> Result<ColumnarValue> { Ok(args[0].clone()) });
    create_udf("unmerged", vec![DataType::Boolean], DataType::Boolean, Volatility::Immutable, identity)
});

/// Optimizer rule that hides `IN` lists from each other where merging them changes the result.
#[derive(Debug)]
pub(super) struct SeparateInLists;

impl OptimizerRule for SeparateInLists {
    fn name(&self) -> &str {
        "separate_in_lists"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !has_unsafe_merge(&plan) {
            return Ok(Transformed::no(plan));
        }
        let names = NamePreserver::new(&plan);
        plan.map_exprs(|expr| {
            let name = names.save(&expr);
            let separated = expr.transform_up(|e| match e {
                Expr::BinaryExpr(pair) if is_unsafe(&pair) => {
                    let right = Box::new(UNMERGED.call(vec![*pair.right]));
                    Ok(Transformed::yes(Expr::BinaryExpr(BinaryExpr::new(pair.left, pair.op, right))))
                }
                other => Ok(Transformed::no(other)),
            })?;
            Ok(separated.update_data(|e| name.restore(e)))
        })
    }
}

/// Optimizer rule that replaces each computed element of an `IN` list by a comparison.
#[derive(Debug)]
pub(super) struct CompareComputedElements;

impl OptimizerRule for CompareComputedElements {
    fn name(&self) -> &str {
        "compare_computed_elements"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !has_list(&plan, |list| list.list.iter().any(is_computed)) {
            return Ok(Transformed::no(plan));
        }
        let names = NamePreserver::new(&plan);
        plan.map_exprs(|expr| {
            let name = names.save(&expr);
            let compared = expr.transform_up(|e| match e {
                Expr::InList(list) if list.list.iter().any(is_computed) => Ok(Transformed::yes(comparisons(list))),
                other => Ok(Transformed::no(other)),
            })?;
            Ok(compared.update_data(|e| name.restore(e)))
        })
    }
}

/// Whether the expressions of one plan node have an `IN` list that passes `test`.
fn has_list(node: &LogicalPlan, test: impl Fn(&InList) -> bool) -> bool {
    let contains = |expr: &Expr| expr.exists(|e| Ok(matches!(e, Expr::InList(list) if test(list)))).unwrap_or(true);
    let search = node.apply_exprs(|e| Ok(if contains(e) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
    matches!(search, Ok(TreeNodeRecursion::Stop))
}

fn is_computed(element: &Expr) -> bool {
    element.try_as_col().is_none() && element.exists(|e| Ok(matches!(e, Expr::Column(_) | Expr::Case(_)))).unwrap_or(true)
}

fn comparisons(InList { expr: subject, list, negated }: InList) -> Expr {
    let (compare, combine) = if negated { (Operator::NotEq, Operator::And) } else { (Operator::Eq, Operator::Or) };
    let (computed, others): (Vec<Expr>, Vec<Expr>) = list.into_iter().partition(is_computed);
    let rest = (!others.is_empty()).then(|| Expr::InList(InList::new(subject.clone(), others, negated)));
    let compared = computed.into_iter().map(|element| binary_expr(Expr::clone(&subject), compare, element));
    balanced(rest.into_iter().chain(compared).collect(), combine)
}

/// Combines one or more terms. The depth is logarithmic, so that a long list cannot overflow the stack.
fn balanced(mut terms: Vec<Expr>, op: Operator) -> Expr {
    if terms.len() == 1 {
        return terms.swap_remove(0);
    }
    let right = terms.split_off(terms.len() / 2);
    binary_expr(balanced(terms, op), op, balanced(right, op))
}

/// Whether the expressions of one plan node have lists that must not be merged.
fn has_unsafe_merge(node: &LogicalPlan) -> bool {
    let contains = |expr: &Expr| expr.exists(|e| Ok(matches!(e, Expr::BinaryExpr(pair) if is_unsafe(pair)))).unwrap_or(false);
    if let LogicalPlan::Filter(filter) = node {
        // A filter treats null as false, so its conjuncts may be merged if their lists hold only constants.
        let conjuncts = split_conjunction(&filter.predicate);
        if conjuncts.iter().all(|&e| membership(e).is_none_or(|test| test.is_constant)) {
            return conjuncts.into_iter().any(contains);
        }
    }
    let search = node.apply_exprs(|e| Ok(if contains(e) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
    matches!(search, Ok(TreeNodeRecursion::Stop))
}

/// A condition that is an `IN` list, or that the simplifier turns into one.
struct Membership<'a> {
    subject: &'a Expr,
    negated: bool,
    /// All elements are literals other than null.
    is_constant: bool,
}

fn membership(expr: &Expr) -> Option<Membership<'_>> {
    match expr {
        Expr::InList(list) => {
            Some(Membership { subject: &list.expr, negated: list.negated, is_constant: list.list.iter().all(is_constant) })
        }
        Expr::Not(inner) => membership(inner).map(|test| Membership { negated: !test.negated, ..test }),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let (right, left) = (alternative(right)?, alternative(left)?);
            let is_constant = left.is_constant && right.is_constant;
            (left.subject == right.subject && !left.negated && !right.negated).then_some(Membership { is_constant, ..left })
        }
        _ => None,
    }
}

/// One operand of `OR` as a list. An equality is a list of one element.
fn alternative(expr: &Expr) -> Option<Membership<'_>> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else { return membership(expr) };
    let (subject, element) = if left.any_column_refs() { (left.as_ref(), right.as_ref()) } else { (right.as_ref(), left.as_ref()) };
    (!element.any_column_refs()).then(|| Membership { subject, negated: false, is_constant: is_constant(element) })
}

fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => !value.is_null(),
        Expr::Cast(cast) => is_constant(&cast.expr),
        _ => false,
    }
}

/// Only unions of lists are sound: `IN` with `IN` under `OR`, and `NOT IN` with `NOT IN` under `AND`.
fn is_unsafe(pair: &BinaryExpr) -> bool {
    if !matches!(pair.op, Operator::And | Operator::Or) {
        return false;
    }
    let Some(right) = membership(&pair.right) else { return false };
    let sound = pair.op == Operator::And;
    let mut earlier = split_binary(&pair.left, pair.op).into_iter().filter_map(membership);
    earlier.any(|left| left.subject == right.subject && (left.negated != sound || right.negated != sound))
}
