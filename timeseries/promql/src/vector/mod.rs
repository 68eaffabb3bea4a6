//! Intermediate results. They are sparse: a step at which a series has no value takes no memory.
//!
//! - `points` holds the values of one series, and `rows` the series of a vector.
//! - `sweep` visits several series step by step, and `step_map` keeps a state for each step that occurs.

mod points;
mod rows;
mod step_map;
mod sweep;

pub(crate) use points::{ABSENT, Points, Value, is_present};
pub(crate) use rows::{Arguments, Groups, Row, Vector, drop_names, map_values, merge_duplicates, partition, presence, scalar};
pub(crate) use step_map::StepMap;
pub(crate) use sweep::Sweep;
