//! A definition as its author writes it: the YAML of one derived table.
//!
//! Unknown keys are refused, and so is every known key whose effect is not built yet.

pub mod floats;
pub mod fold;
pub mod formatter;
mod json_schema;
mod parse;
pub mod problem;
pub mod row_test;
mod seed;
mod serde_helpers;
mod source;
pub(crate) mod template;
pub mod unit_test;
mod unsupported;
pub mod yaml;

pub use json_schema::{Format, json_schema};
pub use parse::parse;
pub use seed::{Seed, SeedWords};
pub use source::{Source, SourceWords};

pub(crate) use parse::{memory, schedule};

use crate::time::window::WindowSpec;
use common::schema::Salt;
use common::value::ValueType;
use fold::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The YAML of one derived table.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// `dataset.name`.
    pub name: String,
    /// The name that the table had so far: it moves with its rows. Of no effect once it has.
    pub renamed_from: Option<String>,
    /// For people.
    pub description: Option<String>,
    /// For people: who answers for it.
    pub owner: Option<String>,
    /// For people: labels.
    #[serde(default)]
    pub tags: Vec<String>,
    /// What is known of output columns: a type alone, or a map.
    #[serde(default, deserialize_with = "serde_helpers::typed")]
    #[schemars(schema_with = "serde_helpers::typed_schema::<ColumnRule>")]
    pub columns: BTreeMap<String, ColumnRule>,
    /// What must hold of every row, over several of its columns.
    #[serde(default)]
    pub tests: Vec<Expectation>,
    /// How rows get into the table.
    #[serde(default)]
    pub strategy: StrategySpec,
    /// How the table is cut in time.
    pub window: Option<WindowSpec>,
    /// The output column that says which window a row lies in.
    pub time_column: Option<String>,
    /// What the table means.
    #[serde(default)]
    pub meaning: Meaning,
    /// A time: nothing before it is computed.
    pub start: Option<String>,
    /// Rows older than this are dropped, and their windows never computed again; default: all stay.
    pub keep: Option<String>,
    /// When due work may start: `on_data`, `every 1h`, or a cron pattern.
    pub schedule: Option<String>,
    /// Windows run before they are complete.
    #[serde(default)]
    pub eager: bool,
    /// Least time between two runs.
    pub min_interval: Option<String>,
    /// Least time between two repairs of complete windows.
    pub repair_interval: Option<String>,
    /// What happens to appended windows whose input changes later.
    pub late: Option<Late>,
    /// The row key.
    #[serde(default)]
    pub key: KeySpec,
    /// Refines inputs, by name.
    #[serde(default)]
    pub inputs: BTreeMap<String, InputRule>,
    /// How far behind it may be before status calls it stale.
    pub freshness: Option<String>,
    /// Attempts after a failed one.
    pub retries: Option<u32>,
    /// A run that takes longer fails.
    pub timeout: Option<String>,
    /// Memory that a run may take, as in `2GiB`; one that needs more fails.
    pub memory: Option<String>,
    /// Columns that drop the privacy tags of what they are made of: one, or a list.
    #[serde(default, deserialize_with = "serde_helpers::one_or_more")]
    #[schemars(schema_with = "serde_helpers::one_or_more_schema::<Untag>")]
    pub untag: Vec<Untag>,
    /// The SQL, or the name of a file beside this one that ends in `.sql`.
    pub sql: String,
}

/// What must hold of every row.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// For people: what failures call it.
    pub name: String,
    /// A condition in SQL over the output columns of one row. A row fails if it is false; null passes, as in a CHECK constraint.
    pub expect: String,
}

/// A column that drops the privacy tags of what it is made of.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Untag {
    /// The output column.
    pub column: String,
    /// Why that is right, for those who review it.
    pub reason: String,
}

/// What is known of an output column.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ColumnRule {
    /// For people.
    pub description: Option<String>,
    /// The type it must have.
    #[serde(rename = "type")]
    pub ty: Option<ValueType>,
    /// Privacy tags: what a column is made of hands its tags on, and each must be said again or [`Untag`]ged.
    #[serde(default)]
    pub tags: Vec<String>,
    /// What must hold of every row.
    #[serde(default)]
    pub tests: Vec<ColumnTest>,
}

impl From<ValueType> for ColumnRule {
    fn from(ty: ValueType) -> Self {
        Self { ty: Some(ty), ..Self::default() }
    }
}

