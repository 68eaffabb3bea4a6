//! TODO-DOC

pub(super) mod close;
pub(super) mod open;
pub(super) mod replay;
