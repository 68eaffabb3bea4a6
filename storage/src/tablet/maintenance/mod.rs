//! TODO-DOC

pub(super) mod compact;
pub(super) mod flush;
pub(super) mod hooks;
pub(super) mod wal_rewrite;
