//! SSTables: immutable sorted objects. `FORMAT.md` specifies the bytes.
//!
//! ```text
//! stripes: wide pages, columnar blocks · cell blocks · delete blocks, as they fill
//! range deletes · index partitions · filter partitions · filter index · top index · dictionary · properties · footer
//! ```
//!
//! - `encode`, `page`, `block`: value encodings, checksummed pages and data blocks.
//! - `index`, `filter`, `range_deletes`, `properties`, `footer`: the metadata sections.
//! - `writer`, `layout`, `stripe`, `section`, `names`, `statistics`, `upload`: build an SSTable and upload it.
//! - `reader`, `meta`, `object`, `samples`: open an SSTable, load its blocks, look up rows and sample keys.
//! - `cursor`: iterates over a section. The reader also uses it to look up a row that may span blocks.
//! - `cache`, `cache_admission`, `disk_cache`, `warm`: the block cache, its admission policy, the disk cache and cache warming.
//! - `verify`, `verify_stats`: check a whole SSTable.
//! - `rename`: rewrites the tail of an SSTable that is copied to another name.

use crate::format::SstableName;
use common::ids::{Epoch, Seq, TabletId};

pub(crate) mod block;
mod cache;
mod cache_admission;
mod cursor;
mod disk_cache;
mod encode;
mod filter;
mod footer;
pub(crate) mod index;
mod layout;
mod meta;
mod names;
mod object;
mod page;
mod properties;
mod range_deletes;
mod reader;
mod rename;
mod samples;
mod section;
mod statistics;
mod stripe;
mod upload;
mod verify;
mod verify_stats;
mod warm;
mod writer;

#[cfg(test)]
mod tests;

pub use block::StoredBytes;
pub(crate) use block::column::{ColumnPage, Values};
pub(crate) use block::columnar::{ColumnarBlock, WidePage};
pub(crate) use block::overflow::{Overflow, OverflowCell, OverflowColumn};
pub(crate) use block::{PageCell, PickedRows, RowOutput};
pub(crate) use cache::BlockCache;
pub(crate) use cache_admission::CacheAdmission;
pub(crate) use cursor::{BlockCursor, Partitions, Prefetch, ScanStart, Skip, Window};
pub(crate) use disk_cache::DiskCache;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use encode::fuzz as fuzz_encoding;
pub(crate) use encode::{KeyColumn, all_below};
pub(crate) use filter::KeyHash;
pub(crate) use index::PREFIX_BYTES;
pub use index::{BlockKind, Bounds, ColumnBounds, ColumnSpan, IndexEntry, ValueBounds};
#[cfg(test)]
pub(crate) use layout::KeyParts;
pub use layout::Kind;
pub(crate) use layout::Layout;
pub(crate) use meta::Meta;
pub(crate) use object::missing_object;
pub(crate) use properties::Dictionary;
pub use properties::{ColumnStats, Properties};
pub(crate) use reader::{
    Found, KeysOfBlock, MergeFreeRead, PrefetchLimits, Reader, ReaderContext, RemoteLimits, RowLookup, VerifiedChunks,
};
pub use rename::RenamedEnd;
pub(crate) use stripe::ColumnRun;
pub use verify::Sstable;
pub(crate) use warm::{Fresh, Warm};
pub(crate) use writer::{Finished, Writer};

/// The seq that everything says in an SSTable that is written before it is numbered. The manifest's reference then gives the
/// one that counts, and whoever decodes something of it puts that in place: nothing behind knows of it.
pub(crate) const UNNUMBERED: Seq = Seq(1);

/// The name of every SSTable that exists only in memory. Each has a store of its own, and the disk cache ignores them.
pub(crate) const IN_MEMORY: SstableName = SstableName { home: TabletId(u64::MAX), epoch: Epoch(0), number: 0 };

/// Which of an SSTable's two sorted sequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Section {
    /// Cells. Pruning may skip them.
    Cells,
    /// Deletes. Only key and seq bounds may skip them.
    Deletes,
}
