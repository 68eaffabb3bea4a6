//! The plan cache: keeps the optimized logical plans of queries, and the descriptions of prepared statements.
//!
//! The key is the SQL text, the user, the session's settings and the arguments. A statement that comes again with other arguments gets a
//! *generic plan*, which serves all values of the parameters that it only compares with columns. A plan for given arguments also
//! keeps the template of its physical plan.
//!
//! - `store` holds the entries.
//! - `inputs` checks at each use that the statement's names stand for the same tables, and that the caller may read them.
//! - `parameters` finds the parameters that can stay open, and `generic` replaces them.

mod generic;
mod inputs;
mod parameters;
mod store;
#[cfg(test)]
mod tests;

use crate::error::from_datafusion;
use crate::memory::pool_bytes;
use crate::metrics::{PlanSource, count_plan};
use crate::planner::Optimized;
use common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ParamValues, ScalarValue, TableReference};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use inputs::{Inputs, Sources, unbind};
pub(crate) use parameters::{Kind, Parameter, compared_parameters};
use sql_dialect::plan_traversal::PlanNode;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
pub(crate) use store::PlanCache;
use store::{Key, Purpose};

/// The most bytes of a process's cache, by estimate.
const MAX_BYTES: usize = 64 << 20;
/// The cache also stays below 1/n of the memory that operators may hold.
const MEMORY_DIVISOR: usize = 8;
/// A statement whose text and arguments are longer is not cached.
const MAX_STATEMENT_BYTES: usize = 64 << 10;
/// The assumed sizes of the parts of a plan.
const OPERATOR_BYTES: usize = 512;
const EXPR_BYTES: usize = 160;
const COLUMN_BYTES: usize = 48;

/// A statement whose names and types are resolved. `L` describes its result columns.
pub(crate) struct Resolved<L> {
    pub(crate) plan: LogicalPlan,
    pub(crate) labels: L,
    /// The values of the placeholders in `plan`. It may be empty if there are none.
    pub(crate) values: Vec<ScalarValue>,
    /// From [`table_names`].
    pub(crate) tables: Option<Vec<TableReference>>,
    /// From [`compared_parameters`].
    pub(crate) compared: BTreeSet<usize>,
}

/// A statement that is ready for physical planning.
#[derive(Clone)]
pub(crate) struct Plans<L> {
    /// Before analysis.
    pub(crate) plan: LogicalPlan,
    /// `None` for a statement that cannot be cached.
    pub(crate) optimized: Option<Optimized>,
    pub(crate) labels: L,
}

impl<L> Plans<L> {
    fn map(self, change: &dyn Fn(LogicalPlan) -> Option<LogicalPlan>) -> Option<Self> {
        let Optimized { plan, template } = self.optimized?;
        Some(Self { plan: change(self.plan)?, optimized: Some(Optimized { plan: change(plan)?, template }), labels: self.labels })
    }
}

/// A value that holds while a statement's names stand for `inputs`.
struct Cached<T> {
    inputs: Inputs,
    value: T,
}

/// The tables of a query. `None` for another statement, and for a query that `looks_back` in time.
pub(crate) fn table_names(statement: &Statement, looks_back: bool) -> Option<Vec<TableReference>> {
    let is_query = matches!(statement, Statement::Statement(sql) if matches!(**sql, ast::Statement::Query(_)));
    (is_query && !looks_back).then(|| Some(sql_dialect::resolve::table_references(statement).ok()?.into_iter().collect()))?
}

/// The cache as one execution of a statement sees it.
pub(crate) struct CachedStatement<'a> {
    cache: &'a PlanCache,
    session: &'a SessionState,
    /// `None` if it cannot be cached.
    text: Option<Arc<str>>,
    parameters: Vec<Parameter>,
    is_utc: bool,
    /// The parameters that may stay open, after a generic plan has failed.
    fewer_open: OnceLock<Vec<bool>>,
}

impl PlanCache {
    /// `settings` must have everything besides the catalog that planning reads. `is_utc` describes the session's time zone.
    pub(crate) fn statement<'a>(
        &'a self,
        session: &'a SessionState,
        sql: &str,
        settings: &str,
        parameters: Vec<Parameter>,
        is_utc: bool,
    ) -> CachedStatement<'a> {
        let bytes = sql.len() + parameters.iter().map(|parameter| parameter.value.size()).sum::<usize>();
        let types: Vec<_> = parameters.iter().map(|parameter| (&parameter.ty, parameter.kind)).collect();
        let is_cached = bytes <= MAX_STATEMENT_BYTES;
        let text = is_cached.then(|| format!("{settings:?} {types:?} {sql}").into());
        CachedStatement { cache: self, session, text, parameters, is_utc, fewer_open: OnceLock::new() }
    }
}

