//! TODO-DOC

pub(super) mod append_only;
pub(super) mod commit;
pub(super) mod commit_apply;
pub(super) mod conditional;
pub(super) mod delete_range;
pub(super) mod derived;
pub(super) mod external_sstables;
pub(super) mod ingest;
pub(super) mod stage_edits;
pub(super) mod write_stall;
