//! Window kernels: complete partitions go in, and a column of ranks, shifted values or running aggregates comes out.
//!
//! DataFusion's streaming operator keeps a state for each partition, and finds the frame of each row by comparing boxed values.

use super::super::hidden_options::{may_have_filter, may_ignore_nulls};
use super::super::window::concatenated;
use super::{Expr, Kernel, Plan, is_cheap, is_plain_key, runs};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, Int64Builder, RecordBatch, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Int64Type, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, PlainAggregateWindowExpr, StandardWindowExpr, WindowUDFExpr};
use datafusion::physical_plan::{InputOrderMode, WindowExpr};
use std::iter::repeat_n;
use std::ops::Range;
use std::sync::Arc;

/// The aggregates whose result takes constant time after each row.
const RUNNING: [&str; 5] = ["avg", "count", "max", "min", "sum"];

#[derive(Debug)]
enum Method {
    RowNumber,
    /// DataFusion's own evaluation of a whole partition, which needs no frames.
    ByPartition,
    /// An aggregate from the start of the partition to the current row, or to its last peer.
    Running(Box<AggregateFunctionExpr>),
}

#[derive(Debug)]
struct Windows {
    keys: Vec<Expr>,
    calls: Vec<(Arc<dyn WindowExpr>, Method)>,
}

pub(super) fn kernel(node: &Plan) -> Option<Arc<dyn Kernel>> {
    let window = node.downcast_ref::<BoundedWindowAggExec>().filter(|window| window.input_order_mode == InputOrderMode::Sorted)?;
    let (keys, input) = (window.window_expr().first()?.partition_by().to_vec(), window.input().schema());
    if keys.is_empty() || !keys.iter().all(|key| is_plain_key(key, &input)) {
        return None;
    }
    let calls = window.window_expr().iter().map(|call| Some((call.clone(), method(call.as_ref(), &input)?)));
    Some(Arc::new(Windows { keys, calls: calls.collect::<Option<_>>()? }))
}

fn method(call: &dyn WindowExpr, input: &Schema) -> Option<Method> {
    let has_plain_peers = call.order_by().iter().all(|key| is_plain_key(&key.expr, input));
    let result = call.field().ok()?.data_type().clone();
    if !call.expressions().iter().all(is_cheap) || result.is_nested() || matches!(result, DataType::Null | DataType::Dictionary(..)) {
        return None;
    }
    if let Some(standard) = call.as_any().downcast_ref::<StandardWindowExpr>() {
        let function = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        return match function.fun().name() {
            "row_number" if result == DataType::UInt64 => Some(Method::RowNumber),
            "rank" | "dense_rank" if has_plain_peers => Some(Method::ByPartition),
            "lag" | "lead" if !may_ignore_nulls(call) => Some(Method::ByPartition),
            _ => None,
        };
    }
    let (aggregate, frame) = (call.as_any().downcast_ref::<PlainAggregateWindowExpr>()?.get_aggregate_expr(), call.get_window_frame());
    let is_running = frame.start_bound.is_unbounded()
        && frame.end_bound == WindowFrameBound::CurrentRow
        && (frame.units == WindowFrameUnits::Rows || has_plain_peers);
    let is_plain = RUNNING.contains(&aggregate.fun().name()) && result.is_primitive() && !aggregate.is_distinct() && !may_have_filter(call);
    (is_running && is_plain).then(|| Method::Running(Box::new(aggregate.clone())))
}

impl Kernel for Windows {
    fn keys(&self) -> &[Expr] {
        &self.keys
    }

    fn apply(&self, rows: &RecordBatch, groups: &[Range<usize>]) -> Result<Vec<ArrayRef>> {
        let mut columns = rows.columns().to_vec();
        for (call, method) in &self.calls {
            columns.push(match method {
                Method::RowNumber => {
                    Arc::new(UInt64Array::from(groups.iter().flat_map(|group| 1..group.len() as u64 + 1).collect::<Vec<u64>>()))
                }
                Method::ByPartition => {
                    let results = groups.iter().map(|group| call.evaluate(&rows.slice(group.start, group.len())));
                    concatenated(&results.collect::<Result<Vec<_>>>()?)?
                }
                Method::Running(aggregate) => running(aggregate, &call.evaluate_args(rows)?, &self.steps(call.as_ref(), rows, groups)?)?,
            });
        }
        Ok(columns)
    }
}

/// Rows that enter a running frame together, and so share a result.
struct Step {
    rows: Range<usize>,
    begins_partition: bool,
}

impl Windows {
    fn steps(&self, call: &dyn WindowExpr, rows: &RecordBatch, groups: &[Range<usize>]) -> Result<Vec<Step>> {
        let peers = match call.get_window_frame().units {
            WindowFrameUnits::Rows => (0..rows.num_rows()).map(|row| row..row + 1).collect(),
            _ => runs(self.keys.iter().chain(call.order_by().iter().map(|key| &key.expr)), rows)?,
        };
        let mut starts = groups.iter().map(|group| group.start).peekable();
        Ok(peers.into_iter().map(|rows| Step { begins_partition: starts.next_if_eq(&rows.start).is_some(), rows }).collect())
    }
}

fn running(aggregate: &AggregateFunctionExpr, arguments: &[ArrayRef], steps: &[Step]) -> Result<ArrayRef> {
    if let ("sum", DataType::Int64, [values]) = (aggregate.fun().name(), aggregate.field().data_type(), arguments)
        && let Some(sums) = values.as_primitive_opt::<Int64Type>().and_then(|values| integer_sums(values, steps))
    {
        return Ok(Arc::new(sums));
    }
    let (mut accumulator, mut entering, mut results) = (aggregate.create_accumulator()?, Vec::new(), Vec::with_capacity(steps.len()));
    for Step { rows, begins_partition } in steps {
        if *begins_partition {
            accumulator = aggregate.create_accumulator()?;
        }
        entering.clear();
        entering.extend(arguments.iter().map(|values| values.slice(rows.start, rows.len())));
        accumulator.update_batch(&entering)?;
        results.extend(repeat_n(accumulator.evaluate()?, rows.len()));
    }
    ScalarValue::iter_to_array(results)
}

/// `None` if a sum overflows, which the original operator then reports.
fn integer_sums(values: &Int64Array, steps: &[Step]) -> Option<Int64Array> {
    let (mut sums, mut sum) = (Int64Builder::with_capacity(values.len()), None::<i64>);
    for Step { rows, begins_partition } in steps {
        sum = sum.filter(|_| !*begins_partition);
        for row in rows.clone().filter(|row| values.is_valid(*row)) {
            sum = Some(sum.unwrap_or(0).checked_add(values.value(row))?);
        }
        rows.clone().for_each(|_| sums.append_option(sum));
    }
    Some(sums.finish())
}
