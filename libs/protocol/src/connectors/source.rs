//! The settings of a deployed source.

use common::connection::SecretRef;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The value of [`Connector::settings`](super::Connector::settings) for a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSettings {
    /// One entry for each of the connector's tables, in the same order.
    pub tables: Vec<TableRules>,
    /// What happens to undeclared columns.
    pub new_columns: NewColumns,
    /// The number of chunks that a snapshot reads at once.
    pub snapshot_parallelism: usize,
    /// The key of hashed columns.
    pub hash_key: Option<SecretRef>,
}

/// How the rows of a source table become rows of a Stele table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRules {
    /// The declared key parts and columns, by their name in Stele.
    pub columns: BTreeMap<String, ColumnRule>,
    /// The source columns and paths that are never stored.
    pub exclude: Vec<String>,
    /// The driver's options for this table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

/// The origin of one column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnRule {
    /// A source column, or a dotted path.
    pub from: String,
    /// Whether the value is replaced by its keyed hash.
    pub hash: bool,
}

/// What happens to a source column that the file neither declares nor excludes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NewColumns {
    /// The table gets a column of the same name.
    #[default]
    Add,
    /// It is not stored.
    Ignore,
    /// The source pauses.
    Pause,
}
