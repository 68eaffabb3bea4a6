//! `DISTINCT` aggregates by sorting, or by `grouping`. Their accumulators keep all values of a group in a hash set, which cannot spill.
//!
//! ```sql
//! SELECT k, count(DISTINCT x) FROM t GROUP BY k
//! -- becomes
//! SELECT k, count(x) FILTER (WHERE n = 1) FROM (SELECT *, row_number() OVER (PARTITION BY k, x) AS n FROM t) GROUP BY k
//! ```
//!
//! With grouping sets, each set has its own numbers and its own call. The grouping id of a result row picks the call of its set.

mod grouping;

pub(crate) use grouping::{by_grouping, distinct_values};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, Result};
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::{AggregateFunction, Case, WindowFunction};
use datafusion::logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan, Projection, Window, cast, lit, when};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The aggregates that ignore nulls, and whose result is much smaller than their values.
const FUNCTIONS: [&str; 3] = ["count", "sum", "avg"];
/// The most grouping sets of an aggregate that is rewritten. Each one costs a sort.
const MAX_SETS: usize = 64;
/// The most keys of all grouping sets together. A mask has one bit for each.
const MAX_KEYS: usize = 63;

/// The replacement of an aggregate that has such a function.
pub(super) fn by_sorting(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let Some(sets) = key_sets(&aggregate.group_expr) else { return Ok(None) };
    let (mut input, mut calls, mut positions) = (aggregate.input.clone(), Vec::new(), Vec::new());
    for written in &aggregate.aggr_expr {
        let first = calls.len();
        match distinct_call(written)? {
            None => calls.push(written.clone()),
            Some((call, value)) => {
                for set in &sets {
                    let name = format!("__occurrence_{}", input.schema().fields().len());
                    input = numbered(input, &set.keys, &value, &name)?;
                    calls.push(of_first_occurrences(call.clone(), &name));
                }
            }
        }
        positions.push(first..calls.len());
    }
    if Arc::ptr_eq(&input, &aggregate.input) {
        return Ok(None);
    }
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(input, aggregate.group_expr.clone(), calls)?);
    let columns: Vec<Expr> = grouped.schema().columns().into_iter().map(Expr::Column).collect();
    let (keys, results) = columns.split_at(aggregate.group_expr_len()?);
    let values = keys.iter().cloned().chain(positions.into_iter().map(|at| of_own_set(&results[at], &sets, keys)));
    in_place_of(aggregate, values, grouped).map(Some)
}

/// A projection with the schema of `aggregate`.
fn in_place_of(aggregate: &Aggregate, values: impl Iterator<Item = Expr>, input: LogicalPlan) -> Result<LogicalPlan> {
    let named = values.zip(aggregate.schema.iter()).map(|(value, (table, field))| value.alias_qualified(table.cloned(), field.name()));
    Projection::try_new_with_schema(named.collect(), Arc::new(input), aggregate.schema.clone()).map(LogicalPlan::Projection)
}

/// One grouping set.
struct KeySet {
    /// As in DataFusion's grouping id: a bit is set for each key that the set lacks, and the last key has the lowest bit.
    mask: u64,
    keys: Vec<Expr>,
}

/// The different grouping sets. A plain `GROUP BY` has one. `None` if the aggregate cannot be rewritten.
fn key_sets(group_expr: &[Expr]) -> Option<Vec<KeySet>> {
    if group_expr.iter().any(Expr::is_volatile) {
        return None;
    }
    let [Expr::GroupingSet(sets)] = group_expr else { return Some(vec![KeySet { mask: 0, keys: group_expr.to_vec() }]) };
    let all = Some(sets.distinct_expr()).filter(|all| all.len() <= MAX_KEYS)?;
    let masks: BTreeSet<u64> = match sets {
        GroupingSet::Rollup(_) => (0..=all.len()).map(|missing| (1_u64 << missing) - 1).collect(),
        GroupingSet::Cube(_) => (0..1_u64 << all.len()).take(MAX_SETS + 1).collect(),
        GroupingSet::GroupingSets(listed) => {
            listed.iter().map(|set| all.iter().fold(0_u64, |mask, key| (mask << 1) | u64::from(!set.contains(*key)))).collect()
        }
    };
    let set_of = |mask: u64| {
        let present = all.iter().rev().enumerate().filter(|(bit, _)| (mask >> *bit) & 1 == 0);
        KeySet { mask, keys: present.map(|(_, key)| Expr::clone(key)).collect() }
    };
    (masks.len() <= MAX_SETS).then(|| masks.iter().copied().map(set_of).collect())
}

/// A `DISTINCT` call with its argument, which is null in the rows that fail the call's filter.
fn distinct_call(written: &Expr) -> Result<Option<(AggregateFunction, Expr)>> {
    let Expr::AggregateFunction(call) = written.clone().unalias_nested().data else { return Ok(None) };
    let applies = call.params.distinct && call.params.order_by.is_empty() && FUNCTIONS.contains(&call.func.name());
    let ([value], true) = (call.params.args.as_slice(), applies && !written.is_volatile()) else { return Ok(None) };
    let value = match &call.params.filter {
        Some(filter) => when(Expr::clone(filter), value.clone()).end()?,
        None => value.clone(),
    };
    Ok(Some((call, value)))
}

/// Adds the column `name`, which numbers the rows that have the same keys and the same value.
fn numbered(input: Arc<LogicalPlan>, keys: &[Expr], value: &Expr, name: &str) -> Result<Arc<LogicalPlan>> {
    let mut number = WindowFunction::new(row_number_udwf(), Vec::new());
    for key in keys.iter().chain([value]).map(|key| key.clone().unalias_nested().data) {
        if !number.params.partition_by.contains(&key) {
            number.params.partition_by.push(key);
        }
    }
    Ok(Arc::new(LogicalPlan::Window(Window::try_new(vec![Expr::from(number).alias(name)], input)?)))
}

/// The call without `DISTINCT`, over the rows whose column `number` is 1.
fn of_first_occurrences(mut call: AggregateFunction, number: &str) -> Expr {
    let is_first = Expr::Column(Column::new_unqualified(number)).eq(lit(1_u64));
    let filter = call.params.filter.take().into_iter().fold(is_first, |is_first, filter| is_first.and(*filter));
    (call.params.distinct, call.params.filter) = (false, Some(Box::new(filter)));
    Expr::AggregateFunction(call).alias(format!("{number}_result"))
}

/// The result for a row's own set, out of one result for each set or one for all. The last of the `keys` is then the grouping id.
fn of_own_set(results: &[Expr], sets: &[KeySet], keys: &[Expr]) -> Expr {
    let Some((id, keys)) = keys.split_last().filter(|_| results.len() > 1) else { return results[0].clone() };
    // The higher bits tell equal sets apart.
    let mask = cast(id.clone(), DataType::UInt64) & lit((1_u64 << keys.len()) - 1);
    let branches = sets.iter().zip(results).map(|(set, result)| (Box::new(lit(set.mask)), Box::new(result.clone())));
    Expr::Case(Case::new(Some(Box::new(mask)), branches.collect(), Some(Box::new(results[0].clone()))))
}
