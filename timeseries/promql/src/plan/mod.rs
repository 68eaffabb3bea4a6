//! Query planning. `planner` walks the syntax tree, `calls` and `operators` translate its nodes, and `operation` defines the output.

mod calls;
mod operation;
mod operators;
mod planner;

pub(crate) use operation::{Instruction, Operation, Shape};
pub use operation::{Plan, Selection};
