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
use crate::traversal::VisitMut;
pub(crate) use calls::{arguments, call};
use datafusion::logical_expr::ScalarUDF;
use datafusion::sql::sqlparser::ast::Statement;
pub(crate) use distinct_order::self_sorting_variants;
pub use document::jsonb_text;
pub(crate) use records::json_arguments;
use row_function::RowFunction;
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
