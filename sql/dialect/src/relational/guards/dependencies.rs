//! Functional dependencies. DataFusion uses them to add and remove group keys, and to remove sort keys, joins and `DISTINCT`.
//!
//! It derives some that do not hold. A unique column stays unique through `unnest`, and through a grouping by it and other columns.
//! A cast of a column also counts as that column, because both have one name.

use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Dependency, FunctionalDependence, FunctionalDependencies, Result};
use datafusion::logical_expr::logical_plan::Distinct;
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::sql::sqlparser::ast::{self, GroupByExpr, Ident, Select, TableAlias, TableFactor, TableWithJoins};
use std::sync::Arc;

/// The aliases that mark the input of a grouping by columns, and of any other grouping.
const BY_COLUMNS: &str = "__grouped_by_columns";
const BY_EXPRESSIONS: &str = "__grouped_by_expressions";

/// Marks the `FROM` items of a grouped query for [`GroupedInputPlanner`].
pub(crate) fn mark_grouped(select: &mut Select) {
    let is_column = |key: &ast::Expr| match key {
        ast::Expr::Identifier(name) => !select
            .projection
            .iter()
            .any(|item| matches!(item, ast::SelectItem::ExprWithAlias { alias, .. } if alias.value.eq_ignore_ascii_case(&name.value))),
        other => matches!(other, ast::Expr::CompoundIdentifier(_)),
    };
    let marker = match &select.group_by {
        GroupByExpr::Expressions(keys, _) if keys.is_empty() => return,
        GroupByExpr::Expressions(keys, _) if keys.iter().all(is_column) => BY_COLUMNS,
        _ => BY_EXPRESSIONS,
    };
    let mark = |item| {
        let alias = Some(TableAlias { explicit: true, name: Ident::new(marker), columns: Vec::new(), at: None });
        TableWithJoins { relation: TableFactor::NestedJoin { table_with_joins: Box::new(item), alias }, joins: Vec::new() }
    };
    select.from = std::mem::take(&mut select.from).into_iter().map(mark).collect();
}

/// Corrects the input of `GROUP BY`, before the planner adds the dependent columns to its keys.
#[derive(Debug)]
pub(super) struct GroupedInputPlanner;

impl RelationPlanner for GroupedInputPlanner {
    fn plan_relation(&self, relation: TableFactor, context: &mut dyn RelationPlannerContext) -> Result<RelationPlanning> {
        match relation {
            TableFactor::NestedJoin { table_with_joins, alias: Some(alias) }
                if [BY_COLUMNS, BY_EXPRESSIONS].contains(&&*alias.name.value) =>
            {
                let input = context.plan(TableFactor::NestedJoin { table_with_joins, alias: None })?;
                let input = if alias.name.value == BY_COLUMNS { correct(input)?.data } else { with_dependencies(input, &[])? };
                Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(input, None))))
            }
            other => Ok(RelationPlanning::Original(Box::new(other))),
        }
    }
}

/// Optimizer rule that precedes each rule that reads the dependencies. Any other rule may derive the wrong ones again.
#[derive(Debug)]
pub(super) struct CorrectDependencies;

impl OptimizerRule for CorrectDependencies {
    fn name(&self) -> &str {
        "correct_dependencies"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        correct(plan)
    }
}

fn is_affected(node: &LogicalPlan) -> bool {
    let input = match node {
        LogicalPlan::Aggregate(aggregate) => &aggregate.input,
        LogicalPlan::Unnest(unnest) => &unnest.input,
        LogicalPlan::Sort(sort) if has_computed_key(node) => &sort.input,
        _ => return false,
    };
    !input.schema().functional_dependencies().is_empty()
}

fn has_computed_key(node: &LogicalPlan) -> bool {
    let is_computed = |key: &Expr| key.try_as_col().is_none();
    match node {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.iter().any(is_computed),
        LogicalPlan::Sort(sort) => sort.expr.iter().any(|key| is_computed(&key.expr)),
        _ => false,
    }
}

fn correct(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let search = plan.apply_plans(|node| Ok(if is_affected(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
    if search? != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(plan));
    }
    let mut is_stale = false;
    plan.transform_plans_up(|mut node| {
        if is_stale && !node.schema().functional_dependencies().is_empty() {
            node = node.recompute_schema()?;
        }
        if is_affected(&node) {
            is_stale = true;
            node = corrected(node)?;
        }
        Ok(Transformed::new_transformed(node, is_stale))
    })
}

fn corrected(mut node: LogicalPlan) -> Result<LogicalPlan> {
    if has_computed_key(&node) {
        node = node.map_children(|input| with_dependencies(input, &[]).map(Transformed::yes))?.data;
    }
    let key = match &node {
        LogicalPlan::Aggregate(aggregate) if !matches!(aggregate.group_expr[..], [] | [Expr::GroupingSet(_)]) => {
            let (keys, all) = (aggregate.group_expr.len(), aggregate.schema.fields().len());
            Some(FunctionalDependence::new((0..keys).collect(), (0..all).collect(), true).with_mode(Dependency::Single))
        }
        _ => None,
    };
    with_dependencies(node, key.as_slice())
}

fn with_dependencies(mut node: LogicalPlan, dependencies: &[FunctionalDependence]) -> Result<LogicalPlan> {
    if **node.schema().functional_dependencies() == *dependencies {
        return Ok(node);
    }
    let schema = match &mut node {
        LogicalPlan::Aggregate(node) => &mut node.schema,
        LogicalPlan::Distinct(Distinct::On(node)) => &mut node.schema,
        LogicalPlan::EmptyRelation(node) => &mut node.schema,
        LogicalPlan::Join(node) => &mut node.schema,
        LogicalPlan::Projection(node) => &mut node.schema,
        LogicalPlan::RecursiveQuery(node) => &mut node.schema,
        LogicalPlan::SubqueryAlias(node) => &mut node.schema,
        LogicalPlan::TableScan(node) => &mut node.projected_schema,
        LogicalPlan::Union(node) => &mut node.schema,
        LogicalPlan::Unnest(node) => &mut node.schema,
        LogicalPlan::Window(node) => &mut node.schema,
        // The other operators have the schema of their input.
        _ => return Ok(node.map_children(|input| with_dependencies(input, dependencies).map(Transformed::yes))?.data),
    };
    *schema = Arc::new(schema.as_ref().clone().with_functional_dependencies(FunctionalDependencies::new(dependencies.to_vec()))?);
    Ok(node)
}
