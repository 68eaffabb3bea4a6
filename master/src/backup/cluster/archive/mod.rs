//! The archive of continuous backup: cuts of the cluster that need no flush.
//!
//! A cut names the SSTables of each tablet, which it shares with the backups, and the tails that hold the tablet's unflushed writes.
//! It is written after all that it names.
//!
//! - `cuts` names, lists and reads the stored cuts.
//! - `writer` stores tails, SSTables and cuts.
//! - `replay` turns a table of a cut into a table backup.

mod cuts;
mod replay;
mod writer;

pub(super) use cuts::{ARCHIVE, CutName, StoredCut, kept_paths, usable_cuts};
pub use writer::{ArchiveCut, Archiver};
