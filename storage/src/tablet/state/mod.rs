//! In-memory state of an open tablet.
//!
//! - `inner`: owns the state and defines the lock order.
//! - `read_view`: the current memtables, SSTables and schema.
//! - `sstable_handle`: reference-counted SSTables.
//! - `bases`: compaction results that the manifest does not list yet.
//! - `change_files`: the open files of the change log.
//! - `sequencer`, `visible_seq`: assign seqs and timestamps, and publish the newest readable seq.
//! - `snapshots`: the seqs that readers still use.
//! - `age_horizon`: the expired cells that derived tables still read.
//! - `history`: the times at which seqs became visible.
//! - `commit_queue`: WAL appends that are not yet applied.
//! - `concurrent_writes`: the rows that are written while a bulk load is being built.
//! - `request_dedup`: makes retried writes idempotent.
//! - `staging`: rows of unpublished runs and undecided transactions.
//! - `lock_table`: open transactions and their locks.
//! - `active_series`: the series that count towards the limit of a metrics table.
//! - `hot_rows`: the cache of frequently modified rows.
//! - `memory_reservation`: memory held by writes in progress.
//! - `integrity`: the ledger of orphaned SSTables, and the results of scrubs.
//! - `validate`: checks the rows of a write.

pub(super) mod active_series;
pub(super) mod age_horizon;
pub(super) mod bases;
pub(super) mod change_files;
pub(super) mod commit_queue;
pub(super) mod concurrent_writes;
mod history;
pub(super) mod hot_rows;
pub(super) mod inner;
pub(super) mod integrity;
pub(super) mod lock_table;
pub(super) mod memory_reservation;
pub(super) mod read_view;
pub(super) mod request_dedup;
pub(super) mod sequencer;
pub(super) mod snapshots;
pub(super) mod sstable_handle;
pub(super) mod staging;
pub(super) mod validate;
pub(super) mod visible_seq;
