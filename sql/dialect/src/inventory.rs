//! The inventory of functions: every function that a plan can call.
//!
//! A name does not identify a function. DataFusion and this crate have different functions of one name, and rewrites add functions that no
//! session registers. So a process that sends a plan names each function by its position in these lists, whose order is fixed.
//! A rewrite that creates a new function must add it here. Otherwise the plans that call it are not distributed.

use crate::{frames, functions, numeric, relational, temporal};
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use std::sync::Arc;

/// DataFusion's functions and this crate's, except for those that have a [`crate::fixed_type`].
#[derive(Debug)]
pub struct Inventory {
    /// The scalar functions.
    pub scalar: Vec<Arc<ScalarUDF>>,
    /// The aggregate functions.
    pub aggregate: Vec<Arc<AggregateUDF>>,
    /// The window functions.
    pub window: Vec<Arc<WindowUDF>>,
}

impl Inventory {
    /// Builds the lists, which takes about as long as building a session.
    #[must_use]
    pub fn collect() -> Self {
        // The builder still has the functions that this crate's replace.
        let mut session = crate::install(SessionStateBuilder::new().with_default_features());
        let mut scalar = session.scalar_functions().take().unwrap_or_default();
        let relational = vec![relational::single_row_function(), ScalarUDF::clone(&relational::UNMERGED)];
        let internal = [temporal::internal_functions(), numeric::internal_functions(), relational];
        scalar.extend(internal.into_iter().flatten().map(Arc::new));
        let mut aggregate = session.aggregate_functions().take().unwrap_or_default();
        aggregate.extend(temporal::internal_aggregates());
        let mut wrapped = Vec::new();
        for function in &aggregate {
            wrapped.extend(crate::merging_rollups(function));
            wrapped.push(frames::recomputed(function));
            wrapped.extend(functions::self_sorting_variants(function));
        }
        aggregate.extend(wrapped.into_iter().map(Arc::new));
        let mut window = session.window_functions().take().unwrap_or_default();
        window.extend(frames::functions(&aggregate));
        window.push(relational::asof_function());
        aggregate.extend(numeric::internal_aggregates());
        Self { scalar, aggregate, window }
    }

    /// The functions that a plan calls and that the inventory lacks.
    #[cfg(test)]
    pub(crate) fn missing_in(&self, plan: &datafusion::logical_expr::LogicalPlan) -> Vec<String> {
        use crate::plan_traversal::{PlanNode, TreeNode};
        use datafusion::common::tree_node::TreeNodeRecursion;
        use datafusion::logical_expr::{Expr, WindowFunctionDefinition};
        let mut missing = Vec::new();
        let mut check = |expr: &Expr| {
            let is_listed = match expr {
                Expr::ScalarFunction(call) => match numeric::fixed_type(&call.func) {
                    Some(result) => numeric::functions_of_type(result).contains(&*call.func),
                    None => self.scalar.contains(&call.func),
                },
                Expr::AggregateFunction(call) => self.aggregate.contains(&call.func),
                Expr::WindowFunction(call) => match &call.fun {
                    WindowFunctionDefinition::AggregateUDF(function) => self.aggregate.contains(function),
                    WindowFunctionDefinition::WindowUDF(function) => self.window.contains(function),
                },
                _ => true,
            };
            if !is_listed {
                missing.push(expr.to_string());
            }
            Ok(TreeNodeRecursion::Continue)
        };
        plan.apply_plans(|node| node.apply_exprs(|expr| expr.apply(&mut check))).expect("the check does not fail");
        missing
    }
}
