//! Erasure in the cluster client.
//!
//! - `carriers` records the writes that separate copied values from their subject.
//! - `ledger` recognizes the rows of erased subjects, and rejects new ones.
//! - `place` finds the subject in a row.
//! - `purge` has tablet servers remove deleted data physically.

mod carriers;
mod ledger;
mod place;
mod purge;

pub(crate) use carriers::Carriers;
pub use ledger::{ErasedRows, LedgerKey};