impl CachedStatement<'_> {
    /// The cached plan, or a generic one. `resolve` must leave placeholders for the parameters that its argument marks.
    ///
    /// Without a result, the caller resolves the statement and calls [`Self::add`]. Only that path reports errors.
    pub(crate) async fn find<L, F>(&self, resolve: impl FnOnce(Vec<bool>) -> F) -> Option<Plans<L>>
    where
        L: Clone + Send + Sync + 'static,
        F: Future<Output = Result<Resolved<L>>>,
    {
        if let Some(plans) = self.bound(&self.key(Purpose::Plan, &[])?).await {
            count_plan(PlanSource::Cached);
            return Some(plans);
        }
        let open = self.cache.get::<Vec<bool>>(&self.open_key()?).filter(|open| open.contains(&true))?;
        let key = self.key(Purpose::Plan, &open)?;
        let (plans, source) = match self.bound(&key).await {
            Some(plans) => (plans, PlanSource::Generic),
            None => {
                let resolved = Box::pin(resolve(open.to_vec())).await;
                (self.add_generic(key, resolved, &open).await?, PlanSource::Planned)
            }
        };
        let plans = plans.map(&|plan| generic::with_values(plan, &self.parameters).ok())?;
        let optimized = Some(Optimized { plan: generic::push_into_scans(plans.optimized?.plan).ok()?, template: None });
        count_plan(source);
        Some(Plans { plan: plans.plan, optimized, labels: plans.labels })
    }

    /// Gives a resolved statement its arguments. If it can be cached, this also optimizes and stores it.
    ///
    /// # Errors
    /// Those of analysis and optimization.
    pub(crate) async fn add<L: Clone + Send + Sync + 'static>(&self, resolved: Resolved<L>) -> Result<Plans<L>> {
        count_plan(PlanSource::Planned);
        // Only now is it known that the statement itself, or a missing right, was not the cause.
        if let Some(open) = self.fewer_open.get() {
            self.set_open(open.clone());
        }
        let Resolved { plan, labels, values, tables, compared } = resolved;
        let plan = with_arguments(plan, values)?;
        let Some((key, inputs)) = self.key(Purpose::Plan, &[]).zip(self.inputs(tables, &plan).await) else {
            return Ok(Plans { plan, optimized: None, labels });
        };
        let optimized = Optimized { plan: self.session.optimize(&plan).map_err(|e| from_datafusion(&e))?, template: Some(Arc::default()) };
        let plans = Plans { optimized: Some(optimized), plan, labels };
        let open: Vec<bool> =
            self.parameters.iter().zip(0..).map(|(parameter, at)| parameter.kind.is_some() && compared.contains(&at)).collect();
        let is_new = || self.open_key().is_some_and(|key| self.cache.get::<Vec<bool>>(&key).is_none());
        if self.store(key, inputs, plans.clone()) && open.contains(&true) && is_new() {
            self.set_open(open);
        }
        Ok(plans)
    }

    /// The statement's cached description.
    pub(crate) async fn description<D: Clone + Send + Sync + 'static>(&self) -> Option<D> {
        Some(self.current(&self.key(Purpose::Description, &[])?).await?.0)
    }

    /// Stores a description of so many columns and parameters.
    pub(crate) async fn add_description<D: Send + Sync + 'static>(&self, tables: &[TableReference], value: D, fields: usize) {
        if let Some(key) = self.key(Purpose::Description, &[])
            && let Some((inputs, _)) = Inputs::look_up(self.session, tables).await
        {
            let bytes = OPERATOR_BYTES + fields * EXPR_BYTES + inputs.views().map(estimated_bytes).sum::<usize>();
            self.cache.put(key, Cached { inputs, value }, bytes, self.max_bytes());
        }
    }

    fn key(&self, purpose: Purpose, open: &[bool]) -> Option<Key> {
        let statement = self.text.clone()?;
        let value = |(at, parameter): (usize, &Parameter)| (open.get(at) != Some(&true)).then(|| parameter.value.clone());
        Some(Key { purpose, statement, values: self.parameters.iter().enumerate().map(value).collect() })
    }

    fn open_key(&self) -> Option<Key> {
        Some(Key { purpose: Purpose::OpenParameters, statement: self.text.clone()?, values: Vec::new() })
    }

    fn set_open(&self, open: Vec<bool>) {
        if let Some(key) = self.open_key() {
            self.cache.put(key, open, self.parameters.len(), self.max_bytes());
        }
    }

    fn max_bytes(&self) -> usize {
        pool_bytes(self.session.runtime_env()).map_or(MAX_BYTES, |pool| MAX_BYTES.min(pool as usize / MEMORY_DIVISOR))
    }

    /// The value of an entry whose inputs have not changed.
    async fn current<T: Clone + Send + Sync + 'static>(&self, key: &Key) -> Option<(T, Sources)> {
        let cached = self.cache.get::<Cached<T>>(key)?;
        let sources = cached.inputs.current(self.session).await?;
        Some((cached.value.clone(), sources))
    }

    async fn bound<L: Clone + Send + Sync + 'static>(&self, key: &Key) -> Option<Plans<L>> {
        let (plans, sources) = self.current::<Plans<L>>(key).await?;
        plans.map(&|plan| sources.bind(plan))
    }

    /// The inputs of a plan that may be cached. The optimizer replaces stable functions such as `now()` by their values.
    async fn inputs(&self, tables: Option<Vec<TableReference>>, plan: &LogicalPlan) -> Option<Inputs> {
        let tables = tables.filter(|_| self.text.is_some() && !has_stable_function(plan))?;
        Some(Inputs::look_up(self.session, &tables).await?.0)
    }

    /// Returns false for a plan that scans anything but stored tables.
    fn store<L: Send + Sync + 'static>(&self, key: Key, inputs: Inputs, plans: Plans<L>) -> bool {
        let Some(value) = plans.map(&unbind) else { return false };
        // The optimized plan counts twice, for its physical template.
        let bytes = value
            .optimized
            .iter()
            .flat_map(|optimized| [&optimized.plan; 2])
            .chain([&value.plan])
            .chain(inputs.views())
            .map(estimated_bytes)
            .sum();
        self.cache.put(key, Cached { inputs, value }, bytes, self.max_bytes());
        true
    }

    /// Optimizes and stores a generic plan. If that fails, the statement's next execution leaves fewer parameters open.
    async fn add_generic<L: Clone + Send + Sync + 'static>(
        &self,
        key: Key,
        resolved: Result<Resolved<L>>,
        open: &[bool],
    ) -> Option<Plans<L>> {
        let mut unfit = BTreeSet::new();
        if let Ok(resolved) = resolved
            && let Some(inputs) = self.inputs(resolved.tables.clone(), &resolved.plan).await
            && let Some(plans) = self.generalize(resolved, open, &mut unfit)
            && self.store(key, inputs, plans.clone())
        {
            return Some(plans);
        }
        let fewer = open.iter().enumerate().map(|(at, is_open)| *is_open && !unfit.is_empty() && !unfit.contains(&at));
        let _ = self.fewer_open.set(fewer.collect());
        None
    }

    /// `None` after an error, or with the open parameters that are to blame in `unfit`.
    fn generalize<L>(&self, resolved: Resolved<L>, open: &[bool], unfit: &mut BTreeSet<usize>) -> Option<Plans<L>> {
        let plan = generic::with_variables(resolved.plan, &self.parameters, open, self.is_utc).ok()?;
        unfit.extend(generic::placeholders(&plan).ok()?.into_iter().filter(|at| open.get(*at) == Some(&true)));
        let plan = unfit.is_empty().then(|| with_arguments(plan, resolved.values))?.ok()?;
        let optimized = self.session.optimize(&plan).ok()?;
        unfit.extend(generic::misplaced_variables(&optimized).ok()?);
        unfit.is_empty().then_some(Plans { plan, optimized: Some(Optimized { plan: optimized, template: None }), labels: resolved.labels })
    }
}

