//! Query planning for runs: restricts a definition's SQL to a set of windows or keys.
//!
//! - `window_plan` plans and runs the SQL with time predicates on its inputs.
//! - `affected_rows` finds the result rows that changed input rows can affect.
//! - `affected_windows` maps those rows to windows.
//! - `semi_join` pushes the values of a small join side into the scan of the other side.

pub(crate) mod affected_rows;
pub(crate) mod affected_windows;
pub(crate) mod semi_join;
pub mod window_plan;
