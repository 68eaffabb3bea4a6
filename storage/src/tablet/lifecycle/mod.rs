//! Tablet lifecycle: takeover, recovery and close.
//!
//! - `open`: fences the previous owner and recovers the tablet.
//! - `replay`: rebuilds the in-memory state from WAL records.
//! - `close`: releases the tablet gracefully.

pub(super) mod close;
pub(super) mod open;
pub(super) mod replay;
