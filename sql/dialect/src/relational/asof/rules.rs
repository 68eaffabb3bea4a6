//! The optimizer rules of `ASOF JOIN`.
//!
//! ```sql
//! select a.x, b.y from a asof left join b on a.k = b.k and a.t >= b.t
//! -- becomes
//! select x, asof_value('>=', is_left, t, y) over (partition by k)
//! from (select true as is_left, t, k, x, null as y from a union all select false, t, k, null, y from b where k is not null)
//! qualify is_left
//! ```
//!
//! Each right column has its own call at first, so that the optimizer removes those that nothing reads. The others are then merged.

use super::condition::{Condition, is_asof_join, reads_only};
use super::function::{ASOF_ROW, ASOF_VALUE, field_name, row_function, value_function};
use crate::relational::plans::{column, columns, filter, named, null_of, project};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Operator, Union, Window, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

const IS_LEFT: &str = "__asof_is_left";
const MATCH: &str = "__asof_match";
const LEFT: usize = 0;
const RIGHT: usize = 1;

/// Replaces each `ASOF JOIN` by a window over a union.
#[derive(Debug)]
pub(super) struct LowerAsofJoins;

impl OptimizerRule for LowerAsofJoins {
    fn name(&self) -> &str {
        "lower_asof_joins"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Join(join) if is_asof_join(join) => lower(join).map(Transformed::yes),
            _ => Ok(Transformed::no(plan)),
        }
    }
}

fn lower(join: &Join) -> Result<LogicalPlan> {
    let Condition { keys, inequality } = Condition::of(join)?;
    let mut union = UnionBuilder { sides: [join.left.as_ref(), join.right.as_ref()], columns: Vec::new() };
    let partition: Vec<Expr> = keys.iter().map(|key| union.add_compared(key)).collect();
    let time = union.add_compared(&inequality);
    let (mut outputs, mut values) = (union.add_side(LEFT)?, union.add_side(RIGHT)?);
    let names: Vec<String> = (0..=values.len()).map(|at| format!("{MATCH}_{at}")).collect();
    outputs.extend(names[..values.len()].iter().map(|name| column(name)));
    let mut kept = vec![column(IS_LEFT)];
    if join.join_type == JoinType::Inner {
        kept.push(column(&names[values.len()]).is_not_null());
        values.push(column(IS_LEFT));
    }
    let calls = values.into_iter().zip(names).map(|(value, name)| {
        let mut call = WindowFunction::new(value_function(), vec![lit(inequality.op.to_string()), column(IS_LEFT), time.clone(), value]);
        call.params.partition_by.clone_from(&partition);
        Expr::from(call).alias(name)
    });
    let window = LogicalPlan::Window(Window::try_new(calls.collect(), Arc::new(union.build(&keys)?))?);
    project(filter(window, kept)?, outputs.into_iter().zip(join.schema.columns()).map(|(value, name)| named(value, name)).collect())
}

/// Collects the columns of the union of both sides.
struct UnionBuilder<'a> {
    sides: [&'a LogicalPlan; 2],
    /// The value of each column on the left and on the right.
    columns: Vec<[Expr; 2]>,
}

fn union_column(at: usize) -> String {
    format!("__asof_{at}")
}