/// What must hold of a column in every row.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ColumnTest {
    /// It has a value.
    NotNull,
    /// No two rows have the same value; null is none.
    Unique,
    /// Its value, if it has one, is one of these.
    AcceptedValues(Vec<serde_json::Value>),
    /// Its value, if it has one, lies between these, both included.
    Range(RangeSpec),
    /// Its value, if it has one, is in a column of another table: held when it changes, and again when that table loses rows.
    References(ReferenceSpec),
}

/// A column of another table.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferenceSpec {
    /// `dataset.name`.
    pub table: String,
    /// Its column; default: of the same name.
    pub column: Option<String>,
}

/// A range of values: numbers, texts, or dates and timestamps as text.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RangeSpec {
    /// The least that is allowed.
    pub min: Option<serde_json::Value>,
    /// The greatest that is allowed.
    pub max: Option<serde_json::Value>,
}

/// How rows get into the table.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StrategySpec {
    /// Computed windows, or the whole table, are swapped.
    #[default]
    Replace,
    /// A window is first written when it is complete.
    Append,
    /// Rows of one key are folded.
    Merge(MergeSpec),
}

/// The settings of a merge.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeSpec {
    /// The columns that make a row one.
    pub key: Vec<String>,
    /// Orders several rows of one key within a window.
    pub order_by: Option<String>,
    /// How each other column folds.
    pub columns: BTreeMap<String, Rule>,
}

/// What a windowed table means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Meaning {
    /// Its SQL over all of its inputs; windows only say in which pieces it is computed.
    #[default]
    Whole,
    /// The union of its pieces; the SQL uses `window.start` and `window.end`.
    PerWindow,
}

/// What happens to appended windows whose input changes later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Late {
    /// The window is swapped.
    #[default]
    Repair,
    /// Nothing: the window stays as it was first written.
    Ignore,
}

/// What a window waits for in an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// All that the window reads of it is complete.
    Complete,
    /// It has any version.
    Latest,
    /// Nothing: it reads what is complete of it by then, and is computed anew when more is.
    LastComplete,
}

/// Whether an input's changes make windows due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnChange {
    /// Every change that a window can see.
    #[default]
    Exact,
    /// None: the author accepts that rows keep what they were computed from.
    Ignore,
}

/// The row key of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeySpec {
    /// First parts. `salt(column, n)` in front of them spreads rows over n key ranges by a hash of that column.
    #[serde(default)]
    pub partition: Vec<String>,
    /// Parts after those; `day desc` puts the newest first.
    #[serde(default)]
    pub cluster: Vec<String>,
    /// Columns of which no two rows hold the same. Those that partition and cluster lack follow them in the row key.
    #[serde(default)]
    pub unique: Vec<String>,
}

impl KeySpec {
    /// Its salt, and the words of all other parts. A hashed column that is not named again is the partition if there is no
    /// other, and else the last part: in front it would scatter the rows that the partition is to keep together.
    ///
    /// # Errors
    /// A sentence, for a salt that is none or not in front.
    pub fn parts(&self) -> Result<(Option<Salt>, Vec<String>), String> {
        let mut words: Vec<_> = self.partition.iter().chain(&self.cluster).cloned().collect();
        let is_salt = |words: &String| words.starts_with(Salt::OPENING);
        if words.iter().skip(1).any(is_salt) {
            return Err("a salt is the first part of partition, and there is one".into());
        }
        let Some(first) = words.first().filter(|first| is_salt(first)) else { return Ok((None, words)) };
        // In a list of one line YAML cuts it at its comma.
        let pieces = if first.ends_with(')') { 1 } else { words.len().min(2) };
        let salt = Salt::parse(&words.drain(..pieces).collect::<Vec<_>>().join(", "))?;
        if !words.iter().any(|part| part.split_whitespace().next() == Some(&salt.column)) {
            let place = if self.partition.len() <= pieces { 0 } else { words.len() };
            words.insert(place, salt.column.clone());
        }
        Ok((Some(salt), words))
    }
}

/// Refines an input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InputRule {
    /// What a window waits for.
    pub need: Option<Need>,
    /// A window needs no more of it than this before its start.
    pub back: Option<String>,
    /// A window needs no more of it than this after its end.
    pub ahead: Option<String>,
    /// Whether its changes make windows due.
    pub on_change: Option<OnChange>,
}
