//! Common subplan elimination: a CTE, a view or a subquery that a plan repeats is evaluated once.
//!
//! ```sql
//! with totals as (select store, sum(cents) as cents from sales group by store)
//! select * from totals where cents = (select max(cents) from totals)  -- one scan of `sales`
//! ```
//!
//! It runs on the final logical plan, so each copy has already received its own predicates. Copies that then differ are not shared.
//! Neither is a copy that a selective runtime filter reaches, because a shared subplan takes no filter from outside.
//!
//! - `signature` finds the subplans that return the same rows.
//! - `node` marks them in the logical plan, and `exec` is their operator.

mod exec;
mod node;
mod signature;
#[cfg(test)]
mod tests;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, Extension, Join, LogicalPlan, Subquery};
pub(crate) use exec::NewResults;
use node::SharedSubplan;
pub(crate) use node::physical_planner;
use signature::{Signatures, address, subqueries};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A join is shared only if it is estimated to return at most this many rows. Otherwise its rows should stream.
const MAX_JOIN_ROWS: f64 = 200_000.0;

/// The estimates that decide whether sharing pays.
pub(crate) trait Costs {
    /// The rows of a subplan, if they can be estimated.
    fn rows(&self, plan: &LogicalPlan) -> Option<f64>;

    /// The columns of a join's probe side that its runtime filters restrict to a small part of their values.
    fn filtered_keys(&self, join: &Join) -> Vec<usize>;
}

/// The plan with its repeated aggregates, windows and small joins marked for [`physical_planner`].
pub(crate) fn mark(plan: LogicalPlan, costs: &dyn Costs) -> Result<LogicalPlan> {
    let signatures = Signatures::of(&plan);
    let mut finder = Finder { signatures: &signatures, costs, occurrences: HashMap::new(), copies: BTreeMap::new() };
    finder.count(&plan);
    if finder.occurrences.values().all(|count| *count < 2) {
        return Ok(plan);
    }
    finder.find(&plan, &[], true);
    let repeated = finder.copies.into_values().filter(|copies| copies.evaluated > 1);
    let ids: HashMap<usize, usize> =
        repeated.zip(1..).flat_map(|(copies, id)| copies.addresses.into_iter().map(move |address| (address, id))).collect();
    Ok(marked(&plan, &ids)?.unwrap_or(plan))
}

/// The copies of one subplan that may be shared.
#[derive(Default)]
struct Copies {
    addresses: Vec<usize>,
    /// Those that do not lie in a second copy of a larger subplan.
    evaluated: usize,
}

struct Finder<'a> {
    signatures: &'a Signatures,
    costs: &'a dyn Costs,
    /// Both by the number of the subplan.
    occurrences: HashMap<usize, usize>,
    copies: BTreeMap<usize, Copies>,
}

impl Finder<'_> {
    /// The number of a subplan whose top operator is worth sharing.
    fn candidate(&self, plan: &LogicalPlan) -> Option<usize> {
        self.signatures.number(plan).filter(|_| is_costly(plan))
    }

    fn count(&mut self, plan: &LogicalPlan) {
        if let Some(number) = self.candidate(plan) {
            *self.occurrences.entry(number).or_default() += 1;
        }
        subqueries(plan).iter().for_each(|subquery| self.count(subquery));
        plan.inputs().into_iter().for_each(|input| self.count(input));
    }

    /// `filtered` are the columns of `plan` that a selective runtime filter reaches.
    fn find(&mut self, plan: &LogicalPlan, filtered: &[usize], mut is_evaluated: bool) {
        // Its operators are executed many times.
        if matches!(plan, LogicalPlan::RecursiveQuery(_)) {
            return;
        }
        let mut below: Vec<Vec<usize>> = (0..plan.inputs().len()).map(|side| origins(plan, filtered, side)).collect();
        let repeated = self.candidate(plan).filter(|number| self.occurrences[number] > 1 && below.iter().all(Vec::is_empty));
        let is_small = || !matches!(plan, LogicalPlan::Join(_)) || self.costs.rows(plan).is_some_and(|rows| rows <= MAX_JOIN_ROWS);
        if let Some(number) = repeated.filter(|_| is_small()) {
            let copies = self.copies.entry(number).or_default();
            copies.addresses.push(address(plan));
            copies.evaluated += usize::from(is_evaluated);
            is_evaluated &= copies.evaluated == 1;
        }
        if let LogicalPlan::Join(join) = plan {
            below[1].extend(self.costs.filtered_keys(join));
        }
        subqueries(plan).iter().for_each(|subquery| self.find(subquery, &[], is_evaluated));
        plan.inputs().into_iter().zip(&below).for_each(|(input, filtered)| self.find(input, filtered, is_evaluated));
    }
}

/// Whether an operator does enough work to be shared.
pub(crate) fn is_costly(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Join(_))
}

/// The columns of one input that a runtime filter on these output columns would reach. A mistake costs only time.
fn origins(plan: &LogicalPlan, columns: &[usize], side: usize) -> Vec<usize> {
    let input = plan.inputs()[side].schema();
    let position = |expr: &Expr| input.maybe_index_of_column(expr.clone().unalias().try_as_col()?);
    let origin = |at: usize| {
        let output = || Expr::from(plan.schema().qualified_field(at));
        match plan {
            LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => Some(at),
            LogicalPlan::Projection(projection) => position(&projection.expr[at]),
            LogicalPlan::Aggregate(aggregate) => position(aggregate.group_expr.get(at)?),
            LogicalPlan::Window(window) => {
                let has_key = |call: Expr| matches!(call, Expr::WindowFunction(call) if call.params.partition_by.contains(&output()));
                window.window_expr.iter().all(|call| has_key(call.clone().unalias())).then_some(at)
            }
            LogicalPlan::Join(join) => position(&output()).or_else(|| {
                let (left, right) = join.on.iter().find(|(left, right)| *left == output() || *right == output())?;
                position(if side == 0 { left } else { right })
            }),
            _ => None,
        }
    };
    columns.iter().copied().filter_map(origin).collect()
}

/// The plan with a mark on each node that has an id by its address. `None` if it has no such node.
fn marked(plan: &LogicalPlan, ids: &HashMap<usize, usize>) -> Result<Option<LogicalPlan>> {
    let mut inputs = plan.inputs().into_iter().map(|input| marked(input, ids)).collect::<Result<Vec<_>>>()?.into_iter();
    let node = plan.clone().map_children(|input| Ok(inputs.next().flatten().map_or(Transformed::no(input), Transformed::yes)))?;
    let with_subqueries = node.data.map_subplans(|node| {
        let LogicalPlan::Subquery(query) = node else { return Ok(Transformed::no(node)) };
        Ok(match marked(&query.subquery, ids)? {
            Some(subquery) => Transformed::yes(LogicalPlan::Subquery(Subquery { subquery: Arc::new(subquery), ..query })),
            None => Transformed::no(LogicalPlan::Subquery(query)),
        })
    })?;
    Ok(match ids.get(&address(plan)) {
        Some(&id) => Some(LogicalPlan::Extension(Extension { node: Arc::new(SharedSubplan { id, input: with_subqueries.data }) })),
        None => (node.transformed || with_subqueries.transformed).then_some(with_subqueries.data),
    })
}
