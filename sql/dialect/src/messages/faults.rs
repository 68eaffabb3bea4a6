//! Failures of the optimizer on a valid query. DataFusion describes them with plans and generated names, which mean nothing to a user.

use datafusion::error::DataFusionError;
use std::error::Error as StdError;

/// Replaces DataFusion's message.
pub(super) const MESSAGE: &str = "internal error in the query planner: it found no valid plan for this query. Write the query in another \
                                  form, for example with a subquery as a join or a sort key as a column of a CTE, and report it as a bug";

/// The starts of the contexts in which DataFusion checks the result of an optimizer rule.
const CHECKS: [&str; 3] = ["Check optimizer-specific invariants ", "PhysicalOptimizer rule '", "Invariant for ExecutionPlan node '"];

/// Whether an error is a fault of the optimizer, and not of the query. It must still have its contexts.
#[must_use]
pub fn is_planner_fault(error: &DataFusionError) -> bool {
    // Names are resolved before the optimizer runs. Its other errors can be the query's, such as a division of constants by zero.
    let is_about_names = match error.find_root() {
        DataFusionError::Plan(text) if text.starts_with("Plan: [") => return true,
        DataFusionError::Plan(text) => text.starts_with("Projections require unique expression names"),
        DataFusionError::SchemaError(..) => true,
        _ => false,
    };
    let mut causes = std::iter::successors(Some(error as &(dyn StdError + 'static)), |&cause| cause.source());
    causes.any(|cause| {
        let Some(DataFusionError::Context(context, _)) = cause.downcast_ref::<DataFusionError>() else { return false };
        CHECKS.iter().any(|check| context.starts_with(*check)) || (is_about_names && context.starts_with("Optimizer rule '"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::refusal;
    use common::Reason;
    use datafusion::arrow::datatypes::{DataType, Field, Schema};
    use datafusion::common::config::ConfigOptions;
    use datafusion::common::{Column, DFSchema};
    use datafusion::physical_expr::{PhysicalSortExpr, expressions};
    use datafusion::physical_optimizer::PhysicalOptimizerRule;
    use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
    use std::sync::Arc;

    #[test]
    fn a_rejected_plan_is_not_shown() {
        let schema = Arc::new(Schema::new(vec![Field::new("x", DataType::Int64, true)]));
        let key = PhysicalSortExpr::new_default(expressions::col("x", &schema).unwrap());
        let unsorted = SortPreservingMergeExec::new([key].into(), Arc::new(EmptyExec::new(schema)));
        let error = refusal(&SanityCheckPlan::new().optimize(Arc::new(unsorted), &ConfigOptions::new()).unwrap_err());
        assert_eq!(error, Reason::FeatureNotSupported.error(MESSAGE));
    }

    #[test]
    fn a_missing_column_is_a_fault_only_in_the_optimizer() {
        let missing = || DFSchema::empty().index_of_column(&Column::new_unqualified("x")).unwrap_err();
        assert!(!is_planner_fault(&missing()));
        assert!(is_planner_fault(&missing().context("Optimizer rule 'x' failed")));
        assert!(!is_planner_fault(&DataFusionError::Plan("LIMIT must be >= 0".into()).context("Optimizer rule 'x' failed")));
    }
}
