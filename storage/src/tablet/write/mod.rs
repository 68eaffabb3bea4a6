//! Write path of a tablet.
//!
//! - `commit`: validates rows, assigns seqs and appends to the WAL.
//! - `commit_apply`: applies durable appends and acknowledges them.
//! - `packed`: the fast path for packed rows.
//! - `samples`, `sample_rows`, `series_limit`: writes to metrics tables.
//! - `write_stall`: delays or rejects writes while compaction is behind.
//! - `conditional`: conditional writes and read-modify-writes.
//! - `append_only`: protects existing rows of append-only tables.
//! - `constraints`: `NOT NULL`, defaults and lengths.
//! - `row_lookup`: reads the rows that those checks need.
//! - `delete_range`: range tombstones.
//! - `ingest`, `external_sstables`: write SSTables beside other writes, and attach them atomically.
//! - `load`: sorts columnar batches into such SSTables.
//! - `derived`, `stage_edits`: stage and apply the output of runs.
//! - `transaction`: locks, stages and applies the writes of SQL transactions.

pub(super) mod append_only;
pub(super) mod commit;
pub(super) mod commit_apply;
pub(super) mod conditional;
mod constraints;
pub(super) mod delete_range;
pub(super) mod derived;
pub(super) mod external_sstables;
pub(super) mod ingest;
mod load;
mod packed;
mod row_lookup;
mod sample_rows;
pub(super) mod samples;
mod series_limit;
pub(super) mod stage_edits;
pub(super) mod transaction;
pub(super) mod write_stall;
