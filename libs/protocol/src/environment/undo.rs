//! Undo records: what a change to production did besides replacing derived tables. The master writes one for each such change.
//!
//! A record belongs to the undo environment of its change. That environment may have no tables.

use common::ids::TableId;
use common::schema::{FormerColumn, SubjectSpec, TableSpec};
use common::value::ValueType;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The key prefix of undo records. The name of the environment follows.
pub const RECORDS: &str = "undo/";
/// The record in which an apply names the seeds that it has loaded in place. The master moves them into the undo record.
pub const LOADED_SEEDS: &str = "features/loaded-seeds";

/// The key of an environment's undo record.
#[must_use]
pub fn key(environment: &str) -> String {
    format!("{RECORDS}{environment}")
}

/// The environment that hides a dropped table, and its roll-up.
#[must_use]
pub fn dropped_environment(table: TableId) -> String {
    format!("undo_dropped{table}")
}

/// The declarations of the dropped tables of one name. They apply to the snapshots and backups of that name, which may be older.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DroppedOrigin {
    /// Privacy tags by column.
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// The subject, and the type of its column.
    pub subject: Option<(Box<SubjectSpec>, ValueType)>,
    /// The column drops and renames of the table that had this subject.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_columns: Vec<FormerColumn>,
}

impl DroppedOrigin {
    /// The key of its record.
    #[must_use]
    pub fn key(table: &str) -> String {
        format!("dropped/{table}")
    }
}

/// The effects of one change that retired definitions and seeds do not show.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UndoRecord {
    /// The raw tables whose spec changed.
    pub sources: Vec<SourceChange>,
    /// The effects that a rollback cannot undo.
    pub irreversible: Vec<Effect>,
    /// The additions, which a rollback leaves.
    pub kept: Vec<Effect>,
}

/// A change of a raw table. The specs lack `split_at`, which has no effect on an existing table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourceChange {
    /// The table.
    pub table: TableId,
    /// Its spec before the change.
    pub before: TableSpec,
    /// Its spec after the change.
    pub after: TableSpec,
}

/// One effect of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    /// The table that it concerns, if any. Only principals who see that table may see the text.
    pub table: Option<String>,
    /// A noun phrase, such as `the rows of seed app.countries`.
    pub text: String,
}

impl Effect {
    /// An effect on a table.
    #[must_use]
    pub fn on(table: &str, text: String) -> Self {
        Self { table: Some(table.to_owned()), text }
    }

    /// An effect that names no table.
    #[must_use]
    pub fn general(text: impl Into<String>) -> Self {
        Self { table: None, text: text.into() }
    }
}
