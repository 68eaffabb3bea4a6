//! The marker of a frame is the partition key `window_frame(description, start offset, end offset)`.

use super::frame::Frame;
use crate::error::sql_error;
pub(super) use crate::marker::function;
use datafusion::common::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawWindowExpr};
use datafusion::logical_expr::{Expr, lit};

pub(super) const FRAME: &str = "window_frame";

/// The arguments of `expr`, if it is the marker `name`.
pub(super) fn arguments<'a, const N: usize>(expr: &'a Expr, name: &str) -> Option<&'a [Expr; N]> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == name => call.args.as_slice().try_into().ok(),
        _ => None,
    }
}

fn find(keys: &[Expr]) -> Option<&[Expr; 3]> {
    keys.iter().find_map(|key| arguments(key, FRAME))
}

/// Whether a call may read fewer rows than its `window_frame` field says.
pub(crate) fn is_marked(call: &WindowFunction) -> bool {
    find(&call.params.partition_by).is_some()
}

/// Whether a planned call has a frame offset that is not a literal. Its `window_frame` field is unbounded on that side.
#[must_use]
pub fn has_computed_offset(call: &WindowFunction) -> bool {
    let frame = find(&call.params.partition_by).and_then(|[frame, ..]| Frame::of_literal(frame.as_literal()).ok());
    let native = [&call.params.window_frame.start_bound, &call.params.window_frame.end_bound];
    frame.is_some_and(|frame| frame.bounds.into_iter().zip(native).any(|(bound, native)| bound.has_offset() && native.is_unbounded()))
}

/// Removes the marker of a call, and returns its frame and offsets.
pub(super) fn take(call: &mut WindowFunction) -> Result<Option<(Frame, [Expr; 2])>> {
    let Some([frame, start, end]) = find(&call.params.partition_by).cloned() else { return Ok(None) };
    call.params.partition_by.retain(|key| arguments::<3>(key, FRAME).is_none());
    Ok(Some((Frame::of_literal(frame.as_literal())?, [start, end])))
}

pub(super) fn put(call: &mut WindowFunction, frame: Frame, [start, end]: [Expr; 2]) {
    call.params.partition_by.push(function(FRAME).call(vec![lit(frame.text()), start, end]));
}

/// Rejects offsets that differ from row to row. Columns of an outer query are constants.
#[derive(Debug)]
pub(super) struct CheckOffsets;

impl ExprPlanner for CheckOffsets {
    fn plan_window(&self, call: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        if let Some(offset) = find(&call.partition_by).into_iter().flatten().find(|arg| arg.any_column_refs() || arg.is_volatile()) {
            return Err(sql_error!(
                InvalidColumnReference,
                "the frame offset {} differs from row to row: write a constant",
                offset.human_display()
            ));
        }
        Ok(PlannerResult::Original(call))
    }
}
