//! Query planning. `planner` walks the syntax tree, `calls` and `operators` translate its nodes, and `operation` defines the output.
//! `query` holds the parsed request, and evaluates its durations.

mod calls;
mod operation;
mod operators;
mod planner;
mod query;

pub(crate) use operation::{Instruction, Operation, Shape};
pub use operation::{Plan, Selection};
pub(crate) use query::Query;
