//! Moves the clock into filters and projections, the only operators with a rule for it.

use super::build::{bare, named, narrow, widen};
use crate::clock::{has_clock, is_clocked};
use crate::error::Unsupported;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::{Aggregate, Expr, Filter, LogicalPlan, Window, ident};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

pub(super) fn isolate(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !is_clocked(&node) {
        return Ok(Transformed::no(node));
    }
    let (schema, mut moved) = (node.schema().clone(), Moved(Vec::new()));
    Ok(Transformed::yes(match node {
        LogicalPlan::Aggregate(aggregate) => {
            let mut exprs = moved.all([aggregate.group_expr.clone(), aggregate.aggr_expr].concat(), schema.columns())?;
            let calls = exprs.split_off(aggregate.group_expr.len());
            LogicalPlan::Aggregate(Aggregate::try_new(moved.below(aggregate.input)?, exprs, calls)?)
        }
        LogicalPlan::Window(window) => {
            let calls = moved.all(window.window_expr, schema.columns().split_off(window.input.schema().fields().len()))?;
            narrow(LogicalPlan::Window(Window::try_new(calls, moved.below(window.input)?)?), &schema)
        }
        LogicalPlan::Join(mut join) => match join.filter.take_if(|filter| has_clock(filter)) {
            None => LogicalPlan::Join(join),
            Some(filter) if join.join_type == JoinType::Inner => {
                LogicalPlan::Filter(Filter::try_new(filter, Arc::new(LogicalPlan::Join(join)))?)
            }
            Some(_) => return Err(Unsupported::new("now() is in a condition on both sides of an outer join or a subquery").into()),
        },
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::TableScan(_) | LogicalPlan::Sort(_) => node,
        _ => return Err(Unsupported::new("now() is in a VALUES list or a LIMIT").into()),
    }))
}

/// The expressions that a projection below the operator computes. Each moves whole, with its guards.
struct Moved(Vec<Expr>);

impl Moved {
    fn all(&mut self, exprs: Vec<Expr>, names: Vec<datafusion::common::Column>) -> Result<Vec<Expr>> {
        let one = |(expr, name): (Expr, _)| {
            let rest = match bare(&expr) {
                call @ (Expr::AggregateFunction(_) | Expr::WindowFunction(_)) => call.map_children(|part| Ok(self.column(part)))?,
                key => self.column(key),
            };
            Ok(if rest.transformed { named(rest.data, name) } else { expr })
        };
        exprs.into_iter().zip(names).map(one).collect()
    }

    fn column(&mut self, expr: Expr) -> Transformed<Expr> {
        if !has_clock(&expr) {
            return Transformed::no(expr);
        }
        let at = self.0.iter().position(|known| *known == expr).unwrap_or_else(|| {
            self.0.push(expr);
            self.0.len() - 1
        });
        Transformed::yes(ident(name(at)))
    }

    fn below(self, input: Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
        widen(input, self.0.into_iter().enumerate().map(|(at, expr)| expr.alias(name(at))).collect())
    }
}

fn name(position: usize) -> String {
    format!("__clock_{position}")
}
