//! Type resolution. A quoted literal or an untyped parameter has the type `unknown`, and takes the type that its context needs.
//!
//! - `inference` finds the type of a bound expression.
//! - `operators` and `functions` decide which type each operand needs, and `literals` converts to it.
//! - `lists` converts the nulls and the numbers beside a list.

mod functions;
mod inference;
mod lists;
mod literals;
mod operators;

pub(super) use literals::Context;
