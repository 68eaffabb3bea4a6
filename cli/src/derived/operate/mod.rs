//! TODO-DOC

pub(super) mod audit;
pub(super) mod backfill;
pub(super) mod control;
pub(super) mod runs;
pub(super) mod status;
pub(super) mod verify;
