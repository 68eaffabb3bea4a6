//! Statistics and cost-based planning: an optimized logical plan goes in, and a physical plan with ordered joins comes out.
//!
//! This is the last step of planning. Fingerprints and incremental analysis see only the plans before it. Estimates never decide
//! a result. Plans on the fast path, key lookups and plans over small tables keep their joins as they are.
//!
//! - `profile` fetches the row counts and samples of the plan's tables, and estimates their scans.
//! - `selectivity` estimates the share of rows that pass a filter.
//! - `key_overlap` estimates joins whose keys have different ranges, and `cardinality` the output of the other operators.
//! - `join_order` reorders inner joins, and chooses the build side of every join.
//! - `large_distinct` finds the `DISTINCT` aggregates that must be able to spill.
//! - `large_groups` finds the aggregates that must stream in key order.
//! - `sharing_costs` supplies the estimates by which repeated subplans are shared.

mod cardinality;
mod join_order;
mod key_overlap;
mod large_distinct;
mod large_groups;
mod profile;
mod selectivity;
mod sharing_costs;
#[cfg(test)]
mod tests;

use crate::distributed::{is_staged, wants_estimates};
use crate::fast_path::is_fast_path;
use crate::runtime_filter::InstallRuntimeFilters;
use crate::shared_subplans;
use crate::table::TabletTable;
use common::schema::Table;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, TableScan};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::PhysicalPlanner;
pub(crate) use large_distinct::group_large_distinct;
pub(crate) use large_groups::stream_large_groups;
pub(crate) use profile::Profiles;
use sharing_costs::SharingCosts;
use sql_dialect::plan_traversal::PlanNode;
use std::sync::Arc;

/// Joins are planned by cost if one of their tables has this many rows.
const MIN_ROWS_FOR_JOINS: u64 = 10_000;
/// A plan without joins needs statistics only to decide on distribution, which smaller tables never justify.
const MIN_ROWS_WITHOUT_JOINS: u64 = 100_000;
/// The joins of a larger plan keep their order.
const MAX_OPERATORS: usize = 500;
/// A build side of up to this size becomes one shared hash table, which saves repartitioning the probe side.
const SHARED_BUILD_BYTES: usize = 8 << 20;
/// If no build side is estimated to have more rows, all joins of a plan in one process use a shared hash table.
const SHARED_BUILD_ROWS: f64 = 500_000.0;
/// One thread builds a shared table while the others wait. With few threads, the limit is this number divided by theirs.
const SERIAL_BUILD_ROWS: f64 = 4_000_000.0;

/// The statistics of a plan's tables. `None` if the plan has no use for them.
pub(crate) async fn profiles_of(plan: &LogicalPlan) -> Result<Option<Profiles>> {
    let shape = Shape::of(plan)?;
    Ok(shape.profiles(false).await)
}

/// Creates the physical plan, with statistics where they matter.
pub(crate) async fn plan_physical(plan: LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
    let planner = shared_subplans::physical_planner();
    let state = session.as_any().downcast_ref::<SessionState>();
    let Some(state) = state.filter(|_| !is_fast_path(session.config_options())) else {
        return planner.create_physical_plan(&plan, session).await;
    };
    let shape = Shape::of(&plan)?;
    let profiles = shape.profiles(wants_estimates(session.config())).await;
    let (plan, largest_build) = by_cost(plan, &shape, profiles.as_ref(), session)?;
    let explains_joins = shape.has_join && matches!(plan, LogicalPlan::Explain(_));
    let keeps_key_order = shape.has_sequential_scan && shape.can_keep_key_order();
    if largest_build.is_none() && !explains_joins && !keeps_key_order {
        return planner.create_physical_plan(&plan, session).await;
    }
    let mut state = state.clone();
    // Rows that are dealt out for a filter or a projection reach their window or aggregate in no order.
    state.config_mut().options_mut().optimizer.enable_round_robin_repartition &= !keeps_key_order;
    if let Some(rows) = largest_build {
        configure_joins(state.config_mut().options_mut(), rows, may_share_memory(session));
    }
    if explains_joins {
        state = SessionStateBuilder::new_from_existing(state).with_physical_optimizer_rule(Arc::new(InstallRuntimeFilters)).build();
    }
    planner.create_physical_plan(&plan, &state).await
}

/// Whether operators may share results and hash tables. Stages cannot, and a session without hash joins is short of memory.
fn may_share_memory(session: &dyn Session) -> bool {
    let options = session.config_options();
    !is_staged(session.config()) && options.optimizer.prefer_hash_join
}

/// Sets the options for a plan whose joins are ordered.
fn configure_joins(options: &mut ConfigOptions, largest_build: f64, may_share_memory: bool) {
    // DataFusion would swap build sides again, by coarser estimates.
    options.optimizer.join_reordering = false;
    options.optimizer.hash_join_single_partition_threshold = options.optimizer.hash_join_single_partition_threshold.max(SHARED_BUILD_BYTES);
    if may_share_memory {
        // DataFusion has no estimate for many build sides that are joins themselves, and would then repartition both inputs.
        options.optimizer.repartition_joins &=
            largest_build > SHARED_BUILD_ROWS.max(SERIAL_BUILD_ROWS / options.execution.target_partitions as f64);
        // The rows of a small input are not spread over threads.
        options.execution.use_row_number_estimates_to_optimize_partitioning = true;
    }
}

