//! Signed zeros: makes `-0` equal to `0` where DataFusion compares floats by their bits.
//!
//! Comparison operators on floats, joins and group keys already treat the two as equal.

use super::function::{Function, Notation, Typing, type_of};
use crate::trace::{Scope, Source, Step};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::normalize_float_zero;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, SortExpr, lit};
use std::sync::Arc;

const UNSIGNED_ZERO: &str = "unsigned_zero";

/// The functions that search their first argument for their second.
const SEARCHES: [&str; 11] = [
    "array_has",
    "array_has_all",
    "array_has_any",
    "array_position",
    "array_positions",
    "array_remove",
    "array_remove_all",
    "array_remove_n",
    "array_replace",
    "array_replace_all",
    "array_replace_n",
];

/// Removes the sign of zeros from the operands that an expression compares.
pub(super) fn lower(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let changed = match &mut expr {
        // The operand stays as it is, so that a scan can use the condition.
        Expr::InList(search) if !search.list.iter().any(Expr::any_column_refs) && !is_list(&search.expr, schema) => {
            add_other_zero(&mut search.list)
        }
        Expr::InList(search) => unsign(std::iter::once(search.expr.as_mut()).chain(&mut search.list), schema),
        Expr::Case(case) => match case.expr.as_deref_mut() {
            Some(value) => unsign(std::iter::once(value).chain(case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut())), schema),
            None => false,
        },
        Expr::BinaryExpr(binary) if is_comparison(binary.op) && is_list(&binary.left, schema) => {
            unsign([binary.left.as_mut(), binary.right.as_mut()], schema)
        }
        Expr::ScalarFunction(call) if SEARCHES.contains(&call.name()) => unsign(call.args.iter_mut().take(2), schema),
        Expr::AggregateFunction(call)
            if matches!((call.func.name(), call.params.distinct), ("count" | "array_agg", true) | ("mode", _)) =>
        {
            let params = &mut call.params;
            unsign(params.args.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)), schema)
        }
        Expr::AggregateFunction(call) if !call.params.distinct => unsign(leading(&mut call.params.order_by), schema),
        Expr::WindowFunction(call) => {
            let params = &mut call.params;
            unsign(params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)), schema)
        }
        _ => false,
    };
    Transformed::new_transformed(expr, changed)
}

/// The sort keys whose ties a later key decides.
fn leading(keys: &mut [SortExpr]) -> impl Iterator<Item = &mut Expr> {
    keys.iter_mut().rev().skip(1).map(|key| &mut key.expr)
}

/// The same for the computed keys of `ORDER BY`. A stored column stays as it is, so that tablets can sort by it.
pub(super) fn lower_sort(mut plan: LogicalPlan, schema: &DFSchema) -> Transformed<LogicalPlan> {
    let LogicalPlan::Sort(sort) = &mut plan else { return Transformed::no(plan) };
    let node = LogicalPlan::Sort(sort.clone());
    let computed = |source: Source<'_>| match source {
        Source::Computed(Expr::Column(_) | Expr::Alias(_), _) => Step::Follow,
        Source::Stored { .. } => Step::Stop,
        _ => Step::Found,
    };
    let scope = Scope::new(&node);
    let changed = unsign(leading(&mut sort.expr).filter(|key| has_floats(&scope.type_of(key)) && scope.traces(key, computed)), schema);
    Transformed::new_transformed(plan, changed)
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

fn is_list(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(type_of(expr, schema), Some(DataType::List(_)))
}

fn has_floats(ty: &DataType) -> bool {
    if let DataType::List(item) = ty { has_floats(item.data_type()) } else { ty.is_floating() }
}

/// Completes a list of constants that has one of the two zeros. Returns whether it did.
fn add_other_zero(list: &mut Vec<Expr>) -> bool {
    let other = list.iter().find_map(|item| match item.as_literal()? {
        ScalarValue::Float64(Some(zero)) if *zero == 0.0 => Some(lit(-*zero)),
        ScalarValue::Float32(Some(zero)) if *zero == 0.0 => Some(lit(-*zero)),
        _ => None,
    });
    let Some(missing) = other.filter(|other| !list.contains(other)) else { return false };
    list.push(missing);
    true
}

/// Wraps the floats and the lists of floats among some operands. Returns whether one changed.
fn unsign<'a>(operands: impl IntoIterator<Item = &'a mut Expr>, schema: &DFSchema) -> bool {
    let mut changed = false;
    for operand in operands {
        let is_wrapped = matches!(operand, Expr::ScalarFunction(call) if call.name() == UNSIGNED_ZERO);
        let Some(ty) = type_of(operand, schema).filter(|ty| !is_wrapped && has_floats(ty)) else { continue };
        let wrapped = unsigned_zero(ty).fold(vec![operand.clone()]);
        changed |= wrapped != *operand;
        *operand = wrapped;
    }
    changed
}

/// The function that removes the sign of zeros from values of this type.
pub(super) fn unsigned_zero(ty: DataType) -> Function {
    Function::new(UNSIGNED_ZERO, Notation::Call, Typing::Fixed(ty), |args, _| unsigned(&args[0]))
}

fn unsigned(array: &ArrayRef) -> Result<ArrayRef> {
    let DataType::List(item) = array.data_type() else { return Ok(normalize_float_zero(array)) };
    let lists = array.as_list::<i32>();
    Ok(Arc::new(ListArray::try_new(Arc::clone(item), lists.offsets().clone(), unsigned(lists.values())?, lists.nulls().cloned())?))
}
