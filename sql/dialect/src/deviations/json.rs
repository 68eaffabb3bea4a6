//! Deviations of JSON values and UUIDs, which are text with field metadata.

use crate::trace::{Scope, Source, Step, call, is_text, json_operands, literal_text, traces_column};
use common::schema::SqlType;
use common::value::{is_json, is_uuid};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Operator};

/// The functions that put a value into a struct without its metadata, and those that pass such a struct on.
const LOSING_FUNCTIONS: [&str; 6] = ["struct", "named_struct", "get_field", "array_agg", "make_array", "array_element"];

pub(super) fn node_rule(scope: &Scope<'_>) -> Option<&'static str> {
    if let LogicalPlan::RecursiveQuery(query) = scope.node {
        let mut lists = query.static_term.schema().fields().iter().enumerate().filter(|(_, field)| field.data_type().is_nested());
        return lists.any(|(at, _)| traces_column(&query.static_term, at, &mut typed)).then_some("lost-type");
    }
    keys(scope.node).iter().any(|key| is_document(key, scope)).then_some("json-comparison")
}

/// The values by which a node groups, sorts or joins its rows.
pub(super) fn keys(node: &LogicalPlan) -> Vec<Expr> {
    match node {
        LogicalPlan::Aggregate(aggregate) => grouping_set_to_exprlist(&aggregate.group_expr).into_iter().flatten().cloned().collect(),
        LogicalPlan::Sort(sort) => sort.expr.iter().map(|key| key.expr.clone()).collect(),
        LogicalPlan::Join(join) => join.on.iter().map(|(left, _)| left.clone()).collect(),
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.on_expr.clone(),
        LogicalPlan::Distinct(Distinct::All(input)) => input.schema().columns().into_iter().map(Expr::Column).collect(),
        _ => Vec::new(),
    }
}

/// Whether an expression is a list of JSON.
pub(super) fn has_documents(list: &Expr, scope: &Scope<'_>) -> bool {
    matches!(scope.type_of(list), DataType::List(element) if is_json(&element) || scope.traces(list, document))
}

pub(super) fn rule(expr: &Expr, scope: &Scope<'_>) -> Option<&'static str> {
    if compared(expr).into_iter().any(|key| is_document(key, scope)) {
        return Some("json-comparison");
    }
    if let Some(("json_get" | "json_get_text", [value, Expr::Literal(ScalarValue::Int64(Some(0 | -1)), _)])) = call(expr) {
        let json =
            |source: Source<'_>| if matches!(source, Source::Stored { ty: Some(SqlType::Json), .. }) { Step::Found } else { Step::Follow };
        return scope.traces(value, json).then_some("json-scalar");
    }
    let is_quoted =
        json_operands(expr).iter().any(|value| !is_document(value, scope) && scope.traces(value, document) && scope.traces(value, row));
    let is_compared_as_text =
        compared_with_literal(expr).is_some_and(|value| !is_typed(value, scope) && scope.traces(value, typed) && scope.traces(value, row));
    (is_quoted || is_compared_as_text).then_some("lost-type")
}

/// The operands that an expression compares by their text.
pub(super) fn compared(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::SetComparison(search) => vec![&*search.expr],
        Expr::InSubquery(search) => vec![&*search.expr],
        Expr::AggregateFunction(call) => {
            call.params.args.iter().filter(|_| call.params.distinct).chain(call.params.order_by.iter().map(|key| &key.expr)).collect()
        }
        Expr::WindowFunction(call) => call.params.partition_by.iter().chain(call.params.order_by.iter().map(|key| &key.expr)).collect(),
        _ => Vec::new(),
    }
}

/// The other operand of `=` or `<>` with a string literal.
fn compared_with_literal(expr: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(binary) = expr else { return None };
    match (literal_text(&binary.left), binary.op, literal_text(&binary.right)) {
        (None, Operator::Eq | Operator::NotEq, Some(_)) => Some(&*binary.left),
        (Some(_), Operator::Eq | Operator::NotEq, None) => Some(&*binary.right),
        _ => None,
    }
}

fn is_document(expr: &Expr, scope: &Scope<'_>) -> bool {
    scope.field_of(expr).is_some_and(|field| is_json(&field) && is_text(field.data_type()))
}

/// Whether an expression is JSON or a UUID.
fn is_typed(expr: &Expr, scope: &Scope<'_>) -> bool {
    scope.field_of(expr).is_some_and(|field| (is_json(&field) || is_uuid(&field)) && is_text(field.data_type()))
}

fn document(source: Source<'_>) -> Step {
    unconverted(source, is_document)
}

/// Lists keep the types of their elements, so only a value that passes through a row loses its own.
fn row(source: Source<'_>) -> Step {
    unconverted(source, |expr, _| matches!(call(expr), Some(("struct" | "named_struct", _))))
}

fn typed(source: Source<'_>) -> Step {
    unconverted(source, is_typed)
}

/// Finds a value that `is_wanted`, if no conversion lies between it and the traced expression.
fn unconverted(source: Source<'_>, is_wanted: fn(&Expr, &Scope<'_>) -> bool) -> Step {
    match source {
        Source::Computed(expr, scope) if is_wanted(expr, scope) => Step::Found,
        Source::Computed(expr, _) if call(expr).is_some_and(|(name, _)| LOSING_FUNCTIONS.contains(&name)) => Step::Follow,
        Source::Computed(Expr::Column(_) | Expr::Alias(_) | Expr::ScalarSubquery(_), _) | Source::Branches | Source::Unnested => {
            Step::Follow
        }
        _ => Step::Stop,
    }
}
