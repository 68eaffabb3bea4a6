//! The operators between a sort and an operator that depends on its order.

use crate::plan_traversal::TreeNode;
use crate::relational::plans::{columns, project};
use datafusion::common::{Column, Result, internal_err};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::logical_plan::{Aggregate, Distinct, DistinctOn, Filter, Limit, Sort, SubqueryAlias, Window};
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr, WindowFrame, WindowFrameUnits, WindowFunctionDefinition};
use std::collections::HashSet;
use std::sync::Arc;

/// The aggregates whose result shows the order of their input. The JSON aggregates call `array_agg`.
const ORDERED_AGGREGATES: [&str; 5] = ["array_agg", "string_agg", "first_value", "last_value", "nth_value"];
/// Without `ORDER BY` all rows are peers, so these functions have one value.
const RANKS: [&str; 4] = ["rank", "dense_rank", "percent_rank", "cume_dist"];

/// Whether the result of an operator depends on the order of its input, because it has no `ORDER BY` of its own.
pub(super) fn depends_on_order(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Limit(_) => true,
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.sort_expr.is_none(),
        LogicalPlan::Aggregate(aggregate) => aggregate.aggr_expr.iter().any(needs_keys),
        LogicalPlan::Window(window) => window.window_expr.iter().any(needs_keys),
        _ => false,
    }
}

fn unaliased(mut expr: &Expr) -> &Expr {
    while let Expr::Alias(alias) = expr {
        expr = alias.expr.as_ref();
    }
    expr
}

fn needs_keys(call: &Expr) -> bool {
    match unaliased(call) {
        Expr::AggregateFunction(call) => {
            call.params.order_by.is_empty() && !call.params.distinct && ORDERED_AGGREGATES.contains(&call.func.name())
        }
        Expr::WindowFunction(call) => {
            let WindowFunction { fun, params } = call.as_ref();
            let shows_order = match fun {
                WindowFunctionDefinition::WindowUDF(_) => !RANKS.contains(&fun.name()),
                WindowFunctionDefinition::AggregateUDF(_) => {
                    ORDERED_AGGREGATES.contains(&fun.name()) || !is_whole(&params.window_frame) || crate::frames::is_marked(call)
                }
            };
            shows_order && params.order_by.is_empty() && !params.distinct && params.window_frame.units == WindowFrameUnits::Rows
        }
        _ => false,
    }
}

fn is_whole(frame: &WindowFrame) -> bool {
    frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded()
}

/// Whether an operator only selects or renames columns. DataFusion keeps the order through it.
pub(super) fn is_transparent(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Projection(list) => list.expr.iter().all(|expr| matches!(unaliased(expr), Expr::Column(_))),
        other => matches!(other, LogicalPlan::SubqueryAlias(_)),
    }
}

/// Whether an operator returns its rows in the order of its input in PostgreSQL.
pub(super) fn passes_order(node: &LogicalPlan) -> bool {
    let sorts = |call: &Expr| match unaliased(call) {
        Expr::WindowFunction(call) => !call.params.partition_by.is_empty() || !call.params.order_by.is_empty(),
        _ => true,
    };
    match node {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Limit(_) => true,
        LogicalPlan::Window(window) => !window.window_expr.iter().any(sorts),
        _ => false,
    }
}

/// The keys that an operator sorts its result by.
pub(super) fn sort_keys(node: &LogicalPlan) -> Option<&[SortExpr]> {
    match node {
        LogicalPlan::Sort(sort) => Some(&sort.expr),
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.sort_expr.as_ref()?.get(..distinct.on_expr.len()),
        _ => None,
    }
}

fn has_subquery(key: &SortExpr) -> bool {
    key.expr.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)))).unwrap_or(true)
}

/// A sort, and the operators above it that pass its order on.
pub(super) struct Chain<'a> {
    /// From the top down.
    steps: Vec<&'a LogicalPlan>,
    source: &'a LogicalPlan,
    keys: &'a [SortExpr],
}

impl<'a> Chain<'a> {
    /// The chain that starts with `plan`, if the rows of `plan` have an order that can be passed up.
    pub(super) fn below(plan: &'a LogicalPlan) -> Option<Self> {
        let (mut steps, mut source) = (Vec::new(), plan);
        while passes_order(source) {
            steps.push(source);
            source = source.inputs().first().copied()?;
        }
        let chain = Self { steps, source, keys: sort_keys(source)? };
        // The outer columns of a subquery in a key are bound only while it is in the sort.
        (chain.is_direct() || !chain.keys.iter().any(has_subquery)).then_some(chain)
    }

    /// Whether DataFusion delivers the rows in order to a limit or as the result.
    pub(super) fn is_direct(&self) -> bool {
        self.steps.iter().all(|step| is_transparent(step) || matches!(step, LogicalPlan::Limit(_)))
    }

