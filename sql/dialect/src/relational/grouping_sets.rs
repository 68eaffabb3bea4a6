//! Grouping sets as a union of plain aggregates, for the plans in which one operator cannot compute them.

use super::plans::{columns, group, named, null_of, project, union_all};
use crate::error::sql_err;
use crate::plan_traversal::TreeNode;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::logical_plan::Aggregate;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;

/// Each set reads the input again.
const MAX_SETS: usize = 64;

/// A plan with the columns of an aggregate, without its grouping sets. It lacks the grouping id if the aggregate calls `grouping`.
///
/// # Errors
/// If it has more than 64 grouping sets.
pub fn expand(node: &Aggregate) -> Result<LogicalPlan> {
    let union = |plan| match &plan {
        LogicalPlan::Aggregate(node) => as_union(node),
        _ => Ok(plan),
    };
    match ResolveGroupingFunction::new().analyze(LogicalPlan::Aggregate(node.clone()), &ConfigOptions::default())? {
        calls @ LogicalPlan::Projection(_) => Ok(calls.map_children(|input| union(input).map(Transformed::yes))?.data),
        aggregate => union(aggregate),
    }
}

fn sets(keys: &[Expr]) -> Result<Vec<Vec<Expr>>> {
    let sets = match keys {
        [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.clone(),
        [Expr::GroupingSet(GroupingSet::Rollup(keys))] => (0..=keys.len()).map(|length| keys[..length].to_vec()).collect(),
        [Expr::GroupingSet(GroupingSet::Cube(keys))] => keys.iter().fold(vec![Vec::new()], |sets, key| {
            sets.into_iter().take(MAX_SETS).flat_map(|set| [[set.clone(), vec![key.clone()]].concat(), set]).collect()
        }),
        _ => vec![keys.to_vec()],
    };
    if sets.len() > MAX_SETS {
        return sql_err!(FeatureNotSupported, "a correlated subquery has more than {MAX_SETS} grouping sets: group in a CTE, and join it");
    }
    Ok(sets)
}

fn as_union(node: &Aggregate) -> Result<LogicalPlan> {
    let all = grouping_set_to_exprlist(&node.group_expr)?;
    let branch = |set: Vec<Expr>| {
        let keys: Vec<Expr> = all.iter().copied().filter(|key| set.contains(key)).cloned().collect();
        let grouped = if keys.is_empty() && node.aggr_expr.is_empty() {
            LogicalPlanBuilder::empty(true).build()?
        } else {
            group(node.input.as_ref().clone(), keys, node.aggr_expr.clone())?
        };
        let (mut outputs, mut values, mut id) = (columns(&grouped).into_iter(), Vec::new(), 0_u64);
        for (key, field) in all.iter().zip(node.schema.fields()) {
            id = (id << 1) | u64::from(!set.contains(key));
            values.extend(if set.contains(key) { outputs.next() } else { Some(null_of(field)?) });
        }
        values.push(lit(ScalarValue::from(id).cast_to(node.schema.field(all.len()).data_type())?));
        project(grouped, values.into_iter().chain(outputs).zip(node.schema.columns()).map(|(value, name)| named(value, name)).collect())
    };
    union_all(sets(&node.group_expr)?.into_iter().map(branch).collect::<Result<_>>()?)
}
