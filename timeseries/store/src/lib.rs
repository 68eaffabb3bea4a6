//! The memtable and file contents of metrics tables. This crate does no I/O.
//!
//! - [`Head`] is the memtable.
//! - [`FileWriter`] turns series into pages, which [`Directory`] and [`Block`] read. `FORMAT.md` describes their bytes.
//! - [`Versions`] holds the MVCC versions of one series, and merges those from several sources.

mod codec;
mod file;
mod head;
mod selection;
mod sorted;
mod versions;

pub use file::{Block, BlockMeta, Directory, FileSummary, FileWriter, Page, PageId};
pub use head::{Head, HeadCursor, HeadStats};
pub use selection::Selection;
pub use versions::Versions;
