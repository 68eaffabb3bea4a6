//! TODO-DOC

pub(crate) mod audit;
pub(crate) mod commands;
pub(crate) mod comparable;
pub(crate) mod describe;
pub(crate) mod scrubber;
pub(crate) mod table_diff;
pub(crate) mod verify;
