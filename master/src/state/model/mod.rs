//! TODO-DOC

pub(super) mod by_table;
pub(super) mod graph;
pub(super) mod ids;
pub(super) mod names;
pub(super) mod records;
pub(super) mod reference_index;
pub(super) mod table_procedure;
