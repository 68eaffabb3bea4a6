//! Columnar scans: reads the rows of a tablet as Arrow record batches.
//!
//! A [`ScanSpec`] is bound to the table's key parts and columns: [`Projection`] binds the output, and `filter` binds the predicates.
//! Sources are then merged in key order.
//!
//! A row of a columnar block takes the *merge-free* fast path if no other source has its key and no tombstone or GC rule can hide it.
//! Its pages are converted to Arrow arrays, which are cached with the pages, and batches are assembled from slices of those arrays.
//! All other rows are merged, resolved under MVCC and appended one at a time ([`BatchBuilder`]).
//!
//! If the output order does not matter, a run of merge-free rows continues past interleaved rows of other sources, and long runs are
//! returned without copying. Keys are then decoded only if they are projected, because blocks are compared in prefix-compressed form.
//!
//! A value that does not decode as its column's type is an error that names the table, column and key. It is never returned as null.
//! Only projected and filtered columns are checked.
//!
//! - `spec`, `plan`, `projection`, `projection_cache`, `required_columns`: the request, bound to a table.
//! - `filter`, `check`, `mask`: predicate evaluation on rows and arrays.
//! - `bounds`, `overlap`: skip blocks by their min/max statistics, unless another source has rows in their key range.
//! - `scan`, `runs`, `position`: the scan loop, the merge of sources by key, and the last key examined.
//! - `merge_free`: finds the rows that need MVCC resolution.
//! - `block`, `block_column`, `page`, `key_parts`: convert pages and keys to arrays. `block` also applies runtime filters.
//! - `assemble`, `gather`: build batches from array slices.
//! - `builder`, `column`, `value`: build batches row by row.
//! - `readahead`: reads and decodes the first and the following blocks of a long scan on other threads.
//! - `samples`: scans a metrics table through its label index.
//! - `groups`: returns partial aggregates instead of rows.

mod assemble;
mod block;
mod block_column;
mod bounds;
mod builder;
mod check;
mod column;
mod filter;
mod gather;
mod groups;
mod key_parts;
mod mask;
mod merge_free;
mod overlap;
mod page;
mod plan;
mod position;
mod projection;
mod projection_cache;
mod readahead;
mod required_columns;
mod runs;
mod samples;
mod scan;
mod spec;
mod value;

pub use builder::BatchBuilder;
pub use common::predicate::{Comparison, Predicate, Test};
pub(crate) use groups::scan_groups;
pub(crate) use plan::{Plan, ScanTable};
pub use position::ScanPosition;
pub use projection::Projection;
pub(crate) use projection_cache::ProjectionCache;
pub(crate) use samples::SampleScan;
pub(crate) use scan::scan;
pub use spec::{RuntimeFilter, ScanSpec};
