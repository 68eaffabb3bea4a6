//! Range functions: a window slides over one series, and gives a value for each step.
//!
//! - `function` names them, and `sliding` finds the data of each window.
//! - `samples` and `rollups` evaluate them on floats, and `histogram_samples` and `histogram_rollups` on native histograms.
//! - `mixed` decides between the two types.

mod function;
mod histogram_rollups;
mod histogram_samples;
mod mixed;
mod rollups;
mod samples;
mod sliding;

pub(crate) use function::RangeFunction;
pub(crate) use histogram_samples::HistogramSample;
pub(crate) use sliding::{RangeCall, SlidingWindow, Timeline};
