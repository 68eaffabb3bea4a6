//! The scopes of a recomputation, behind the interface in `method`.
//!
//! - `keys`: the rows whose key a change can reach. `key_set` finds them in a table that is not stored by it.
//! - `appended`: the rows that new input rows give.
//! - `windows`: all rows of some windows.
//! - `whole`: all rows of a table without windows. `rebuilt` computes them by a delta plan.

pub(crate) mod appended;
pub(crate) mod key_set;
pub(crate) mod keys;
pub(crate) mod method;
pub(crate) mod rebuilt;
pub(crate) mod whole;
pub(crate) mod windows;

pub use appended::appended_before;
pub use method::{Refresh, Size};
pub use rebuilt::Rebuilt;
pub use whole::Whole;
pub use windows::Windows;
