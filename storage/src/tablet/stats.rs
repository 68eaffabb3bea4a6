//! The sizes and counters of one tablet.

use common::time::Micros;

/// The size of a tablet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TabletStats {
    /// Bytes in SSTables.
    pub stored_bytes: u64,
    /// Of these, bytes that a full compaction would keep: an estimate as of the newest manifest. SSTables that overlap in
    /// keys are taken to hold the same rows, and each delete to hide one cell; what GC rules condemn counts as kept.
    pub kept_bytes: u64,
    /// Bytes in memtables.
    pub memtable_bytes: u64,
    /// Live SSTables.
    pub sstables: usize,
    /// SSTables that were flushed and not compacted yet, in the slice that has the most: writers are slowed by them.
    pub level0_files: usize,
    /// The largest number of SSTables of one slice that may hold the same key.
    pub sorted_runs: usize,
    /// Bytes of SSTables that the compaction strategy wants to rewrite next, as of the newest manifest and schema.
    pub compaction_debt_bytes: u64,
    /// Rows as estimated from properties and memtables; an upper bound.
    pub row_estimate: u64,
    /// The earliest event time in SSTables of which each row key has one, deleted rows included.
    pub earliest: Option<Micros>,
}
