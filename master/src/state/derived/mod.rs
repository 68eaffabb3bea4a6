//! TODO-DOC

pub(super) mod change_log;
pub(super) mod claims;
pub(super) mod commands;
pub(super) mod definitions;
pub(super) mod environments;
pub(super) mod publishing;
pub(super) mod seeds;