impl UnionBuilder<'_> {
    fn add(&mut self, values: [Expr; 2]) -> Expr {
        self.columns.push(values);
        column(&union_column(self.columns.len() - 1))
    }

    fn add_compared(&mut self, comparison: &BinaryExpr) -> Expr {
        self.add([Expr::clone(&comparison.left), Expr::clone(&comparison.right)])
    }

    /// Adds all columns of a side. A key keeps the column that it has, so that a predicate on it reaches both sides.
    fn add_side(&mut self, side: usize) -> Result<Vec<Expr>> {
        let (own, other, mut added) = (self.sides[side], self.sides[1 - side], Vec::new());
        for (value, field) in columns(own).into_iter().zip(own.schema().fields()) {
            // A union keeps only the metadata on which its inputs agree.
            let agrees = |partner: &Expr| partner.to_field(other.schema()).is_ok_and(|(_, partner)| partner.metadata() == field.metadata());
            added.push(match self.columns.iter().position(|values| values[side] == value && agrees(&values[1 - side])) {
                Some(at) => column(&union_column(at)),
                None if side == LEFT => self.add([value, null_of(field)?]),
                None => self.add([null_of(field)?, value]),
            });
        }
        Ok(added)
    }

    fn build(&self, keys: &[BinaryExpr]) -> Result<LogicalPlan> {
        let branch = |side: usize, conditions: Vec<Expr>| {
            let values = self.columns.iter().enumerate().map(|(at, values)| values[side].clone().alias(union_column(at)));
            project(filter(self.sides[side].clone(), conditions)?, values.chain([lit(side == LEFT).alias(IS_LEFT)]).collect()).map(Arc::new)
        };
        // Null keys form a partition, but are not equal.
        let has_keys = keys.iter().filter(|key| key.op == Operator::Eq).map(|key| Expr::clone(&key.right).is_not_null()).collect();
        Union::try_new_with_loose_types(vec![branch(LEFT, Vec::new())?, branch(RIGHT, has_keys)?]).map(LogicalPlan::Union)
    }
}

/// The calls of a window operator, if they are all calls of this function.
fn calls_of<'a>(window: &'a Window, function: &str) -> Option<Vec<&'a WindowFunction>> {
    let call = |expr: &'a Expr| {
        let Expr::Alias(alias) = expr else { return None };
        let Expr::WindowFunction(call) = alias.expr.as_ref() else { return None };
        (call.fun.name() == function).then_some(call.as_ref())
    };
    window.window_expr.iter().map(call).collect()
}

/// If `input` is the window of an `ASOF JOIN`, moves those of a filter's `conditions` that read only left columns into its left side.
pub(in crate::relational) fn push_into_left(conditions: &mut Vec<Expr>, input: &mut Arc<LogicalPlan>) -> Result<()> {
    let LogicalPlan::Window(window) = input.as_ref() else { return Ok(()) };
    let LogicalPlan::Union(union) = window.input.as_ref() else { return Ok(()) };
    let is_asof = [ASOF_VALUE, ASOF_ROW].iter().any(|function| calls_of(window, function).is_some());
    let (true, [left, right]) = (is_asof, union.inputs.as_slice()) else { return Ok(()) };
    let moved: Vec<Expr> = conditions.extract_if(.., |condition| *condition != column(IS_LEFT) && reads_only(condition, left)).collect();
    let inputs = vec![Arc::new(filter(left.as_ref().clone(), moved)?), Arc::clone(right)];
    let union = LogicalPlan::Union(Union { inputs, schema: Arc::clone(&union.schema) });
    *input = Arc::new(LogicalPlan::Window(Window { input: Arc::new(union), ..window.clone() }));
    Ok(())
}

/// Merges the calls for single columns into one call that returns a struct. All columns then come from one search, and from one row.
#[derive(Debug)]
pub(super) struct MergeAsofCalls;

impl OptimizerRule for MergeAsofCalls {
    fn name(&self) -> &str {
        "merge_asof_calls"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Window(window) = &plan else { return Ok(Transformed::no(plan)) };
        let calls = calls_of(window, ASOF_VALUE).unwrap_or_default();
        let Some((first, others)) = calls.split_first() else { return Ok(Transformed::no(plan)) };
        let mut merged = WindowFunction { fun: row_function().into(), params: first.params.clone() };
        merged.params.args.extend(others.iter().filter_map(|call| call.params.args.last().cloned()));
        let values = columns(&window.input).into_iter().chain((0..calls.len()).map(|at| get_field(column(MATCH), field_name(at))));
        let outputs = values.zip(window.schema.columns()).map(|(value, name)| named(value, name)).collect();
        let merged = Window::try_new(vec![Expr::from(merged).alias(MATCH)], Arc::clone(&window.input))?;
        project(LogicalPlan::Window(merged), outputs).map(Transformed::yes)
    }
}
