//! Scan tests.
//!
//! - `arrow`: columnar scans, compared with row reads.
//! - `merge_free`: the fast path, compared with MVCC resolution.
//! - `overlap`: masks, patches and the columnar copies of memtables.
//! - `partial_aggregates`: aggregate pushdown.
//! - `hints`: top-N thresholds, attribute names and compact batches.
//! - `parts`: parallel scans.
//! - `runtime_filters`: join keys that drop rows early.
//! - `cache_admission`: the blocks that scans leave in the cache.

pub(super) mod arrow;
pub(super) mod cache_admission;
mod hints;
pub(super) mod merge_free;
mod overlap;
pub(super) mod partial_aggregates;
mod parts;
mod runtime_filters;