/// Replaces the placeholders of a plan by their values.
pub(crate) fn with_arguments(plan: LogicalPlan, values: Vec<ScalarValue>) -> Result<LogicalPlan> {
    if values.is_empty() { Ok(plan) } else { plan.with_param_values(ParamValues::from(values)).map_err(|e| from_datafusion(&e)) }
}

fn has_stable_function(plan: &LogicalPlan) -> bool {
    let mut found = false;
    let visited = generic::visit_exprs(plan, &mut |expr| {
        found |= matches!(expr, Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Stable);
    });
    found || visited.is_err()
}

/// Constants count with their size, because constant folding can make a large one from a short text.
fn estimated_bytes(plan: &LogicalPlan) -> usize {
    let mut bytes = 0;
    let _ = generic::visit_exprs(plan, &mut |expr| {
        let held = match expr {
            Expr::Literal(value, _) => value.size(),
            Expr::Column(column) => column.name.len(),
            Expr::Alias(alias) => alias.name.len(),
            _ => 0,
        };
        bytes += EXPR_BYTES + held;
    });
    let _ = plan.apply_plans(|node| {
        bytes += OPERATOR_BYTES + node.schema().fields().len() * COLUMN_BYTES;
        Ok(TreeNodeRecursion::Continue)
    });
    bytes
}
