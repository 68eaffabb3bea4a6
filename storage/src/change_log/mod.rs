//! Change log: the row mutations of a tablet in commit order, for tables with a change stream.
//!
//! The WAL makes a change durable. A flush then writes the memtable's changes to a *log file*, which is an SSTable keyed by position.
//!
//! - `record`: a change as an SSTable row.
//! - `unflushed`: reads the changes of a memtable.
//! - `files`: reads and writes log files, and picks those to merge.

mod files;
mod record;
mod unflushed;

pub(crate) use files::{Records, end_of, pick_merge, read_files, write_file};
pub(crate) use record::{decode, position_of};
pub(crate) use unflushed::read_memtable;
