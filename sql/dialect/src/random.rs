//! Recognises functions that return another value at each call.
//!
//! They are matched by name, because the compiler of definitions also marks its window bounds as volatile.

use crate::plan_traversal::TreeNode;
use datafusion::logical_expr::Expr;

/// The names of these functions.
pub(crate) const RANDOM_FUNCTIONS: [&str; 2] = ["random", "uuid"];

/// Whether the expression calls one of them.
pub(crate) fn is_random(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::ScalarFunction(call) if RANDOM_FUNCTIONS.contains(&call.name())))).unwrap_or(true)
}
