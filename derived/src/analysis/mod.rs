//! TODO-DOC

pub mod affected_rows;
pub mod bounds;
pub(crate) mod graph;
pub mod lineage;
