//! Publishing: the protocol with the master that makes the staged edits of a run visible at once.
//!
//! - `executor` claims the windows of a run, has it executed, and publishes it.
//! - [`claims`] renews and releases claims.
//! - [`gates`] lets tests stop a run between these steps.

pub mod claims;
pub(crate) mod executor;
pub mod gates;
