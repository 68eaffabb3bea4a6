//! Text, JSON, UUIDs, lists, booleans, and the aggregates that do no arithmetic.
//!
//! - `syntax` and `calls` rewrite the syntax tree, and `planning` makes the rewrites that depend on types.
//! - `json`, `editing`, `lists`, `padding`, `patterns` and `text` define scalar functions with the scaffold in `row_function`.
//! - `json_search` makes `IN` lists, `CASE` and `ANY` compare JSON by value.
//! - `marks` tells JSON and UUIDs from text, and `propagation` keeps those types through functions and lists.
//! - `hypothetical` rewrites `rank(x) WITHIN GROUP` and its relatives.
//! - `document` reads JSON, and `values` writes values as text and as JSON.
//! - `ordered_set` defines the percentiles and `mode`, and `booleans` lets `bool_and` and `bool_or` slide.
//! - `records` puts row constructors into JSON, and `set_returning` unnests the functions that return rows.
//! - `overrides`, `distinct_order` and `sketch_size` correct or limit functions of DataFusion.

mod booleans;
mod calls;
mod distinct_order;
mod document;
mod editing;
mod hypothetical;
mod json;
mod json_search;
mod lists;
mod marks;
mod ordered_set;
mod overrides;
mod padding;
mod patterns;
mod planning;
mod propagation;
mod records;
mod row_function;
mod set_returning;
mod sketch_size;
mod syntax;
#[cfg(test)]
mod tests;
mod text;
mod values;

use crate::parts::Parts;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::traversal::VisitMut;
pub(crate) use calls::{arguments, call};
use common::value::is_json;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF};
use datafusion::sql::sqlparser::ast::Statement;
pub(crate) use distinct_order::self_sorting_variants;
pub use document::jsonb_text;
pub(crate) use json_search::json_search_repair;
pub(crate) use lists::comparisons::list_correction;
pub(crate) use patterns::has_special_brackets;
pub(crate) use records::json_arguments;
use row_function::{RowFunction, is_binary, is_list, is_text};
pub(crate) use set_returning::returns_sets;
use std::sync::Arc;
pub use text::numeric_text;

pub(crate) fn install(parts: &mut Parts) {
    let functions: Vec<ScalarUDF> = [
        json::functions,
        json_search::functions,
        editing::functions,
        lists::functions,
        padding::functions,
        patterns::functions,
        text::functions,
    ]
    .iter()
    .flat_map(|of| of())
    .map(RowFunction::udf)
    .chain(marks::functions())
    .chain([json::normalizer()])
    .collect();
    parts.scalar_functions.extend(functions.iter().cloned());
    parts.scalar_functions.extend(overrides::functions());
    parts.lowering_rules.push(Arc::new(distinct_order::DistinctOrder));
    parts.lowering_rules.push(Arc::new(sketch_size::SketchSize));
    parts.lowering_rules.push(Arc::new(lists::comparisons::CompareLists));
    parts.aggregate_functions.extend(ordered_set::functions());
    parts.aggregate_functions.extend(booleans::functions());
    let rewrites = Arc::new(planning::TypedRewrites(functions));
    parts.expr_planners.push(rewrites.clone());
    // First, so that the rules of the other modules see the casts to text that this one adds.
    parts.analyzer_rules.insert(0, rewrites);
    parts.analyzer_rules.push(Arc::new(propagation::ResultLists));
}

pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    statement.visit(&mut syntax::Rewriter).break_value().map_or(Ok(()), Err)
}

pub(crate) fn corrections(plan: &LogicalPlan) -> Vec<&'static str> {
    let mut found = Vec::from_iter(list_correction(plan));
    // The closures return no errors.
    let _ = plan.apply_plans(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                found.extend(correction(part, &schema));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    found
}

fn correction(expr: &Expr, schema: &DFSchema) -> Option<&'static str> {
    let type_of = |expr: &Expr| expr.get_type(schema).unwrap_or(DataType::Null);
    let cast_from = |expr: &Expr| if let Expr::Cast(cast) = expr { type_of(&cast.expr) } else { type_of(expr) };
    let is_document = |expr: &Expr| {
        matches!(expr, Expr::ScalarFunction(call) if call.name() == "json_get")
            || expr.to_field(schema).is_ok_and(|(_, field)| is_json(&field) && is_text(field.data_type()))
    };
    let is_plain_pattern = |expr: &Expr| match expr {
        Expr::Literal(ScalarValue::Utf8(Some(text)), _) => patterns::operator_pattern(text).is_ok_and(|translated| translated == *text),
        _ => false,
    };
    match expr {
        Expr::SimilarTo(_) => Some("SIMILAR TO"),
        Expr::InList(search) if is_document(&search.expr) => Some("comparison and concatenation of JSON"),
        Expr::Case(case) if case.expr.as_deref().is_some_and(is_document) => Some("comparison and concatenation of JSON"),
        Expr::Cast(cast) => {
            let (from, to) = (type_of(&cast.expr), cast.field.data_type());
            if is_text(&from) && is_binary(to) {
                return Some("casts of text to bytes");
            }
            (is_text(to) && (is_list(&from) || is_binary(&from))).then_some("casts of lists and bytes to text")
        }
        Expr::BinaryExpr(binary) => match binary.op {
            Operator::RegexMatch | Operator::RegexIMatch | Operator::RegexNotMatch | Operator::RegexNotIMatch => {
                (!is_plain_pattern(&binary.right)).then_some("regular expressions")
            }
            Operator::Eq | Operator::NotEq | Operator::StringConcat => {
                (is_document(&binary.left) || is_document(&binary.right)).then_some("comparison and concatenation of JSON")
            }
            _ => None,
        },
        Expr::AggregateFunction(call) => match call.func.name() {
            "percentile_cont" => Some("percentile_cont"),
            "array_agg" | "string_agg" if call.params.distinct && call.params.order_by.is_empty() => Some("the order of DISTINCT values"),
            _ => None,
        },
        Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
            ("regexp_replace" | "regexp_match" | "regexp_count", _) => Some("regular expressions"),
            ("regexp_like", [_, pattern, ..]) if !is_plain_pattern(pattern) => Some("regular expressions"),
            ("array_remove" | "array_replace", _) => Some("array_remove and array_replace"),
            ("array_length", [_, _]) => Some("array_length of an empty list"),
            ("array_element" | "array_slice", [_, bounds @ ..]) if bounds.iter().any(|bound| !matches!(bound, Expr::Literal(..))) => {
                Some("negative subscripts")
            }
            ("array_to_string", [list, ..]) => {
                let is_plain = |ty: &DataType| is_text(ty) || ty.is_integer();
                matches!(type_of(list), DataType::List(element) if !is_plain(element.data_type())).then_some("the text of list elements")
            }
            ("array_has", [_, value]) if is_document(value) => Some("comparison and concatenation of JSON"),
            ("array_has_all", _) => Some("containment of lists with nulls"),
            ("encode", [_, Expr::Literal(format, _)]) if format.try_as_str() == Some(Some("base64")) => Some("base64 padding"),
            ("concat" | "concat_ws", args) if args.iter().any(|arg| cast_from(arg) == DataType::Boolean) => Some("booleans in concat"),
            ("character_length", [value]) if is_binary(&cast_from(value)) => Some("the length of bytes"),
            _ => None,
        },
        _ => None,
    }
}
