//! The additions to a session, by planning phase.

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionStateDefaults;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RelationPlanner, TypePlanner};
use datafusion::logical_expr::{AggregateUDF, Expr, ScalarUDF, WindowUDF};
use datafusion::optimizer::{AnalyzerRule, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::sql::sqlparser::ast::DataType as SqlType;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

// `with_aliases` takes only static names, so DataFusion's functions are kept for the life of the process.
static SCALAR_DEFAULTS: LazyLock<Vec<Arc<ScalarUDF>>> = LazyLock::new(SessionStateDefaults::default_scalar_functions);
static AGGREGATE_DEFAULTS: LazyLock<Vec<Arc<AggregateUDF>>> = LazyLock::new(SessionStateDefaults::default_aggregate_functions);
static WINDOW_DEFAULTS: LazyLock<Vec<Arc<WindowUDF>>> = LazyLock::new(SessionStateDefaults::default_window_functions);

/// What the modules add to a session. Each list runs in the order in which they were installed.
#[derive(Default)]
pub(crate) struct Parts {
    /// These replace the session's functions of the same name or alias. A function with the name of one of DataFusion's also takes over
    /// that one's aliases, and the syntax that calls it, such as `EXTRACT` and `SUBSTRING`.
    pub scalar_functions: Vec<ScalarUDF>,
    pub aggregate_functions: Vec<AggregateUDF>,
    pub window_functions: Vec<WindowUDF>,
    /// Maps SQL type names that DataFusion lacks or maps differently. The first planner that knows a type decides.
    pub type_planners: Vec<Arc<dyn TypePlanner>>,
    /// Run while SQL is planned, before DataFusion's. Only this phase and the functions may decide the type of an expression.
    pub expr_planners: Vec<Arc<dyn ExprPlanner>>,
    /// Plan the items of `FROM`, before DataFusion does.
    pub relation_planners: Vec<Arc<dyn RelationPlanner>>,
    /// Run before DataFusion's, so before type coercion. They must descend into subqueries themselves.
    /// Incremental analysis and fingerprints see their result.
    pub analyzer_rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>>,
    /// Run after type coercion and before constant folding, in every optimizer pass. They must be idempotent, and keep names and
    /// types. Incremental analysis and fingerprints do not see their result, but predicate pushdown does.
    /// The optimizer applies a rule to subqueries only if the rule has an `apply_order`.
    pub lowering_rules: Vec<Arc<dyn OptimizerRule + Send + Sync>>,
    /// Optimizer rules to insert before DataFusion's rule of the given name.
    pub rules_before: Vec<(&'static str, Arc<dyn OptimizerRule + Send + Sync>)>,
    /// Optimizer rules that end each pass, and so see the expressions that the other rules have inlined.
    pub final_rules: Vec<Arc<dyn OptimizerRule + Send + Sync>>,
    /// Optimizer rules that replace DataFusion's rule of the same name.
    pub replaced_rules: Vec<Arc<dyn OptimizerRule + Send + Sync>>,
    /// Physical optimizer rules that run just before sorts and repartitions are placed.
    pub physical_rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>>,
    /// Physical optimizer rules that run just before the finished plan is validated.
    pub final_physical_rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>>,
    /// The names of the physical optimizer rules that must not run.
    pub removed_physical_rules: Vec<String>,
    /// Changes to the configuration.
    pub options: Vec<fn(&mut datafusion::config::ConfigOptions)>,
}

/// Appends functions to those of a session. The last registration of a name wins, so inherited aliases come first.
macro_rules! add_functions {
    ($session:expr, $ours:expr, $defaults:expr) => {{
        let functions = $session.get_or_insert_default();
        for function in &$ours {
            if let Some(replaced) = $defaults.iter().find(|default| default.name() == function.name() && !default.aliases().is_empty()) {
                functions.push(Arc::new(function.clone().with_aliases(replaced.aliases().iter().map(String::as_str))));
            }
        }
        functions.extend($ours.iter().cloned().map(Arc::new));
    }};
}

impl Parts {
    /// Adds the parts to a session that already has DataFusion's default features.
    pub(crate) fn add_to(self, mut session: SessionStateBuilder) -> SessionStateBuilder {
        let options = session.config().get_or_insert_default().options_mut();
        for change in &self.options {
            change(options);
        }
        add_functions!(session.scalar_functions(), self.scalar_functions, LazyLock::force(&SCALAR_DEFAULTS));
        add_functions!(session.aggregate_functions(), self.aggregate_functions, LazyLock::force(&AGGREGATE_DEFAULTS));
        add_functions!(session.window_functions(), self.window_functions, LazyLock::force(&WINDOW_DEFAULTS));
        let missing = self.place_rules(&mut session.optimizer().get_or_insert_default().rules);
        debug_assert!(missing.is_empty(), "the optimizer has no rules named {missing:?}");
        let physical = &mut session.physical_optimizers().get_or_insert_default().rules;
        physical.retain(|rule| self.removed_physical_rules.iter().all(|name| name != rule.name()));
        let at = physical.iter().position(|rule| rule.name() == EnsureRequirements::new().name()).unwrap_or_default();
        physical.splice(at..at, self.physical_rules);
        let at = physical.iter().position(|rule| rule.name() == SanityCheckPlan::new().name()).unwrap_or(physical.len());
        physical.splice(at..at, self.final_physical_rules);
        let analyzer = session.analyzer().get_or_insert_default();
        analyzer.rules = [self.analyzer_rules, std::mem::take(&mut analyzer.rules)].concat();
        session.relation_planners().get_or_insert_default().extend(self.relation_planners);
        let planners = session.expr_planners().get_or_insert_default();
        if !self.scalar_functions.is_empty() {
            let functions = self.scalar_functions.into_iter().map(|function| (function.name().to_owned(), Arc::new(function))).collect();
            let redirect = RedirectCalls { planners: planners.clone(), functions };
            planners.insert(0, Arc::new(redirect));
        }
        *planners = [self.expr_planners, std::mem::take(planners)].concat();
        if !self.type_planners.is_empty() {
            let mut planners = self.type_planners;
            planners.extend(session.type_planner().take());
            *session.type_planner() = Some(type_planner(planners));
        }
        session
    }

    /// Places the optimizer rules among `rules`. Returns the names that were to be replaced or preceded and are not there.
    fn place_rules(&self, rules: &mut Vec<Rule>) -> Vec<String> {
        let mut missing = Vec::new();
        *rules = [self.lowering_rules.clone(), std::mem::take(rules), self.final_rules.clone()].concat();
        for rule in &self.replaced_rules {
            match rules.iter().position(|old| old.name() == rule.name()) {
                Some(at) => rules[at] = rule.clone(),
                None => missing.push(rule.name().to_owned()),
            }
        }
        for (anchor, rule) in &self.rules_before {
            match rules.iter().position(|next| next.name() == *anchor) {
                Some(at) => rules.insert(at, rule.clone()),
                None => missing.push((*anchor).to_owned()),
            }
        }
        missing
    }
}

/// A session has one type planner. This one asks several in order.
pub(crate) fn type_planner(planners: Vec<Arc<dyn TypePlanner>>) -> Arc<dyn TypePlanner> {
    Arc::new(TypePlanners(planners))
}

#[derive(Debug)]
struct TypePlanners(Vec<Arc<dyn TypePlanner>>);

impl TypePlanner for TypePlanners {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        self.0.iter().find_map(|planner| planner.plan_type_field(sql_type).transpose()).transpose()
    }
}

/// DataFusion's expression planners call their functions directly, without a lookup by name. This planner runs them, and redirects the
/// resulting call to the function that replaces theirs.
#[derive(Debug)]
struct RedirectCalls {
    planners: Vec<Arc<dyn ExprPlanner>>,
    functions: HashMap<String, Arc<ScalarUDF>>,
}

impl RedirectCalls {
    fn plan<T>(&self, mut raw: T, plan: impl Fn(&dyn ExprPlanner, T) -> Result<PlannerResult<T>>) -> Result<PlannerResult<T>> {
        for planner in &self.planners {
            match plan(planner.as_ref(), raw)? {
                PlannerResult::Original(original) => raw = original,
                PlannerResult::Planned(mut expr) => {
                    if let Expr::ScalarFunction(call) = &mut expr
                        && let Some(replacement) = self.functions.get(call.name())
                    {
                        call.func = replacement.clone();
                    }
                    return Ok(PlannerResult::Planned(expr));
                }
            }
        }
        Ok(PlannerResult::Original(raw))
    }
}

impl ExprPlanner for RedirectCalls {
    fn plan_binary_op(&self, expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        self.plan(expr, |planner, expr| planner.plan_binary_op(expr, schema))
    }

    fn plan_field_access(&self, expr: RawFieldAccessExpr, schema: &DFSchema) -> Result<PlannerResult<RawFieldAccessExpr>> {
        self.plan(expr, |planner, expr| planner.plan_field_access(expr, schema))
    }

    fn plan_array_literal(&self, exprs: Vec<Expr>, schema: &DFSchema) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(exprs, |planner, exprs| planner.plan_array_literal(exprs, schema))
    }

    fn plan_position(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_position(args))
    }

    fn plan_extract(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_extract(args))
    }

    fn plan_substring(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_substring(args))
    }

    fn plan_overlay(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_overlay(args))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::datatypes::DataType;
    use datafusion::common::ScalarValue;
    use datafusion::logical_expr::expr_fn::SimpleScalarUDF;
    use datafusion::logical_expr::{ColumnarValue, Signature, Volatility};
    use datafusion::optimizer::Optimizer;
    use datafusion::prelude::SessionContext;

    #[derive(Debug)]
    struct Named(&'static str);

    impl OptimizerRule for Named {
        fn name(&self) -> &str {
            self.0
        }
    }

    fn rule(name: &'static str) -> Rule {
        Arc::new(Named(name))
    }

    #[test]
    fn rules_are_placed_by_name_and_unknown_names_are_reported() {
        let replacement = rule("b");
        let parts = Parts {
            lowering_rules: vec![rule("lower")],
            rules_before: vec![("a", rule("x")), ("a", rule("y")), ("no anchor", rule("z"))],
            replaced_rules: vec![replacement.clone(), rule("no rule")],
            ..Parts::default()
        };
        let mut rules = vec![rule("a"), rule("b")];
        assert_eq!(parts.place_rules(&mut rules), ["no rule", "no anchor"]);
        assert_eq!(rules.iter().map(|rule| rule.name()).collect::<Vec<_>>(), ["lower", "x", "y", "a", "b"]);
        assert!(Arc::ptr_eq(&rules[4], &replacement));
    }

    #[test]
    fn datafusion_has_every_rule_that_is_replaced_or_preceded() {
        assert_eq!(crate::parts().place_rules(&mut Optimizer::new().rules), Vec::<String>::new());
    }

    #[tokio::test]
    async fn a_replacement_takes_over_aliases_and_syntax() {
        let constant = Arc::new(|_: &[ColumnarValue]| Ok(ColumnarValue::Scalar(ScalarValue::Int64(Some(-7)))));
        let strpos = SimpleScalarUDF::new_with_signature("strpos", Signature::any(2, Volatility::Immutable), DataType::Int64, constant);
        let parts = Parts { scalar_functions: vec![strpos.into()], ..Parts::default() };
        let session = SessionContext::new_with_state(parts.add_to(SessionStateBuilder::new_with_default_features()).build());
        for call in ["strpos('ab', 'b')", "instr('ab', 'b')", "position('b' in 'ab')"] {
            let batches = session.sql(&format!("select {call}")).await.unwrap().collect().await.unwrap();
            assert_eq!(ScalarValue::try_from_array(batches[0].column(0), 0).unwrap(), ScalarValue::Int64(Some(-7)), "{call}");
        }
    }
}
