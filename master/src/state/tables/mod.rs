//! TODO-DOC

pub(super) mod alerts;
pub(super) mod ddl;
pub(super) mod environment_clones;
pub(super) mod snapshots;
pub(super) mod system;
pub(super) mod table_procedures;
pub(super) mod watermarks;