/// Applies the cost-based rewrites. If the joins were ordered, it also returns the estimated rows of the largest build side.
fn by_cost(mut plan: LogicalPlan, shape: &Shape, profiles: Option<&Profiles>, session: &dyn Session) -> Result<(LogicalPlan, Option<f64>)> {
    let scans = |scan: &TableScan, filter: Option<&Expr>| profiles?.estimate(scan, filter, session);
    let (is_small, mut largest_build) = (shape.operators <= MAX_OPERATORS, None);
    if let Some(profiles) = profiles {
        plan = with_estimates(plan, shape, profiles, session)?;
    }
    if profiles.is_some() && shape.has_join && is_small {
        match join_order::rewrite_semi_joins(plan.clone(), &scans).and_then(|plan| join_order::order_joins(plan, &scans)) {
            Ok((ordered, rows)) => (plan, largest_build) = (ordered, Some(rows)),
            Err(error) => tracing::debug!(%error, "joins keep their written order"),
        }
    }
    if shape.may_repeat() && is_small && may_share_memory(session) {
        plan = shared_subplans::mark(plan, &SharingCosts(&scans))?;
    }
    Ok((plan, largest_build))
}

/// The plan with statistics in its scans.
fn with_estimates(plan: LogicalPlan, shape: &Shape, profiles: &Profiles, session: &dyn Session) -> Result<LogicalPlan> {
    let annotated = plan.transform_plans_up(|node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        // DataFusion's filter operator promotes bounds to exact ones when they narrow to one value, and then treats the column as
        // constant. Sampled bounds would then change results.
        let statistics = profiles.statistics(scan, !shape.has_filter, session);
        let Some((table, statistics)) = TabletTable::behind(&scan.source).zip(statistics) else { return Ok(Transformed::no(node)) };
        let sample = profiles.sample(table.table.id);
        Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source: table.with_estimates(statistics, sample), ..scan.clone() })))
    });
    Ok(annotated?.data)
}

/// What a plan and its subqueries consist of.
#[derive(Default)]
struct Shape {
    operators: usize,
    /// Those that are worth sharing.
    costly_operators: usize,
    scans: usize,
    distinct_calls: usize,
    has_join: bool,
    has_filter: bool,
    /// It groups, sorts or has windows.
    has_merge: bool,
    /// Some scan is not restricted to given values of its leading key part.
    has_range_scan: bool,
    has_sequential_scan: bool,
    tables: Vec<TabletTable>,
}

impl Shape {
    fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut shape = Self::default();
        plan.apply_plans(|node| {
            shape.operators += 1;
            shape.costly_operators += usize::from(shared_subplans::is_costly(node));
            match node {
                LogicalPlan::Join(_) => shape.has_join = true,
                LogicalPlan::Filter(_) => shape.has_filter = true,
                LogicalPlan::Aggregate(aggregate) => {
                    shape.has_merge = true;
                    shape.distinct_calls += aggregate.aggr_expr.iter().filter(|call| is_distinct(call)).count();
                }
                LogicalPlan::Sort(_) | LogicalPlan::Window(_) => shape.has_merge = true,
                LogicalPlan::TableScan(scan) => shape.add_scan(scan),
                _ => {}
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(shape)
    }

    /// Whether it has enough operators, and scans a table often enough, to repeat a subplan.
    fn may_repeat(&self) -> bool {
        self.costly_operators > 1 && self.scans > self.tables.len()
    }

    /// Whether it may do without dealing rows out to threads. Joins need that, and lookups gain nothing from the order.
    fn can_keep_key_order(&self) -> bool {
        self.has_range_scan && !self.has_join
    }

    fn add_scan(&mut self, scan: &TableScan) {
        self.scans += 1;
        let Some(table) = TabletTable::behind(&scan.source) else { return };
        self.has_range_scan |= !is_lookup(&table.table, &scan.filters);
        self.has_sequential_scan |= table.is_sequential();
        if !self.tables.iter().any(|known| known.table.id == table.table.id) {
            self.tables.push(table);
        }
    }

    /// The statistics of the plan's tables. `None` if the plan has no use for them.
    async fn profiles(&self, is_run: bool) -> Option<Profiles> {
        let cluster = self.tables.first().filter(|_| self.has_range_scan)?.cluster();
        if self.has_join {
            return Profiles::fetch(&self.tables, MIN_ROWS_FOR_JOINS).await;
        }
        let may_distribute = (self.has_merge || is_run) && !cluster.stage_workers().is_empty();
        if may_distribute { Profiles::fetch(&self.tables, MIN_ROWS_WITHOUT_JOINS).await } else { None }
    }
}

fn is_distinct(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => is_distinct(&alias.expr),
        _ => matches!(call, Expr::AggregateFunction(call) if call.params.distinct),
    }
}

/// Whether the filters restrict the leading key part to listed values.
fn is_lookup(table: &Table, filters: &[Expr]) -> bool {
    let leading = table.key_schema().unsalted().first().map_or(Table::ROW_KEY, |part| part.name.as_str());
    filters.iter().flat_map(split_conjunction).any(|filter| lists_values(filter, leading))
}

fn lists_values(filter: &Expr, column: &str) -> bool {
    let is_column = |expr: &Expr| matches!(expr, Expr::Column(found) if found.name == column);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => is_column(left) && right.as_literal().is_some(),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => lists_values(left, column) && lists_values(right, column),
        Expr::InList(list) => !list.negated && is_column(&list.expr),
        _ => false,
    }
}
