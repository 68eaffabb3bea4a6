//! TODO-DOC

pub(super) mod commit_queue;
pub(super) mod hot_rows;
pub(super) mod inner;
pub(super) mod memory_reservation;
pub(super) mod read_view;
pub(super) mod request_dedup;
pub(super) mod sequencer;
pub(super) mod snapshots;
pub(super) mod sstable_handle;
pub(super) mod staging;
pub(super) mod validate;
pub(super) mod visible_seq;
