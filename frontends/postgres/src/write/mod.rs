//! Row mutations for `INSERT`, `DELETE` and `COPY`.
//!
//! `target` encodes the values of a row, and `pending` holds mutations until their transaction commits.

mod pending;
mod target;

pub(crate) use pending::PendingWrites;
pub(crate) use target::Target;