    pub(super) fn starts_with_limit(&self) -> bool {
        matches!(self.steps.iter().find(|step| !is_transparent(step)), Some(LogicalPlan::Limit(_)))
    }

    /// Rebuilds the chain without its sort, and with a hidden column for each key.
    pub(super) fn lift(&self) -> Result<Lifted> {
        let schemas = self.steps.iter().chain([&self.source]).map(|node| node.schema());
        let taken: HashSet<&String> = schemas.flat_map(|schema| schema.fields().iter().map(|field| field.name())).collect();
        let names = (1_usize..).map(|number| format!("__order_{number}")).filter(|name| !taken.contains(name));
        let keys: Vec<(String, SortExpr)> = names.zip(self.keys.iter().cloned()).collect();
        let hidden = keys.iter().map(|(name, key)| key.expr.clone().unalias().alias(name));
        let plan = match self.source {
            LogicalPlan::Sort(sort) => {
                let input = if sort.fetch.is_some() { self.source } else { sort.input.as_ref() };
                project(input.clone(), columns(input).into_iter().chain(hidden).collect())?
            }
            LogicalPlan::Distinct(Distinct::On(on)) => {
                let list = on.select_expr.iter().cloned().chain(hidden).collect();
                LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on.on_expr.clone(), list, on.sort_expr.clone(), on.input.clone())?))
            }
            other => return internal_err!("{} does not sort", other.display()),
        };
        let mut lifted = Lifted { plan, keys };
        for step in self.steps.iter().rev() {
            lifted.plan = lifted.below(step)?;
        }
        Ok(lifted)
    }
}

/// Unsorted rows whose hidden columns give their order.
pub(super) struct Lifted {
    plan: LogicalPlan,
    /// The name of each hidden column, and the key that it holds.
    keys: Vec<(String, SortExpr)>,
}

impl Lifted {
    fn keys(&self) -> Result<Vec<SortExpr>> {
        let column = |name: &str| self.plan.schema().qualified_field_with_unqualified_name(name).map(Column::from);
        self.keys.iter().map(|(name, key)| Ok(key.with_expr(Expr::Column(column(name)?)))).collect()
    }

    pub(super) fn sorted(&self) -> Result<LogicalPlan> {
        Ok(LogicalPlan::Sort(Sort { expr: self.keys()?, input: Arc::new(self.plan.clone()), fetch: None }))
    }

    /// A copy of `node` that reads these rows in their order. An operator that passes the order on keeps the hidden columns.
    pub(super) fn below(&self, node: &LogicalPlan) -> Result<LogicalPlan> {
        let (mut input, keys) = (Arc::new(self.plan.clone()), self.keys()?);
        Ok(match node {
            LogicalPlan::Projection(list) => {
                project(self.plan.clone(), list.expr.iter().cloned().chain(keys.into_iter().map(|key| key.expr)).collect())?
            }
            LogicalPlan::Filter(filter) => LogicalPlan::Filter(Filter::try_new(filter.predicate.clone(), input)?),
            LogicalPlan::SubqueryAlias(alias) => LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias.clone())?),
            LogicalPlan::Limit(limit) => LogicalPlan::Limit(Limit { input: Arc::new(self.sorted()?), ..limit.clone() }),
            LogicalPlan::Distinct(Distinct::On(on)) => {
                let order = on.on_expr.iter().map(|key| key.clone().sort(true, false)).chain(keys).collect();
                LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on.on_expr.clone(), on.select_expr.clone(), Some(order), input)?))
            }
            LogicalPlan::Aggregate(aggregate) => {
                let calls = aggregate.aggr_expr.iter().map(|call| with_keys(call, &keys)).collect();
                LogicalPlan::Aggregate(Aggregate::try_new(input, aggregate.group_expr.clone(), calls)?)
            }
            LogicalPlan::Window(window) => {
                // The functions of one operator must have the same order.
                let (ordered, others): (Vec<_>, Vec<_>) = window.window_expr.iter().partition(|call| needs_keys(call));
                for calls in [others, ordered].into_iter().filter(|calls| !calls.is_empty()) {
                    let calls = calls.into_iter().map(|call| with_keys(call, &keys)).collect();
                    input = Arc::new(LogicalPlan::Window(Window::try_new(calls, input)?));
                }
                Arc::unwrap_or_clone(input)
            }
            other => return internal_err!("{} does not use the order of its input", other.display()),
        })
    }
}

/// Gives a call that depends on the order an `ORDER BY`. It keeps its name.
fn with_keys(call: &Expr, keys: &[SortExpr]) -> Expr {
    if !needs_keys(call) {
        return call.clone();
    }
    let mut ordered = unaliased(call).clone();
    match &mut ordered {
        Expr::AggregateFunction(call) => call.params.order_by = keys.to_vec(),
        Expr::WindowFunction(call) => call.params.order_by = keys.to_vec(),
        _ => {}
    }
    ordered.alias(call.schema_name().to_string())
}
