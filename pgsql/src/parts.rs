//! The additions to a session, by planning phase.

use crate::version::SqlVersion;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::planner::{ExprPlanner, TypePlanner};
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use datafusion::optimizer::{AnalyzerRule, OptimizerRule};
use std::sync::Arc;

/// What the modules add to a session. Each list runs in the order in which they were installed.
#[derive(Default)]
pub(crate) struct Parts {
    /// These replace DataFusion's functions of the same name or alias.
    pub scalar_functions: Vec<ScalarUDF>,
    pub aggregate_functions: Vec<AggregateUDF>,
    pub window_functions: Vec<WindowUDF>,
    /// Maps SQL type names that DataFusion lacks or maps differently. The first planner that knows a type decides.
    pub type_planners: Vec<Arc<dyn TypePlanner>>,
    /// Run while SQL is planned, before DataFusion's. Only this phase and the functions may decide the type of an expression.
    pub expr_planners: Vec<Arc<dyn ExprPlanner>>,
    /// Run before type coercion. Incremental analysis and fingerprints see their result.
    pub analyzer_rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>>,
    /// Run after type coercion and before constant folding, in every optimizer pass. They must be idempotent, and keep names and
    /// types. Incremental analysis and fingerprints do not see their result, but predicate pushdown does.
    pub lowering_rules: Vec<Arc<dyn OptimizerRule + Send + Sync>>,
    /// Optimizer rules to insert before DataFusion's rule of the given name.
    pub rules_before: Vec<(&'static str, Arc<dyn OptimizerRule + Send + Sync>)>,
    /// Optimizer rules that replace DataFusion's rule of the same name.
    pub replaced_rules: Vec<Arc<dyn OptimizerRule + Send + Sync>>,
    /// Changes to the configuration.
    pub options: Vec<fn(&mut datafusion::config::ConfigOptions)>,
}
