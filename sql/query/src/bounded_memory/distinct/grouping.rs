//! `DISTINCT` aggregates by grouping. Each argument gets its own pass over the input, whose groups can spill and use all threads.
//!
//! ```sql
//! SELECT k, count(DISTINCT x), count(*) FROM t GROUP BY k
//! -- becomes
//! SELECT a.k, a.n, b.n FROM (SELECT k, count(x) AS n FROM (SELECT DISTINCT k, x FROM t) GROUP BY k) a
//! JOIN (SELECT k, count(*) AS n FROM t GROUP BY k) b ON a.k IS NOT DISTINCT FROM b.k
//! ```

use super::{distinct_call, in_place_of};
use datafusion::common::{NullEquality, Result};
use datafusion::logical_expr::{Aggregate, Expr, Join, JoinConstraint, JoinType, LogicalPlan, ident};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// The most passes over the input.
const MAX_PASSES: usize = 16;
const VALUE: &str = "__distinct_value";

/// The calls that share an argument.
struct Pass {
    /// `None` for the calls that stay as they are.
    value: Option<Expr>,
    calls: Vec<Expr>,
}

/// The arguments that [`by_grouping`] groups by.
pub(crate) fn distinct_values(aggregate: &Aggregate) -> Result<Vec<Expr>> {
    Ok(passes(aggregate)?.into_iter().filter_map(|pass| pass.value).collect())
}

/// The replacement of an aggregate. `None` if two passes could see different groups, or a join could not match them.
pub(crate) fn by_grouping(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let (passes, width) = (passes(aggregate)?, aggregate.group_expr.len());
    let has_plain_keys = aggregate.group_expr.iter().zip(aggregate.schema.fields()).all(|(key, field)| {
        let ty = field.data_type();
        !(matches!(key, Expr::GroupingSet(_)) || key.is_volatile() || ty.is_nested() || ty.is_floating() || ty.is_null())
    });
    if !has_plain_keys || passes.len() > MAX_PASSES || aggregate.input.exists(|node| Ok(!is_repeatable(node)))? {
        return Ok(None);
    }
    let mut joined: Option<LogicalPlan> = None;
    for (number, pass) in passes.into_iter().enumerate() {
        let right = pass.plan(aggregate, number)?;
        let on = keys(0, width).map(ident).zip(keys(number, width).map(ident)).collect();
        joined = Some(match joined {
            None => right,
            Some(left) => {
                let (kind, nulls) = (JoinType::Inner, NullEquality::NullEqualsNull);
                LogicalPlan::Join(Join::try_new(Arc::new(left), Arc::new(right), on, None, kind, JoinConstraint::On, nulls, false)?)
            }
        });
    }
    let columns = keys(0, width).chain((0..aggregate.aggr_expr.len()).map(result)).map(ident);
    joined.map(|joined| in_place_of(aggregate, columns, joined)).transpose()
}

fn is_repeatable(node: &LogicalPlan) -> bool {
    use LogicalPlan::{Filter, Join, Projection, SubqueryAlias, TableScan, Union};
    let is_exact = matches!(node, Filter(_) | Join(_) | Projection(_) | SubqueryAlias(_) | Union(_))
        || matches!(node, TableScan(scan) if scan.fetch.is_none());
    let may_vary = |expr: &Expr| expr.is_volatile() || expr.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_)))).unwrap_or(true);
    is_exact && !node.expressions().iter().any(may_vary)
}

fn passes(aggregate: &Aggregate) -> Result<Vec<Pass>> {
    let mut passes: Vec<Pass> = Vec::new();
    for (at, written) in aggregate.aggr_expr.iter().enumerate() {
        let (call, value) = match distinct_call(written)? {
            None => (written.clone().unalias_nested().data, None),
            Some((mut call, value)) => {
                (call.params.distinct, call.params.filter, call.params.args) = (false, None, vec![ident(VALUE)]);
                (Expr::AggregateFunction(call), Some(value))
            }
        };
        match passes.iter_mut().find(|pass| pass.value == value) {
            Some(pass) => pass.calls.push(call.alias(result(at))),
            None => passes.push(Pass { value, calls: vec![call.alias(result(at))] }),
        }
    }
    Ok(passes)
}

impl Pass {
    fn plan(self, aggregate: &Aggregate, number: usize) -> Result<LogicalPlan> {
        let (input, names) = (aggregate.input.clone(), || keys(number, aggregate.group_expr.len()));
        let named = aggregate.group_expr.iter().zip(names()).map(|(key, name)| key.clone().unalias_nested().data.alias(name));
        let Some(value) = self.value else { return Aggregate::try_new(input, named.collect(), self.calls).map(LogicalPlan::Aggregate) };
        let values = LogicalPlan::Aggregate(Aggregate::try_new(input, named.chain([value.alias(VALUE)]).collect(), Vec::new())?);
        Aggregate::try_new(Arc::new(values), names().map(ident).collect(), self.calls).map(LogicalPlan::Aggregate)
    }
}

fn keys(pass: usize, width: usize) -> impl Iterator<Item = String> {
    (0..width).map(move |at| format!("__distinct_key_{pass}_{at}"))
}

fn result(at: usize) -> String {
    format!("__distinct_result_{at}")
}
