//! Relational semantics: subqueries, joins, grouping sets, set operations and three-valued logic.
//!
//! - `syntax` rewrites the constructs that DataFusion's planner rejects or misreads.
//! - `subqueries` decorrelates the subqueries that DataFusion cannot run, or runs with wrong results.
//! - `guards` keeps the optimizer from changing results. `grouping_sets` expands grouping sets to unions.
//! - `asof` plans `ASOF JOIN`.
//! - `multisets` computes `EXCEPT ALL` and `INTERSECT ALL`.
//! - `in_lists` keeps the simplifier from merging `IN` lists where that loses nulls, and takes computed elements out of them.
//! - `null_safe_joins` keeps `=` and `IS NOT DISTINCT FROM` apart when joins are reordered.
//! - `exact_names` tells apart the expressions to which DataFusion gives the same name.
//! - `row_order` passes the order of a subquery on to the outer query.

mod asof;
mod exact_names;
mod grouping_sets;
mod guards;
mod in_lists;
mod multisets;
mod null_safe_joins;
mod plans;
mod row_order;
mod subqueries;
mod syntax;
#[cfg(test)]
mod tests;

use crate::parts::Parts;
pub use asof::{ASOF_ROW, AsofIndex, dependency_join_type, is_asof_join};
pub(crate) use asof::{MARKER as ASOF_MARKER, row_function as asof_function};
use datafusion::sql::sqlparser::ast::Statement;
pub use grouping_sets::expand as expand_grouping_sets;
pub use guards::HidePropertiesExec;
pub(crate) use guards::mark_grouped;
pub(crate) use in_lists::UNMERGED;
pub use multisets::is_copy_number;
pub(crate) use row_order::loses_order;
use std::sync::Arc;
pub(crate) use subqueries::single_row_function;
pub(crate) use syntax::build;
pub(crate) use syntax::distinguish_lists;

pub(crate) fn install(parts: &mut Parts) {
    parts.options.push(|options| options.sql_parser.enable_subquery_sort_elimination = false);
    parts.analyzer_rules.push(Arc::new(row_order::InheritOrder));
    parts.analyzer_rules.push(Arc::new(multisets::NumberDuplicates));
    parts.analyzer_rules.push(Arc::new(subqueries::Decorrelate));
    parts.lowering_rules.push(Arc::new(subqueries::Decorrelate));
    parts.rules_before.push(("simplify_expressions", Arc::new(in_lists::SeparateInLists)));
    parts.rules_before.push(("extract_equijoin_predicate", Arc::new(null_safe_joins::KeysToFilter)));
    parts.rules_before.push(("eliminate_cross_join", Arc::new(null_safe_joins::KeysToFilter)));
    parts.rules_before.push(("eliminate_group_by_constant", Arc::new(null_safe_joins::FilterToKeys)));
    parts.rules_before.push(("optimize_projections", Arc::new(exact_names::NameJoinKeys)));
    parts.final_rules.push(Arc::new(in_lists::CompareComputedElements));
    guards::install(parts);
    asof::install(parts);
    parts.scalar_functions.push(exact_names::function());
}

pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    syntax::rewrite(statement)
}

pub(crate) fn finish(statement: &mut Statement) -> common::Result<()> {
    syntax::finish(statement)
}
