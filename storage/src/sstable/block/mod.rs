//! Data blocks, the unit of indexing and caching. A columnar block consists of pages, and a keyed block of prefix-compressed entries.
//!
//! - `columnar`, `header`: a columnar block and its header.
//! - `keys`, `versions`, `column`, `overflow`: its row keys, timestamps and seqs, column pages, and cells that fit no page.
//! - `cells`: the writer's buffer of a column, which encodes its pages.
//! - `search`, `hash_index`: key comparison and lookup.
//! - `row`, `merge_free`, `row_output`: build rows from a columnar block.
//! - `gather`: copies rows of several blocks column by column, for compaction.
//! - `excerpt`, `popularity`: decode only some rows of a block, until it is read often enough to decode all of it.
//! - `rowwise`: a row-major copy of a block for repeated point lookups.
//! - `sizes`: the stored bytes of blocks by their content.
//! - `keyed`, `items`: a keyed block, and the cells and tombstones in its entries.

pub(in crate::sstable) mod cells;
pub(crate) mod column;
pub(crate) mod columnar;
mod excerpt;
mod gather;
mod hash_index;
mod header;
pub(in crate::sstable) mod items;
pub(in crate::sstable) mod keyed;
mod keys;
mod merge_free;
pub(in crate::sstable) mod overflow;
mod popularity;
mod row;
mod row_output;
pub(in crate::sstable) mod rowwise;
mod search;
mod sizes;
mod versions;

use super::object::Object;
pub(crate) use gather::PickedRows;
pub(in crate::sstable) use header::{Header, HeaderColumn, HeaderOverflow, HeaderPages, WideRun, parse};
pub(in crate::sstable) use keys::KeyCoding;
pub(in crate::sstable) use merge_free::{RowVisibility, WideOfRows, merge_free_rows};
pub(in crate::sstable) use row::{Scratch, WidePages, read_row, wide_needed};
pub(crate) use row_output::{PageCell, RowOutput};
pub use sizes::StoredBytes;
use std::sync::Arc;

use columnar::ColumnarBlock;

/// A block in memory.
#[derive(Clone, Debug)]
pub(crate) enum Block {
    Columnar(Arc<ColumnarBlock>),
    Keyed(keyed::Block),
}

impl Block {
    /// Whether something in it turned out damaged since it was read.
    pub(in crate::sstable) fn is_damaged(&self) -> bool {
        match self {
            Self::Columnar(block) => block.is_damaged(),
            Self::Keyed(_) => false,
        }
    }
}
