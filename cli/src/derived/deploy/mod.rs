//! TODO-DOC

pub(super) mod apply;
pub(super) mod ci;
pub(super) mod diff;
pub(super) mod environments;
pub(super) mod preview;
pub(super) mod sources;
pub(super) mod sync;
pub(super) mod sync_policy;
