//! The pages of a file: blocks of series, postings from label pairs to blocks, and a directory of both.

mod block;
mod chunks;
mod directory;
mod label_columns;
mod page;
mod postings;
mod writer;

pub use block::Block;
pub use directory::{BlockMeta, Directory};
pub use page::{Page, PageId};
pub use writer::{FileSummary, FileWriter};
