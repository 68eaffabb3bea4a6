//! Planning: facts about a table and its changes go in, and a delta or the scope of a recomputation comes out. It does no I/O.
//!
//! - `choice` decides, and `reason` says why a run is no delta.
//! - `policy` is the cost model, to which `window_policy` adds that of windows.
//! - `lookback` extends a run to the result rows that are dated before a table's first window.

pub(crate) mod choice;
pub(crate) mod lookback;
pub(crate) mod policy;
pub(crate) mod reason;
pub(crate) mod window_policy;
