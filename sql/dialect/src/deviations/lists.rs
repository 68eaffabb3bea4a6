//! Deviations of lists, of padded text, and of bytes that are joined as text.

use super::json::{compared, has_documents, keys};
use crate::temporal::WALL_CLOCK;
use crate::trace::{Scope, Source, Step, call};
use common::schema::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

pub(super) fn node_rule(scope: &Scope<'_>) -> Option<&'static str> {
    if let LogicalPlan::Unnest(unnest) = scope.node {
        let is_nested = |at: usize| element(unnest.input.schema().field(at).data_type()).and_then(element).is_some();
        return unnest.list_type_columns.iter().any(|(at, _)| is_nested(*at)).then_some("array-dimensions");
    }
    keys(scope.node)
        .iter()
        .any(|key| has_equal_forms(key, scope) || holds(&scope.type_of(key), DataType::is_floating))
        .then_some("list-comparison")
}

pub(super) fn rule(expr: &Expr, scope: &Scope<'_>) -> Option<&'static str> {
    if compares_forms(expr, scope) {
        return Some("list-comparison");
    }
    if crate::declared::loses_padding(expr, scope) {
        return Some("char-padding");
    }
    let (name, args) = call(expr)?;
    let has = |is: fn(&DataType) -> bool| args.iter().any(|arg| is(&scope.type_of(arg)));
    match name {
        "array_dims" | "array_ndims" => Some("array-dimensions"),
        "make_array" | "array_agg" if has(|ty| element(ty).is_some()) => Some("array-dimensions"),
        "make_array" | "array_agg" => args.iter().any(|arg| scope.traces(arg, local_time)).then_some("timestamp-array"),
        "concat" | "concat_ws" | "string_agg" => has(DataType::is_binary).then_some("bytes-text"),
        _ => None,
    }
}

/// Whether an expression compares the elements of a list as they are stored.
fn compares_forms(expr: &Expr, scope: &Scope<'_>) -> bool {
    let operands = match (expr, call(expr)) {
        (Expr::InList(search), _) => vec![&*search.expr],
        (Expr::BinaryExpr(binary), _) => match binary.op {
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => vec![&*binary.left],
            op => return op.negate().is_some() && has_documents(&binary.left, scope),
        },
        (_, Some(("array_position" | "array_positions", [list, ..]))) => return has_documents(list, scope),
        (_, Some(("greatest" | "least" | "max" | "min" | "nullif", [list, ..]))) => vec![list],
        (_, Some((name, [list, ..]))) if name.starts_with("array_remove") || name.starts_with("array_replace") => vec![list],
        _ => compared(expr),
    };
    operands.into_iter().any(|operand| has_equal_forms(operand, scope))
}

/// Whether equal values in a list can be stored differently, as `1 day` and `24 hours` are.
fn has_equal_forms(list: &Expr, scope: &Scope<'_>) -> bool {
    holds(&scope.type_of(list), |ty| matches!(ty, DataType::Interval(_))) || has_documents(list, scope)
}

fn element(ty: &DataType) -> Option<&DataType> {
    if let DataType::List(element) = ty { Some(element.data_type()) } else { None }
}

/// Whether a list or a struct has such a value inside.
fn holds(ty: &DataType, is: fn(&DataType) -> bool) -> bool {
    let parts = match ty {
        DataType::List(element) => std::slice::from_ref(element),
        DataType::Struct(fields) => &fields[..],
        _ => &[],
    };
    parts.iter().any(|part| is(part.data_type()) || holds(part.data_type(), is))
}

fn local_time(source: Source<'_>) -> Step {
    match source {
        Source::Stored { ty: Some(SqlType::Timestamp(_)), .. } => Step::Found,
        Source::Computed(Expr::Cast(cast), _) if cast.field.name() == WALL_CLOCK => Step::Found,
        Source::Computed(expr, scope) if !matches!(scope.type_of(expr), DataType::Timestamp(..)) => Step::Stop,
        _ => Step::Follow,
    }
}
