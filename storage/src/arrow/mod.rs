//! Scans: rows of a tablet as Arrow record batches.
//!
//! What is asked ([`ScanSpec`]) is bound to a table's key parts and columns ([`Projection`] for what is shown,
//! `filter` for what must hold), read in key order (`scan`), and built into batches.
//!
//! Sources are merged by key alone (`runs`). Rows of a columnar block that no other source has, that no delete may hide and
//! no rule condemns (`clean`) go into the batch as they lie: pages become columns (`block`, `page`), which stay with the pages
//! in the cache, and slices of them are put together (`assemble`, `gather`). Where the order of rows does not matter, such a
//! run goes on over what others have in between, long ones go out as they are, and no key is put together that is not shown: blocks
//! are compared by what their keys share. A scan that goes on has what it begins with,
//! and the blocks behind, read and decoded on other threads (`ahead`). All other rows are joined, judged and built one by
//! one ([`BatchBuilder`]). Blocks whose value bounds say that nothing passes (`bounds`) are left out where no other source
//! has rows among theirs (`others`). A scan may give partial aggregates in the place of rows (`groups`).
//!
//! A value that does not decode as its column's type is an error that names table, column and key, never null. Only
//! columns that are shown or have a condition are looked at.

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
mod scan;
mod spec;
mod value;

pub use builder::BatchBuilder;
pub use common::predicate::{Comparison, Predicate, Test};
pub(crate) use groups::scan_groups;
pub(crate) use plan::{Known, Plan};
pub use position::ScanPosition;
pub use projection::Projection;
pub(crate) use projection_cache::Projections;
pub(crate) use scan::scan;
pub use spec::ScanSpec;
