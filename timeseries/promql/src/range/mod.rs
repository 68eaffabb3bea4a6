//! Range functions: a window slides over one series, and gives a value for each step.
//!
//! `function` names them, `samples` evaluates them on raw samples, and `rollups` on windows that contain hourly roll-ups.

mod function;
mod rollups;
mod samples;
mod sliding;

pub(crate) use function::RangeFunction;
pub(crate) use sliding::{RangeCall, SlidingWindow};
