//! Searches for a JSON value: `IN` lists, `CASE x WHEN` and `ANY(list)` compare values as `=` does, and not their text.

use super::document::Jsonb;
use super::json::strip_zeros;
use super::row_function::Param::{Text, Texts};
use super::row_function::{Out, Returns, RowFunction, function, is_text};
use super::values::text_list;
use common::value::is_json;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, ExprSchemable};

const KEY: &str = "json_search_key";
const KEYS: &str = "json_search_keys";

pub(super) fn functions() -> Vec<RowFunction> {
    vec![
        function(KEY, &[Text], Returns::Text, |row| Ok(Out::text(search_key(row.text(0))))),
        function(KEYS, &[Texts], Returns::Texts, |row| {
            Ok(Out::Texts(text_list(row, 0)?.iter().map(|text| text.as_deref().map(search_key)).collect()))
        }),
    ]
}

/// One text for all spellings of a value. Text that is no `jsonb` stays as it is, because released queries search with such text.
fn search_key(text: &str) -> String {
    Jsonb::parse(text).map_or_else(|_| text.to_owned(), |value| value.apply(strip_zeros).to_string())
}

/// Replaces the operands of a search for JSON with their keys. `call` applies the function of a name.
pub(super) fn by_value(mut expr: Expr, schema: &DFSchema, call: &dyn Fn(&str, Expr) -> Result<Expr>) -> Result<Transformed<Expr>> {
    let operands = searched(&mut expr, schema);
    let changed = !operands.is_empty();
    for (name, operand) in operands {
        *operand = call(name, std::mem::take(operand))?;
    }
    Ok(Transformed::new_transformed(expr, changed))
}

/// The operands that need keys, each with the name of its function.
fn searched<'a>(expr: &'a mut Expr, schema: &DFSchema) -> Vec<(&'static str, &'a mut Expr)> {
    let is_document = |expr: &Expr| expr.to_field(schema).is_ok_and(|(_, field)| is_json(&field) && is_text(field.data_type()));
    let is_untyped = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if value.data_type().is_null() || is_text(&value.data_type()));
    let is_text_list = |expr: &Expr| matches!(expr.get_type(schema), Ok(DataType::List(element)) if is_text(element.data_type()));
    let values: Vec<&mut Expr> = match expr {
        Expr::InList(search) => std::iter::once(&mut *search.expr).chain(search.list.iter_mut()).collect(),
        Expr::Case(case) if case.expr.is_some() => {
            case.when_then_expr.iter_mut().map(|(when, _)| &mut **when).chain(case.expr.as_deref_mut()).collect()
        }
        // The planner writes `= ANY` and `<> ALL` with this function.
        Expr::ScalarFunction(call) if call.name() == "array_has" => {
            let applies = matches!(call.args.as_slice(), [list, value] if is_document(value) && is_text_list(list));
            return if applies { [KEYS, KEY].into_iter().zip(call.args.iter_mut()).collect() } else { Vec::new() };
        }
        _ => return Vec::new(),
    };
    let applies = values.iter().all(|value| is_untyped(value) || is_document(value))
        && values.iter().any(|value| !is_untyped(value) && is_document(value));
    if applies { values.into_iter().map(|value| (KEY, value)).collect() } else { Vec::new() }
}
