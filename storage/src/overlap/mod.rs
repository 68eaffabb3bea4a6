//! Overlap resolution: lets a columnar scan read each SSTable and memtable on its own, although they have row keys in common.
//!
//! SSTables are ranked by their highest seq. The newest SSTable with cells of a key *owns* that row. For one block, this module finds:
//!
//! - the *mask*, like a deletion vector: the rows that a newer SSTable owns;
//! - the *patch*: the MVCC result of the owned rows that also have cells in an older SSTable, or a tombstone anywhere.
//!
//! Both depend only on immutable SSTables, so they are cached and never invalidated. Ownership ignores the snapshot: the owner returns a
//! row even if only older SSTables have visible cells of it. A scan may therefore skip a block only if it
//! [has no older cells](Rivals::has_no_older_cells).
//!
//! - `memtable_runs`: converts memtables to in-memory SSTables, incrementally.
//! - `rivals`: the SSTables that may have keys of another one.
//! - `shared_rows`: intersects the keys of a block with those of another SSTable.
//! - `resolve`: computes the mask and the patch of a block.
//! - `row_join`: reads given rows from several SSTables.
//! - `memory_sstable`: writes an in-memory SSTable.
//! - `cache`: the shared rows and patches of an engine.
//! - `bitmap`: operations on optional row bitmaps.

pub(crate) mod bitmap;
mod cache;
mod memory_sstable;
mod memtable_runs;
mod resolve;
mod rivals;
mod row_join;
mod shared_rows;

pub(crate) use cache::OverlapCache;
pub(crate) use memtable_runs::{converted_runs, memtable_runs, unconverted_mutations};
pub(crate) use resolve::{BlockOverlap, Replacement, Resolver};
pub(crate) use rivals::{Handle, Rivals, SstableHandle};
pub(crate) use row_join::RowJoin;
