//! The logical node that marks a copy of a shared subplan, and its translation to the physical operator.

use super::exec::{SharedResult, SharedSubplanExec};
use datafusion::catalog::Session;
use datafusion::common::{DFSchemaRef, Result, internal_datafusion_err};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

type Plan = Arc<dyn ExecutionPlan>;

/// All nodes of a plan with one `id` return the same rows.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub(super) struct SharedSubplan {
    pub(super) id: usize,
    pub(super) input: LogicalPlan,
}

impl UserDefinedLogicalNodeCore for SharedSubplan {
    fn name(&self) -> &str {
        "SharedSubplan"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedSubplan: #{}", self.id)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { id: self.id, input: inputs.pop().ok_or_else(|| internal_datafusion_err!("a shared subplan has no input"))? })
    }
}

/// DataFusion's planner, with shared subplans. It must plan only one plan, because their results belong to one execution.
pub(crate) fn physical_planner() -> DefaultPhysicalPlanner {
    DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(SharedSubplanPlanner::default())])
}

#[derive(Default)]
struct SharedSubplanPlanner {
    /// By id. Held only to find one.
    results: Mutex<HashMap<usize, Arc<SharedResult>>>,
    copies: AtomicUsize,
}

impl SharedSubplanPlanner {
    fn plan<'a>(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Plan],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> BoxFuture<'a, Result<Option<Plan>>> {
        let planned = node.as_any().downcast_ref::<SharedSubplan>().zip(inputs.first()).map(|(node, input)| {
            let result = Arc::clone(self.results.lock().entry(node.id).or_default());
            Arc::new(SharedSubplanExec::new(node.id, self.copies.fetch_add(1, Ordering::Relaxed), Arc::clone(input), result)) as Plan
        });
        ready(Ok(planned)).boxed()
    }
}

impl ExtensionPlanner for SharedSubplanPlanner {
    delegate_async! {
        fn plan_extension<'p, 'n, 'l, 'e, 'i, 's, 'c>(
            planner: &'p dyn PhysicalPlanner,
            node: &'n dyn UserDefinedLogicalNode,
            logical: &'l [&'e LogicalPlan],
            inputs: &'i [Plan],
            session: &'s dyn Session,
            context: &'c PhysicalPlanningContext
        ) -> Result<Option<Plan>> = plan
    }
}
