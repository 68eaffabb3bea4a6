//! Arrays of timestamps. Their type is always `timestamptz[]`, so a local time becomes an instant when it enters one.
//!
//! Only an array whose elements are written in the statement can be converted.

use super::scope::{Scope, is_timestamp, text_of};
use crate::temporal::{INSTANT, marked};
use crate::trace::is_text;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::{Expr, cast, lit};

fn element_type(ty: &DataType) -> Option<&DataType> {
    if let DataType::List(element) = ty { Some(element.data_type()) } else { None }
}

pub(super) fn has_timestamps(ty: &DataType) -> bool {
    element_type(ty).is_some_and(is_timestamp)
}

/// The elements of a constructor or a literal. Null has none.
fn elements(array: &Expr) -> Option<Vec<Expr>> {
    match array {
        Expr::ScalarFunction(call) if call.name() == "make_array" => Some(call.args.clone()),
        Expr::Literal(value, _) if value.is_null() => Some(Vec::new()),
        Expr::Cast(outer) if let Some(to) = element_type(outer.field.data_type()) => {
            let convert = |element| if is_timestamp(to) { marked(element, INSTANT) } else { cast(element, to.clone()) };
            Some(elements(&outer.expr)?.into_iter().map(convert).collect())
        }
        _ => {
            let text = text_of(array)?;
            Some(common::value::pg_array::split(text, text.len())?.into_iter().map(|text| lit(ScalarValue::Utf8(text))).collect())
        }
    }
}

fn convert(array: &mut Expr, target: &str, each: fn(Expr) -> Expr) -> Result<bool> {
    let Some(elements) = elements(array) else {
        return plan_err!("this array can be converted to {target} only if TimeZone is UTC: cast each element to {target} first");
    };
    let has_any = !elements.is_empty();
    if has_any {
        *array = make_array(elements.into_iter().map(each).collect());
    }
    Ok(has_any)
}

/// Converts an array of dates or text, or the text of an array.
pub(super) fn make_instants(array: &mut Expr, scope: &Scope) -> Result<bool> {
    let ty = scope.type_of(array);
    let element = element_type(&ty).unwrap_or(&ty);
    Ok((is_text(element) || *element == DataType::Date32) && convert(array, INSTANT, |element| marked(element, INSTANT))?)
}

/// Converts an array of timestamps. `is_optional` keeps one that cannot be converted.
pub(super) fn make_texts(array: &mut Expr, scope: &Scope, is_optional: bool) -> Result<bool> {
    if !has_timestamps(&scope.type_of(array)) || (is_optional && elements(array).is_none()) {
        return Ok(false);
    }
    if let Expr::ScalarFunction(call) = array
        && call.name() == "make_array"
    {
        scope.unify(&mut call.args);
    }
    convert(array, "text", |element| cast(element, DataType::Utf8))
}

/// Converts all arrays and elements among the operands if one has instants.
pub(super) fn unify(operands: &mut [Expr], scope: &Scope) -> Result<bool> {
    let mut changed = false;
    if operands.iter().any(|operand| has_timestamps(&scope.type_of(operand)) || scope.is_instant(operand)) {
        for operand in operands {
            let is_array = element_type(&scope.type_of(operand)).is_some() || text_of(operand).is_some_and(|text| text.starts_with('{'));
            changed |= if is_array { make_instants(operand, scope)? } else { scope.make_instant(operand) };
        }
    }
    Ok(changed)
}
