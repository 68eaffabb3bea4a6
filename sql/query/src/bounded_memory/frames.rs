//! Sliding window frames over one whole partition, evaluated in steps. Between steps, the caller can yield and account for the results.
//!
//! DataFusion evaluates all rows in one call. That takes quadratic time for `median` or `array_agg`, and cannot be cancelled.

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use datafusion::logical_expr::window_state::WindowFrameContext;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::SlidingAggregateWindowExpr;
use datafusion::physical_plan::WindowExpr;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A step ends after this time, or after this many rows.
const STEP_TIME: Duration = Duration::from_millis(20);
const STEP_ROWS: usize = 8192;

/// The evaluation of one aggregate whose frame start moves.
pub(super) struct SlidingFrames<'a> {
    aggregate: &'a AggregateFunctionExpr,
    accumulator: Box<dyn Accumulator>,
    bounds: WindowFrameContext,
    arguments: Vec<ArrayRef>,
    sort_keys: Vec<ArrayRef>,
    /// The rows that the accumulator holds.
    held: Range<usize>,
    /// The rows without a result so far. They end with the partition.
    pending: Range<usize>,
}

impl<'a> SlidingFrames<'a> {
    /// `None` for any other window function. `call` must have no filter.
    pub fn of(call: &'a dyn WindowExpr, rows: &RecordBatch) -> Result<Option<Self>> {
        let Some(sliding) = call.as_any().downcast_ref::<SlidingAggregateWindowExpr>() else { return Ok(None) };
        let (aggregate, directions) = (sliding.get_aggregate_expr(), call.order_by().iter().map(|key| key.options).collect());
        Ok(Some(Self {
            aggregate,
            accumulator: aggregate.create_sliding_accumulator()?,
            bounds: WindowFrameContext::new(call.get_window_frame().clone(), directions),
            arguments: call.evaluate_args(rows)?,
            sort_keys: call.order_by_columns(rows)?.into_iter().map(|key| key.values).collect(),
            held: 0..0,
            pending: 0..rows.num_rows(),
        }))
    }

    pub fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// The results of the next rows. It must not be called once it [is done](Self::is_done).
    pub fn step(&mut self) -> Result<ArrayRef> {
        let (started, rows, mut results) = (Instant::now(), self.pending.end, Vec::new());
        for row in self.pending.clone() {
            self.pending.start = row + 1;
            let frame = self.bounds.calculate_range(&self.sort_keys, &self.held, rows, row)?;
            results.push(self.move_to(frame)?);
            if results.len() == STEP_ROWS || started.elapsed() > STEP_TIME {
                break;
            }
        }
        ScalarValue::iter_to_array(results)
    }

    /// The result for `frame`. Neither of its ends lies before that of the last frame.
    fn move_to(&mut self, frame: Range<usize>) -> Result<ScalarValue> {
        let held = std::mem::replace(&mut self.held, frame.clone());
        let (entering, leaving) = if frame.is_empty() { (0..0, held) } else { (held.end..frame.end, held.start..frame.start) };
        if !entering.is_empty() {
            self.accumulator.update_batch(&slices(&self.arguments, &entering))?;
        }
        if !leaving.is_empty() {
            self.accumulator.retract_batch(&slices(&self.arguments, &leaving))?;
        }
        if frame.is_empty() { self.aggregate.default_value(self.aggregate.field().data_type()) } else { self.accumulator.evaluate() }
    }
}

fn slices(columns: &[ArrayRef], rows: &Range<usize>) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(rows.start, rows.len())).collect()
}
