//! TODO-DOC

pub(crate) mod backend;
pub(crate) mod claims;
pub(crate) mod concurrency;
pub(crate) mod executor;
