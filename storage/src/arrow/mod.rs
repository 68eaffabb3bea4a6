//! Columnar scans: reads the rows of a tablet as Arrow record batches.
//!
//! A [`ScanSpec`] is bound to the table's key parts and columns: [`Projection`] binds the output, and `filter` binds the predicates.
//!
//! A long scan reads each SSTable, and the columnar copy of each memtable, on its own. Rows that several sources have are masked in all
//! but one. A short scan merges its sources by key instead.
//!
//! A row of a columnar block takes the *merge-free* fast path if its pages hold exactly its visible values.
//! Those pages are converted to Arrow arrays, which are cached with the pages, and batches are assembled from slices of those arrays.
//! All other rows are resolved under MVCC and appended one at a time ([`BatchBuilder`]).
//!
//! If the output order does not matter, a block is returned whole, and long runs are not copied. Keys are then decoded only if they are
//! projected.
//!
//! A value that does not decode as its column's type is an error that names the table, column and key. It is never returned as null.
//! Only projected and filtered columns are checked, and not where block statistics answer for them.
//!
//! - `spec`, `plan`, `projection`, `projection_cache`, `required_columns`: the request, bound to a table.
//! - `filter`, `check`, `mask`: predicate evaluation on rows and arrays.
//! - `bounds`: tests predicates on the min/max statistics of a block.
//! - `scan`, `runs`, `position`: the scan loop, the combination of its sources, and the last key examined.
//! - `merge_free`: finds the hidden rows, and those that need MVCC resolution.
//! - `block`, `block_column`, `page`, `key_parts`: convert pages and keys to arrays.
//!   `block` also applies runtime filters and the top-N threshold, and answers from block statistics.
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
