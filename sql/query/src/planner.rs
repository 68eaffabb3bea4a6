//! The query planner: applies final rewrites to an optimized logical plan, then creates the physical plan.
//!
//! It restores residual filters and tells each scan whether row order and row counts matter. Except on the fast path, it also
//! pushes aggregates and hints down to tablets, and replaces casts from timestamp to date by a division.

mod template;

pub(crate) use template::Optimized;

use super::residual::restore_filters;
use super::table::{LargeTables, Usage, push_attributes, push_implied_filters, push_top_n, scan_windows_in_sequence, used};
use crate::bounded_memory::{self, Footprint};
use crate::day_truncation::DAYS;
use crate::distributed::is_staged;
use crate::fast_path::{find_join_keys, is_fast_path};
use crate::functions::copy_numbers::number_by_image;
use crate::partial_aggregate::group_at_tablets;
use crate::{runtime_filter, statistics};
use boxed::boxed;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Cast, Expr, ExprSchemable, LogicalPlan, TableScan};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use sql_dialect::{is_exact_sum, make_sums_exact};
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Aggregate functions whose result is bit-identical for any row order, unless they add floats.
const ORDER_INSENSITIVE: [&str; 12] =
    ["count", "min", "max", "sum", "avg", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor", "approx_distinct", "median"];

/// With more threads, a query reads its tablets at once and sorts all rows. A run encodes its result on one thread anyway.
const MAX_SEQUENTIAL_THREADS: usize = 4;

/// Whoever plans with it does not mind in which order results come.
#[derive(Debug)]
struct Unsorted;

/// From now on plans of this session are those of runs, of which so many share the processors. What they give is sorted by keys anyway.
pub fn plan_for_run(session: &mut SessionState, at_once: usize) {
    let config = session.config_mut();
    config.set_extension(Arc::new(Unsorted));
    // To split rows among threads, and to put together what these have made of them, costs more than it saves where others wait.
    let threads = config.target_partitions() / at_once;
    config.options_mut().execution.target_partitions = threads.max(1);
}

/// DataFusion's planner behind that look.
#[derive(Debug)]
pub(super) struct Planner;

impl Planner {
    fn plan<'a>(&'a self, plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move { for_execution(plan_portably(plan, session).await?, session) })
    }
}

/// The physical plan without the operators and channels that belong to one execution in this process.
#[boxed]
async fn plan_portably(plan: &LogicalPlan, session: &dyn Session) -> Result<Plan> {
    let fast_path = is_fast_path(session.config_options());
    let is_run = session.config().get_extension::<Unsorted>().is_some();
    let plan = if fast_path { find_join_keys(plan.clone(), session)? } else { plan.clone() };
    let mut plan = restore_filters(plan)?;
    if !fast_path {
        plan = statistics::group_large_distinct(plan, session).await?;
    }
    let counted = !fast_path && plan.exists(|node| Ok(matches!(node, LogicalPlan::Join(_))))?;
    // Runs keep the key order wherever their values depend on it.
    let may_give_up_order = !fast_path && !is_run && plan.exists(has_ties_or_rounding)?;
    let large = if may_give_up_order { LargeTables::of(&plan).await? } else { LargeTables::default() };
    if !large.is_empty() {
        plan = make_sums_exact(plan)?;
    }
    plan = annotate_scans(plan, Usage { any_order: is_run, counted, in_sequence: false })?;
    // Few rows are not worth the look.
    if !fast_path {
        plan = push_implied_filters(plan)?;
        plan = plan.transform_plans_up(number_by_image)?.data;
        let has_few_threads = is_run || session.config().target_partitions() <= MAX_SEQUENTIAL_THREADS;
        let may_stream = has_few_threads && !is_staged(session.config());
        if may_stream && Footprint::of(session.config()) == Footprint::Normal {
            plan = statistics::stream_large_groups(plan, session).await?;
        }
        plan = group_at_tablets(plan).await?;
        plan = push_attributes(push_top_n(plan.transform_plans_up(count_days)?.data, &large)?)?;
        if may_stream {
            plan = scan_windows_in_sequence(plan)?;
        }
    }
    statistics::plan_physical(bounded_memory::rewrite(plan, Footprint::of(session.config()))?, session).await
}

