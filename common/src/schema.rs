//! Table schemas: what a user declares ([`TableSpec`]) and what the cluster stores ([`Table`]).
//!
//! Files hold ids, never names: a declared column is stored under its [`ColumnId`](crate::ids::ColumnId), an undeclared
//! one under its qualifier bytes ([`StoredQualifier`]). So renaming is metadata, and a dropped
//! column's data can never come back under a new column of the same name.

mod alter;
mod change_stream;
mod column_note;
mod columnar;
mod diff;
mod family_type;
mod gc;
mod grace;
mod history;
mod index_layout;
mod key_part;
mod key_role;
mod keyspec;
mod limits;
mod metrics;
mod metrics_table;
mod names;
mod prefix;
mod retention_change;
mod revert;
mod row_keys;
mod spec;
mod stored;
mod subject;
mod table;
pub mod temporary;

pub use crate::value::{arrow_field, arrow_type, is_json, is_uuid};
pub use change_stream::ChangeStreamSpec;
pub use column_note::ColumnNote;
pub use family_type::FamilyType;
pub use gc::GcRule;
pub use grace::{GRACE_PERIOD, Grace};
pub use index_layout::IndexLayout;
pub use key_part::KeyPartSpec;
pub use key_role::{PartRole, Salt};
pub use keyspec::{DATA_PREFIX, HIDDEN_PREFIX, KeyPart, KeySchema};
pub use limits::{MAX_COLUMNS, MAX_FAMILIES, MAX_GC_RULE_DEPTH, MAX_GC_RULE_SIZE, MAX_SPLIT_VALUE_DEPTH};
pub use metrics::{
    DeduplicateSpec, MAX_RETENTION, MetricsSpec, OtlpSpec, PROMQL_VERSION, Resolution, RetentionSpec, SampleExpiry, hour_start,
};
pub use metrics_table::{ROLLUP_COLUMNS, ROLLUP_MARK};
pub use names::{check_family_name, check_sql_table_name, check_table_name};
pub use revert::Reverted;
pub use row_keys::RowKeys;
pub use spec::{
    ColumnConstraints, ColumnSpec, CompactionKind, ConstraintRule, DATA_FAMILY, FamilySpec, Generated, IndexSpec, MAX_INDEX_COLUMNS,
    MAX_INDEXES, Origin, ROW_ID, SqlType, TableConstraint, TableSpec, UNDECLARED_FAMILY, VIEW_KEY_PART, new_row_id, types_beside,
};
pub use stored::{ROW_MARKER, StoredQualifier};
pub use subject::SubjectSpec;
pub use table::{
    Column, CopiedColumn, CopySource, Dropped, Family, FormerColumn, FormerInputs, ImportedErasures, IndexOf, Lineage, PastExpiry,
    RestoreOrigin, Table, TableKind, WriteRules,
};
