//! Fast-path planning for queries over few rows, where optimization costs more than it saves.
//!
//! Full planning can take half of a small run's time. A session on the fast path uses one partition and one logical optimizer
//! pass, and skips the physical optimizer rules that a plan does not need in order to run. A join without keys gets more passes.

use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule};
use datafusion::physical_plan::ExecutionPlan;
use sql_dialect::plan_traversal::PlanNode;
use std::any::Any;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Passes of the logical optimizer on the fast path.
const OPTIMIZER_PASSES: usize = 1;
/// The further passes for a plan with a nested loop join. With these, it has as many as off the fast path.
const JOIN_PASSES: usize = 2;

/// Marks a session as being on the fast path. It extends `ConfigOptions`, which physical optimizer rules receive.
#[derive(Clone, Copy, Debug)]
struct FastPath;

impl ConfigExtension for FastPath {
    const PREFIX: &'static str = "stele_fast_path";
}

impl ExtensionOptions for FastPath {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(*self)
    }

    fn set(&mut self, key: &str, _: &str) -> Result<()> {
        Err(DataFusionError::Configuration(format!("unknown option '{key}': the fast path has no options")))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}

/// Puts a session on the fast path: its plans have one partition and only the optimizations that they need to run.
pub fn enable_fast_path(session: &mut SessionState) {
    let options = session.config_mut().options_mut();
    (options.execution.target_partitions, options.optimizer.max_passes) = (1, OPTIMIZER_PASSES);
    options.extensions.insert(FastPath);
    let optimizer = &mut options.optimizer;
    // Tablets take no such filters, and few rows are not worth looking for them.
    optimizer.enable_join_dynamic_filter_pushdown = false;
    optimizer.enable_topk_dynamic_filter_pushdown = false;
    optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    optimizer.enable_leaf_expression_pushdown = false;
    // Expressions go by the options as they are then.
    session.mark_start_execution();
}

/// Whether the session of these options is on the fast path.
pub(super) fn is_fast_path(options: &ConfigOptions) -> bool {
    options.extensions.get::<FastPath>().is_some()
}

/// Optimizes a plan further while it has a join without keys. One pass does not find those of `FROM a, b` below an `IN` or `EXISTS`.
pub(super) fn find_join_keys(mut plan: LogicalPlan, session: &dyn Session) -> Result<LogicalPlan> {
    let Some(state) = session.as_any().downcast_ref::<SessionState>() else { return Ok(plan) };
    for _ in 0..JOIN_PASSES {
        if has_nested_loop(&plan)? {
            plan = state.optimizer().optimize(plan, state, |_, _| {})?;
        }
    }
    Ok(plan)
}

fn has_nested_loop(plan: &LogicalPlan) -> Result<bool> {
    let search = plan.apply_plans(|node| {
        let is_found = matches!(node, LogicalPlan::Join(join) if join.on.is_empty());
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    Ok(search? == TreeNodeRecursion::Stop)
}

/// Installs DataFusion's physical optimizer rules, wrapped so that the fast path can skip them.
pub(super) fn with_rules(session: SessionStateBuilder) -> SessionStateBuilder {
    let rules = PhysicalOptimizer::new().rules.into_iter().map(|rule| Arc::new(SkippableRule(rule)) as _);
    session.with_physical_optimizer_rules(rules.collect())
}

/// A rule that the fast path skips, unless the plan needs it.
#[derive(Debug)]
struct SkippableRule(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl SkippableRule {
    fn is_skipped(&self, plan: &Plan, options: &ConfigOptions) -> bool {
        if !is_fast_path(options) || self.0.name() == JoinSelection::new().name() {
            return false;
        }
        // It brings rows together and sorts them where an operator wants that.
        self.0.name() != EnsureRequirements::new().name() || SanityCheckPlan::new().optimize(plan.clone(), options).is_ok()
    }
}

impl PhysicalOptimizerRule for SkippableRule {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        if self.is_skipped(&plan, options) { Ok(plan) } else { self.0.optimize(plan, options) }
    }

    fn optimize_with_context(&self, plan: Plan, context: &dyn PhysicalOptimizerContext) -> Result<Plan> {
        if self.is_skipped(&plan, context.config_options()) { Ok(plan) } else { self.0.optimize_with_context(plan, context) }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::datatypes::{DataType, Field, Schema};
    use datafusion::datasource::MemTable;
    use datafusion::physical_plan::displayable;

    #[test]
    fn only_the_extension_selects_the_fast_path() {
        let mut session = SessionStateBuilder::new().build();
        session.config_mut().options_mut().optimizer.max_passes = OPTIMIZER_PASSES;
        assert!(!is_fast_path(session.config().options()));
        enable_fast_path(&mut session);
        assert!(is_fast_path(session.config().options()));
    }

    #[tokio::test]
    async fn a_join_below_a_subquery_gets_its_keys() {
        let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
        let table = Arc::new(MemTable::try_new(schema, vec![vec![]]).unwrap());
        let mut session = crate::session_with(vec![("d.t".to_owned(), table as _)]).unwrap().state();
        enable_fast_path(&mut session);
        let sql = "select a.k from d.t a, d.t b, d.t c where a.k in (select k from d.t where k > 0) and a.k = b.k and b.k = c.k";
        let physical = session.create_physical_plan(&crate::plan(&session, sql).await.unwrap()).await.unwrap();
        let shown = displayable(physical.as_ref()).indent(false).to_string();
        assert_eq!(shown.matches("HashJoinExec").count(), 3, "{shown}");
    }
}