fn for_execution(plan: Plan, session: &dyn Session) -> Result<Plan> {
    if is_staged(session.config()) {
        return Ok(plan);
    }
    let plan = bounded_memory::install(plan, Footprint::of(session.config()))?;
    if is_fast_path(session.config_options()) {
        return Ok(plan);
    }
    runtime_filter::install(bounded_memory::let_joins_spill(plan)?)
}

impl QueryPlanner for Planner {
    delegate_async! {
        fn create_physical_plan<'p, 's>(plan: &'p LogicalPlan, session: &'s dyn Session) -> Result<Arc<dyn ExecutionPlan>> = plan
    }
}

/// Tells each table scan, also those of subqueries, how the query uses its rows.
fn annotate_scans(plan: LogicalPlan, usage: Usage) -> Result<LogicalPlan> {
    let any_order = match &plan {
        LogicalPlan::TableScan(scan) => {
            let usage = Usage { any_order: usage.any_order && scan.fetch.is_none(), ..usage };
            return Ok(match (used(&scan.source, usage), plan) {
                (Some(source), LogicalPlan::TableScan(scan)) => LogicalPlan::TableScan(TableScan { source, ..scan }),
                (_, plan) => plan,
            });
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Join(_) => usage.any_order,
        LogicalPlan::Aggregate(aggregate) => !depends_on_order(aggregate)?,
        // Who limits, sorts or numbers rows takes the first of equal ones.
        _ => false,
    };
    let plan = plan.map_subplans(|subquery| annotate_scans(subquery, usage).map(Transformed::yes))?.data;
    Ok(plan.map_children(|child| annotate_scans(child, Usage { any_order, ..usage }).map(Transformed::yes))?.data)
}

/// Whether an operator is a top N, or an aggregate that needs its rows in key order.
fn has_ties_or_rounding(node: &LogicalPlan) -> Result<bool> {
    match node {
        LogicalPlan::Sort(sort) => Ok(sort.fetch.is_some()),
        LogicalPlan::Aggregate(aggregate) => depends_on_order(aggregate),
        _ => Ok(false),
    }
}

/// Whether the result of any of the aggregate's functions may depend on row order.
fn depends_on_order(aggregate: &Aggregate) -> Result<bool> {
    for expr in &aggregate.aggr_expr {
        let Expr::AggregateFunction(call) = expr.clone().unalias() else { return Ok(true) };
        if is_exact_sum(&call.func) {
            continue;
        }
        let adds_floats = matches!(call.func.name(), "sum" | "avg")
            && call.params.args.iter().map(|arg| arg.get_type(aggregate.input.schema())).any(|ty| !ty.is_ok_and(|ty| !ty.is_floating()));
        if adds_floats || !ORDER_INSENSITIVE.contains(&call.func.name()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes days of times by a division. Arrow's cast goes by the calendar, row by row, which takes longer than to group the rows.
fn count_days(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if matches!(plan, LogicalPlan::TableScan(_)) {
        return Ok(Transformed::no(plan));
    }
    let (names, inputs) = (NamePreserver::new(&plan), plan.inputs().into_iter().map(|input| input.schema().clone()).collect::<Vec<_>>());
    let is_time = |expr: &Expr| {
        let ty = inputs.iter().find_map(|schema| expr.get_type(schema.as_ref()).ok());
        ty == Some(DataType::Timestamp(TimeUnit::Microsecond, None))
    };
    let rewritten = plan.map_exprs(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| {
            Ok(match expr {
                Expr::Cast(Cast { expr: time, field }) if *field.data_type() == DataType::Date32 && is_time(&time) => {
                    Transformed::yes(DAYS.call(vec![*time]))
                }
                other => Transformed::no(other),
            })
        })?;
        Ok(if rewritten.transformed { rewritten.update_data(|expr| name.restore(expr)) } else { rewritten })
    })?;
    if rewritten.transformed { rewritten.map_data(LogicalPlan::recompute_schema) } else { Ok(rewritten) }
}
