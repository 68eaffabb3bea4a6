//! Tablet lifecycle: takeover, recovery and close.
//!
//! - `open`: fences the previous owner and recovers the tablet.
//! - `replay`: rebuilds the in-memory state from WAL records.
//! - `ownership`: proves that no takeover has happened.
//! - `close`: releases the tablet gracefully.

pub(super) mod close;
pub(super) mod open;
mod ownership;
pub(super) mod replay;
