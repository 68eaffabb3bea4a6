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
    /// The bytes of log that the database may keep for the source. Beyond them, the source gives up its position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_retained_log: Option<u64>,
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
    /// Whether [`Conversion::sets_null`] applies to all columns that may be null, also to added ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sets_null: bool,
}

/// The origin of one column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnRule {
    /// A source column, or a dotted path.
    pub from: String,
    /// Whether the value is replaced by its keyed hash.
    pub hash: bool,
    /// How a value gets the column's type.
    #[serde(default, skip_serializing_if = "is_default")]
    pub conversion: Conversion,
}

impl ColumnRule {
    /// The rule of a column that is stored as the source has it.
    #[must_use]
    pub fn plain(name: &str) -> Self {
        Self { from: name.to_owned(), hash: false, conversion: Conversion::default() }
    }
}

/// The deviations from an exact conversion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conversion {
    /// Whether a value that does not convert becomes null, instead of making its row a dead letter.
    pub sets_null: bool,
    /// Whether a number is rounded to the column's scale.
    pub rounds: bool,
    /// The unit of a number in a timestamp or date column.
    pub epoch_unit: Option<EpochUnit>,
}

/// The unit of a time that counts from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SourceEpochUnit")]
pub enum EpochUnit {
    /// Days.
    Days,
    /// Seconds.
    S,
    /// Milliseconds.
    Ms,
    /// Microseconds.
    Us,
    /// Nanoseconds.
    Ns,
}

/// Settings without newer keys keep their earlier encoding, so an unchanged file changes no deployed source.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
