//! Guards around those of DataFusion's optimizations that can change a result.
//!
//! - `computed_keys` turns the sort keys whose order DataFusion cannot track into columns.
//! - `dependencies` removes the functional dependencies that do not hold.
//! - `distinct_limits` removes the limit that a sorted `DISTINCT` cannot run with.
//! - `equal_windows` keeps window calls out of common subexpressions.
//! - `properties` hides the orders and constants that a join or a union does not keep. `join_keys` keeps keys while joins are reordered.
//! - `pushdown` limits predicate pushdown, and `unions` keeps the columns of a union in place.
//! - `sort_keys` restores the keys that a sort has omitted and a later operator needs.

mod computed_keys;
mod dependencies;
mod distinct_limits;
mod equal_windows;
mod join_keys;
mod properties;
mod pushdown;
mod sort_keys;
mod unions;

use crate::parts::Parts;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
pub(crate) use dependencies::mark_grouped;
pub use properties::HidePropertiesExec;
use std::sync::Arc;

pub(super) fn install(parts: &mut Parts) {
    parts.relation_planners.push(Arc::new(dependencies::GroupedInputPlanner));
    parts.rules_before.push(("optimize_projections", Arc::new(computed_keys::ProjectComputedKeys)));
    for reader in ["replace_distinct_aggregate", "eliminate_join", "eliminate_duplicated_expr", "optimize_projections"] {
        parts.rules_before.push((reader, Arc::new(dependencies::CorrectDependencies)));
    }
    parts.rules_before.push(("eliminate_cross_join", Arc::new(join_keys::KeepSpanningKeys)));
    // These find a column by its name, which both sides of a join can have. Tablets get their filters from the logical plan.
    parts
        .removed_physical_rules
        .extend([FilterPushdown::new(), FilterPushdown::new_post_optimization()].map(|rule| rule.name().to_owned()));
    // It replaces an aggregate that has a `FILTER` by the result of another aggregate below it. Tablets have no exact statistics anyway.
    parts.removed_physical_rules.push(AggregateStatistics::new().name().to_owned());
    parts.physical_rules.push(Arc::new(properties::HideProperties));
    parts.final_physical_rules.push(Arc::new(sort_keys::RestoreSortKeys));
    parts.final_physical_rules.push(Arc::new(distinct_limits::RemoveDistinctLimits));
    // The first moves a limit below windows and computed sort keys. The second reads too few rows for one window over another.
    parts.options.push(|options| (options.optimizer.enable_topk_aggregation, options.optimizer.enable_window_limits) = (false, false));
    // It moves the field of a struct below an alias, where two columns can then have one name. Tablets scan whole columns anyway.
    parts.options.push(|options| options.optimizer.enable_leaf_expression_pushdown = false);
    // An expression can be nullable in the physical plan and not in the logical one, which is harmless.
    parts.options.push(|options| options.execution.skip_physical_aggregate_schema_check = true);
    parts.replaced_rules.push(Arc::new(equal_windows::EliminateCommonSubexpressions));
    parts.replaced_rules.push(Arc::new(unions::PropagateEmptyInputs));
    parts.replaced_rules.push(Arc::new(pushdown::PushDownFilters));
}
