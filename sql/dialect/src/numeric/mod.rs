//! Numbers: overflow checks, decimals, casts, math functions and numeric aggregates.
//!
//! A query passes through these modules in order:
//!
//! - `syntax` normalizes literals and type names, and `planner` types decimal operators and ranks.
//! - `coercion` resolves mixed operand types before DataFusion does. `integer_type` tells it which integer divisions are fractional.
//!   `division` corrects the operands that it misjudges, such as the sums of a `series`.
//! - `lowering` replaces operators and casts by checked functions, and `guards` keeps those from failing on rows that a condition excludes.
//! - `zeros` makes `-0` equal to `0`, as a part of the lowering.
//!
//! The functions are in `arithmetic`, `casts`, `rounding`, `math` and `aggregates`. They build on `function`, `types`, `decimal`,
//! `float` and `plans`.
//! `formatting` has `to_char` and `to_number`, with the number templates of `template`. `internal` lists the functions of rewrites.

mod aggregates;
mod arithmetic;
mod casts;
mod coercion;
mod decimal;
mod division;
mod float;
mod formatting;
mod function;
mod guards;
mod integer_type;
mod internal;
mod lowering;
mod math;
mod planner;
mod plans;
mod rounding;
mod series;
mod syntax;
mod template;
#[cfg(test)]
mod tests;
mod types;
mod zeros;

use crate::parts::Parts;
pub(crate) use aggregates::internal_aggregates;
pub use aggregates::{
    ExactFloatSum, ExactMoments, exact_float_sum, exact_moments_state, exact_sum_state, exact_variance, is_exact_sum, is_exact_variance,
    make_sums_exact,
};
pub(crate) use division::{UNSIGNED_FUNCTIONS, correct_divisions, has_wrong_division, merges_signs};
pub use float::{parse as parse_float, to_text as float_text};
pub use integer_type::{IntegerType, integer_type};
pub(crate) use integer_type::{declared_integer_type, is_numeric, typed_series};
pub(crate) use internal::internal_functions;
pub use internal::{fixed_type, functions_of_type};
pub(crate) use plans::rewrite_expressions;
use std::sync::Arc;
pub(crate) use syntax::rewrite;

pub(crate) fn install(parts: &mut Parts) {
    parts.options.push(|options| options.sql_parser.parse_float_as_decimal = true);
    parts.scalar_functions.extend(arithmetic::functions());
    parts.scalar_functions.extend(rounding::functions());
    parts.scalar_functions.extend(math::functions());
    parts.scalar_functions.push(casts::to_numeric());
    formatting::install(&mut parts.scalar_functions);
    parts.aggregate_functions.extend(aggregates::functions());
    parts.type_planners.push(Arc::new(syntax::NumericTypePlanner));
    parts.expr_planners.push(Arc::new(planner::NumericPlanner));
    parts.analyzer_rules.push(Arc::new(coercion::NumericCoercion));
    parts.lowering_rules.push(Arc::new(lowering::CheckedNumbers));
}
