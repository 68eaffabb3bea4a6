//! TODO-DOC

pub(crate) mod added_columns;
pub(crate) mod delta;
pub(crate) mod merge_delta;
pub(crate) mod merge_parts;
pub(crate) mod row_checks;
pub(crate) mod snapshot;
pub(crate) mod stored_row;
pub(crate) mod test_failures;
pub(crate) mod unique_check;
pub(crate) mod window_records;
