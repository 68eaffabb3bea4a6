//! TODO-DOC

pub(super) mod docs;
pub(super) mod fmt;
pub(super) mod init;
pub(super) mod lineage;
pub(super) mod lint;
pub(super) mod show;
pub(super) mod test;
pub(super) mod validate;
