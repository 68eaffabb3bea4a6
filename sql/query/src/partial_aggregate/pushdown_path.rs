//! Aggregate pushdown paths: the operators between a table scan and an aggregate.
//!
//! Every operator on a path treats equal rows alike, so one grouped row can stand for all of them.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Aggregate, Expr, Filter, JoinType, LogicalPlan, Projection, TableScan, ident, lit};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// A table scan and the operators through which its rows reach an aggregate.
pub(super) struct PushdownPath<'a> {
    pub(super) scan: &'a TableScan,
    /// From the scan upward: a node, and by which of its inputs the rows come.
    steps: Vec<(&'a LogicalPlan, usize)>,
}

impl<'a> PushdownPath<'a> {
    /// All that end in this node.
    pub(super) fn all(plan: &'a LogicalPlan) -> Vec<Self> {
        let sides: &[usize] = match plan {
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => return vec![Self { scan, steps: Vec::new() }],
            _ if plan.expressions().iter().any(Expr::is_volatile) => &[],
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => &[0],
            // Not by a side that is filled with nulls, or whose rows do not come out.
            LogicalPlan::Join(join) => match join.join_type {
                JoinType::Inner => &[0, 1],
                JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => &[0],
                JoinType::Right => &[1],
                _ => &[],
            },
            _ => &[],
        };
        let mut all = Vec::new();
        for &side in sides {
            for mut path in Self::all(plan.inputs()[side]) {
                path.steps.push((plan, side));
                all.push(path);
            }
        }
        all
    }

    /// An expression of its upper end in terms of the scan's columns, with null for those of others: it shows how they are used.
    pub(super) fn lower(&self, expr: &Expr) -> Result<Expr> {
        lower(expr.clone(), &self.steps)
    }

    /// What filters and joins look at, [lowered](Self::lower).
    pub(super) fn conditions(&self) -> Result<Vec<Expr>> {
        let filtering = self.steps.iter().enumerate().filter(|(_, (node, _))| !matches!(node, LogicalPlan::Projection(_)));
        filtering.flat_map(|(at, (node, _))| node.expressions().into_iter().map(move |expr| lower(expr, &self.steps[..=at]))).collect()
    }

    pub(super) fn has_join(&self) -> bool {
        self.steps.iter().any(|(node, _)| matches!(node, LogicalPlan::Join(_)))
    }

    /// The aggregate at its upper end in terms of the scan's columns, with only filters between the two. `None` if the path has a join.
    pub(super) fn flatten(&self, aggregate: &Aggregate) -> Result<Option<Aggregate>> {
        let (outputs, keys) = (aggregate.schema.columns(), aggregate.group_expr.len());
        // Equal group keys share one output column.
        if outputs.len() != keys + aggregate.aggr_expr.len() || self.has_join() {
            return Ok(None);
        }
        let mut input = LogicalPlan::TableScan(self.scan.clone());
        for condition in self.conditions()? {
            input = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(input))?);
        }
        let mut exprs = Vec::new();
        for (expr, output) in aggregate.group_expr.iter().chain(&aggregate.aggr_expr).zip(outputs) {
            let lowered = self.lower(expr)?;
            exprs.push(if lowered.try_as_col() == Some(&output) { lowered } else { lowered.alias_qualified(output.relation, output.name) });
        }
        let calls = exprs.split_off(keys);
        Aggregate::try_new(Arc::new(input), exprs, calls).map(Some)
    }

    /// The same steps over another scan, whose `added` columns are handed up; what is made of columns that it lacks is left out.
    pub(super) fn over(&self, scan: TableScan, added: &[String]) -> Result<LogicalPlan> {
        self.steps.iter().try_fold(LogicalPlan::TableScan(scan), |below, &(node, side)| {
            if let LogicalPlan::Projection(projection) = node {
                let kept = projection.expr.iter().filter(|expr| expr.column_refs().iter().all(|column| below.schema().has_column(column)));
                let exprs = kept.cloned().chain(added.iter().map(ident)).collect();
                return Projection::try_new(exprs, Arc::new(below)).map(LogicalPlan::Projection);
            }
            let (mut inputs, mut at) = (vec![None, None], 0);
            inputs[side] = Some(below);
            let replaced = node.clone().map_children(|input| {
                at += 1;
                Ok(Transformed::yes(inputs[at - 1].take().unwrap_or(input)))
            });
            replaced?.data.recompute_schema()
        })
    }
}

fn lower(expr: Expr, steps: &[(&LogicalPlan, usize)]) -> Result<Expr> {
    steps.iter().rev().try_fold(expr.unalias_nested().data, |expr, &(node, side)| {
        let below = node.inputs()[side].schema();
        let lowered = expr.transform_up(|expr| {
            let Expr::Column(column) = &expr else { return Ok(Transformed::no(expr)) };
            Ok(Transformed::yes(match node {
                LogicalPlan::Projection(made) => made.expr[made.schema.index_of_column(column)?].clone().unalias_nested().data,
                LogicalPlan::SubqueryAlias(alias) => below.qualified_field(alias.schema.index_of_column(column)?).into(),
                _ if below.has_column(column) => expr,
                _ => lit(ScalarValue::Null),
            }))
        });
        Ok(lowered?.data)
    })
}
