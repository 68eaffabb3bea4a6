//! SQL functions beyond DataFusion's, for JSON documents, undeclared attributes and C time formats.
//!
//! A JSON document is text. A map of undeclared attributes (text to JSON text) is treated as a JSON object, so the same functions
//! read both. Text that is not a JSON document counts as null.
//!
//! The modules are:
//!
//! - `get` extracts a member or an element, and `operators` plans `->` and `->>` as calls to it.
//! - `lists` returns the keys, the length or the elements of a document.
//! - `strftime` formats times.
//! - `copy_numbers` has the internal functions of a wide `EXCEPT ALL`, and the rewrite that uses them.

pub(crate) mod copy_numbers;
mod get;
mod lists;
mod operators;
mod strftime;
#[cfg(test)]
mod tests;

use datafusion::common::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::ScalarUDF;
use datafusion::prelude::SessionContext;
use std::sync::Arc;

/// All functions of ours.
#[must_use]
pub fn all() -> Vec<ScalarUDF> {
    let mut functions = vec![get::function(get::Form::Json), get::function(get::Form::Text), strftime::function()];
    functions.extend(lists::functions());
    functions
}

/// Adds the functions, and the operators `->` and `->>`, to a registry.
///
/// # Errors
/// Those of the registry.
pub fn register_in(registry: &mut dyn FunctionRegistry) -> Result<()> {
    for function in all() {
        registry.register_udf(Arc::new(function))?;
    }
    registry.register_expr_planner(Arc::new(operators::Arrows))
}

/// [`register_in`] for a session.
///
/// # Errors
/// Those of the session.
pub fn register(session: &SessionContext) -> Result<()> {
    // A clone shares the session's state.
    register_in(&mut session.clone())
}
