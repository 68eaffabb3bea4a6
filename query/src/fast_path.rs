//! Plans for few rows, where to optimize them costs more than it saves: half of what a small run took was planning.

use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule};
use datafusion::physical_plan::ExecutionPlan;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Logical plans are optimized so often in sessions that plan briefly, and only there.
const PASSES: usize = 1;

/// From now on plans of this session are made for few rows: in one part, and with no more than they need to run.
pub fn plan_briefly(session: &mut SessionState) {
    let options = session.config_mut().options_mut();
    (options.execution.target_partitions, options.optimizer.max_passes) = (1, PASSES);
    let optimizer = &mut options.optimizer;
    // Tablets take no such filters, and few rows are not worth looking for them.
    optimizer.enable_join_dynamic_filter_pushdown = false;
    optimizer.enable_topk_dynamic_filter_pushdown = false;
    optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    optimizer.enable_leaf_expression_pushdown = false;
    // Expressions go by the options as they are then.
    session.mark_start_execution();
}

/// Whether plans are made so.
pub(super) fn is_brief(options: &ConfigOptions) -> bool {
    options.optimizer.max_passes == PASSES
}

/// DataFusion's rules for physical plans, most of which rest where plans are made briefly.
pub(super) fn with_rules(session: SessionStateBuilder) -> SessionStateBuilder {
    let rules = PhysicalOptimizer::new().rules.into_iter().map(|rule| Arc::new(Resting(rule)) as _);
    session.with_physical_optimizer_rules(rules.collect())
}

/// A rule that is left out of brief plans which run without it.
#[derive(Debug)]
struct Resting(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl Resting {
    fn rests(&self, plan: &Plan, options: &ConfigOptions) -> bool {
        if !is_brief(options) || self.0.name() == JoinSelection::new().name() {
            return false;
        }
        // It brings rows together and sorts them where an operator wants that.
        self.0.name() != EnsureRequirements::new().name() || SanityCheckPlan::new().optimize(plan.clone(), options).is_ok()
    }
}

impl PhysicalOptimizerRule for Resting {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        if self.rests(&plan, options) { Ok(plan) } else { self.0.optimize(plan, options) }
    }

    fn optimize_with_context(&self, plan: Plan, context: &dyn PhysicalOptimizerContext) -> Result<Plan> {
        if self.rests(&plan, context.config_options()) { Ok(plan) } else { self.0.optimize_with_context(plan, context) }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
