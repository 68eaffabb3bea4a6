//! Project file formats: the YAML and CSV that authors write, parsed into typed values.
//!
//! [`Definition`] is the YAML of one derived table (a model, in dbt's terms). Unknown keys are errors. So are known keys that are
//! not implemented. The doc comments of the `JsonSchema` types here are the source of `docs/reference/definition-keys.md`.
//!
//! - `parse`: reads a definition and runs the checks that do not need its SQL.
//! - `placement`: the keys `runner` and `resources`, and their defaults.
//! - `source`, `connector`, `seed`, [`unit_test`]: the other kinds of project file.
//! - [`yaml`], `positions`, [`problem`]: strict YAML reading, with errors at a line and column.
//! - `refresh_mode`: the key `refresh`. `distribution`: the key `distribute`.
//! - `export`: the key `exports`. `expired`: the key `expired`.
//! - [`sql_object`]: the definitions that DDL statements create.
//! - `template`: Jinja rendering of SQL.
//! - [`fold`]: the merge strategy.
//! - `scd2`: the SCD type 2 strategy.
//! - [`row_test`]: data tests.
//! - [`floats`]: approximate comparison of floats.
//! - [`formatter`]: the canonical layout of YAML and SQL files.
//! - `json_schema`: JSON Schemas for editors.
//! - `serde_helpers`: deserializers for keys that have several forms.
//! - `unsupported`: known keys that are rejected.

mod connector;
mod consistency;
mod distribution;
mod expired;
mod export;
pub mod file_ending;
pub mod floats;
pub mod fold;
pub mod formatter;
mod json_schema;
mod parse;
mod placement;
mod positions;
pub mod problem;
mod refresh_mode;
pub mod row_test;
mod scd2;
mod seed;
mod serde_helpers;
mod source;
pub mod sql_object;
pub(crate) mod template;
pub mod unit_test;
mod unsupported;
pub mod yaml;

pub use connector::{ConnectorFile, identifier, parse_sources};
pub use consistency::Consistency;
pub use distribution::Distribution;
pub use expired::Expired;
pub use export::Export;
pub use json_schema::{Format, json_schema};
pub use parse::parse;
pub use placement::{Resources, RunnerKind};
pub use refresh_mode::RefreshMode;
pub use scd2::{CheckedColumns, Scd2Spec};
pub use seed::{Seed, SeedFile};
pub use source::{Source, SourceFile};

pub(crate) use connector::with_deployed_columns;
pub(crate) use export::check_exports;
pub(crate) use parse::{apply_defaults, memory, schedule};
pub(crate) use placement::Defaults;

use crate::time::window::WindowSpec;
use common::schema::{IndexSpec, Salt};
use common::value::ValueType;
use fold::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The definition of one derived table: an incremental materialized view over a SQL query.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The table's name, as `dataset.name`.
    pub name: String,
    /// Whether the rows are stored. Default: `table`.
    #[serde(default)]
    pub kind: Kind,
    /// The table's previous name. The table is renamed and keeps its rows. The key has no effect after the rename.
    pub renamed_from: Option<String>,
    /// A description of the table, for documentation.
    pub description: Option<String>,
    /// The person or team responsible for the table. `--select owner:NAME` matches it.
    pub owner: Option<String>,
    /// Labels for the table. `--select tag:NAME` matches them.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Properties of output columns, by column name. Each value is either a type or a map of properties.
    #[serde(default, deserialize_with = "serde_helpers::typed")]
    #[schemars(schema_with = "serde_helpers::typed_schema::<ColumnRule>")]
    pub columns: BTreeMap<String, ColumnRule>,
    /// Data tests that every row must pass. Each is a SQL condition and may use several columns.
    #[serde(default)]
    pub tests: Vec<Expectation>,
    /// How computed rows are written to the table. Default: `replace`.
    #[serde(default)]
    pub strategy: StrategySpec,
    /// How the table follows the changes of its inputs. Changing it keeps the table and its fingerprint. Default: `auto`.
    #[serde(default)]
    pub refresh: RefreshMode,
    /// Whether the results of expired input rows leave a table without windows. The default of a new table is `drop`.
    pub expired: Option<Expired>,
    /// Divides the table into time windows, which are computed separately. Requires `time_column`.
    pub window: Option<WindowSpec>,
    /// The output column, a timestamp or a date, that assigns each row to a window.
    pub time_column: Option<String>,
    /// Whether the SQL describes the whole table or a single window.
    #[serde(default)]
    pub meaning: Meaning,
    /// A date or time. Earlier windows are not computed. Default: the table starts with its inputs' earliest row. Requires
    /// `window`.
    pub start: Option<String>,
    /// The retention period, such as `90d`. Older rows are dropped, and their windows are never recomputed. Default: keep all
    /// rows. Requires `window`, and is not allowed with `merge`.
    pub keep: Option<String>,
    /// How long earlier versions stay readable with `FOR SYSTEM_TIME AS OF`. From `1s` to `90d`. Default: none.
    pub history: Option<String>,
    /// The read-only copies of each tablet, for reads that allow staleness. From 0 to 4. Default: 0.
    pub read_replicas: Option<u8>,
    /// Secondary indexes, as `[customer_id, [region, day]]`. Each is a column, a list of columns, or `{name, columns}`.
    #[serde(default)]
    pub indexes: Vec<IndexSpec>,
    /// When due work may start: `on_data` (as soon as possible, the default), an interval such as `every 1h`, or a cron pattern.
    /// The time zone is that of `window`, or else UTC.
    pub schedule: Option<String>,
    /// Computes windows before their inputs are complete, and updates them as data arrives. Requires `window`, and is not allowed
    /// with `append`.
    #[serde(default)]
    pub eager: bool,
    /// The minimum time between runs for new data. It applies to incomplete windows and to tables without windows.
    pub min_interval: Option<String>,
    /// How far the table may stay behind the raw tables, up to `12h`. A longer lag saves runs. Each table follows its strictest reader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_lag: Option<String>,
    /// The time zone in which the SQL runs, as after `SET timezone`. Default: UTC. A table with windows names its zone in the SQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Gives the columns the SQL types of the query, such as `integer` and `timestamp`. Otherwise readers see the stored types.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sql_types: bool,
    /// The name of one of `indexes`. Its columns become `key.unique`, and keep their places in `SELECT *`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unique_index: Option<String>,
    /// `strict` waits for a paused, failed, scheduled or throttled ancestor. The default, `available`, reads its last version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// The minimum time between runs that recompute complete windows because of late data. Requires `window`.
    pub repair_interval: Option<String>,
    /// How an `append` table with windows handles late changes to its inputs. Default: `repair`.
    pub late: Option<Late>,
    /// The table's row key. With `merge`, it defaults to the merge key. Otherwise, a table without a key keeps duplicate rows.
    #[serde(default)]
    pub key: KeySpec,
    /// Overrides how inputs are read and waited for, by table name. The inputs themselves are inferred from the SQL.
    #[serde(default)]
    pub inputs: BTreeMap<String, InputRule>,
    /// How far the table may lag behind its inputs before its status becomes stale, such as `15m`.
    pub freshness: Option<String>,
    /// How many times a failed run is retried. Default: 3.
    pub retries: Option<u32>,
    /// The time limit of one run, such as `10m`. A run that takes longer fails. Default: `1h`.
    pub timeout: Option<String>,
    /// The memory limit of one run, such as `2GiB`, and at least `256MiB`. A run that needs more spills to disk. Default: the
    /// gateway's setting.
    pub memory: Option<String>,
    /// Whether runs execute on the stage workers. Changing it keeps the table and its fingerprint. Default: `auto`.
    #[serde(default)]
    pub distribute: Distribution,
    /// Which process computes the table. Default: the `defaults` of `stele.yaml`, or else `gateway`.
    pub runner: Option<RunnerKind>,
    /// The CPU and memory of the table's pod. Requires `runner: pod`.
    pub resources: Option<Resources>,
    /// Output columns that do not inherit the privacy tags of their input columns. Give one entry or a list.
    #[serde(default, deserialize_with = "serde_helpers::one_or_more")]
    #[schemars(schema_with = "serde_helpers::one_or_more_schema::<Untag>")]
    pub untag: Vec<Untag>,
    /// What the table is used for. It includes the opted-out subjects of the sources that list this purpose in `subject.exempt`.
    pub purpose: Option<String>,
    /// Whose data a row is, if the compiler cannot infer it. An erasure deletes rows by this column, also earlier `scd2` versions.
    pub subject: Option<DeclaredSubject>,
    /// Copies of the table that are kept current in other databases. Only production exports.
    #[serde(default)]
    pub exports: Vec<Export>,
    /// The `SELECT` query, or the name of a `.sql` file in the same folder.
    pub sql: String,
    /// Can only be `2`, which is the default.
    #[schemars(range(min = 2, max = 2))]
    pub sql_version: Option<u8>,
}

impl Definition {
    /// Whether it defines a view.
    #[must_use]
    pub fn is_view(&self) -> bool {
        self.kind == Kind::View
    }

    /// The settings of its strategy, if that is `scd2`.
    #[must_use]
    pub fn scd2(&self) -> Option<&Scd2Spec> {
        match &self.strategy {
            StrategySpec::Scd2(spec) => Some(spec),
            _ => None,
        }
    }
}

/// What a definition creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A table whose rows are stored and kept up to date.
    #[default]
    Table,
    /// A named query that stores no rows. Its SQL is inlined into the definitions and queries that read it.
    View,
}

/// A data test: a named SQL condition that every row must satisfy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The test's name, shown when it fails. It must be unique within the definition.
    pub name: String,
    /// A SQL condition on the output columns of one row. A row fails if the condition is false. Null passes, as in a `CHECK`
    /// constraint.
    pub expect: String,
}

/// The data subject of a derived table's rows.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeclaredSubject {
    /// The output column that identifies the subject. Its type is `string`, `int64` or `uuid`.
    pub column: String,
    /// What the values identify. Default: the kind of the inputs' subjects, or else `user`.
    pub kind: Option<String>,
}

/// An output column that does not inherit the privacy tags of its input columns.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Untag {
    /// The name of the output column.
    pub column: String,
    /// Why it is safe to drop the tags. It must not be empty.
    pub reason: String,
}

/// The properties of one output column.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ColumnRule {
    /// A description of the column, for documentation.
    pub description: Option<String>,
    /// The expected type. Compilation fails if the SQL returns another type, except that a string may be declared as `json`
    /// or `uuid`, and a decimal as `float64`.
    #[serde(rename = "type")]
    pub ty: Option<ValueType>,
    /// Privacy tags. Each tag of the column's input columns must be repeated here, unless `untag` lists the column.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Data tests that the column must pass in every row.
    #[serde(default)]
    pub tests: Vec<ColumnTest>,
}

impl From<ValueType> for ColumnRule {
    fn from(ty: ValueType) -> Self {
        Self { ty: Some(ty), ..Self::default() }
    }
}

/// A data test on one column. Only `not_null` fails on null values.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ColumnTest {
    /// The value is never null.
    NotNull,
    /// No two rows have the same non-null value.
    Unique,
    /// The value is one of those listed.
    AcceptedValues(Vec<serde_json::Value>),
    /// The value lies between `min` and `max`, inclusive.
    Range(RangeSpec),
    /// The value exists in a column of another table. It is checked when the row changes, and again when the other table loses
    /// rows.
    References(ReferenceSpec),
}

/// The column that a `references` test looks values up in.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferenceSpec {
    /// The referenced table, as `dataset.name`.
    pub table: String,
    /// The referenced column. Default: the name of the tested column.
    pub column: Option<String>,
}

/// The bounds of a `range` test; at least one is required. Write dates and timestamps as strings.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RangeSpec {
    /// The smallest allowed value.
    pub min: Option<serde_json::Value>,
    /// The largest allowed value.
    pub max: Option<serde_json::Value>,
}

/// The incremental strategy: how computed rows are written to the table.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StrategySpec {
    /// Each run replaces the windows that it computes, or the rows of a table without windows.
    #[default]
    Replace,
    /// Each window is first written when it is complete. Without windows, each new row of an append-only input is processed once.
    Append,
    /// Rows with the same key are combined into one row, by a rule for each column.
    Merge(MergeSpec),
    /// Each change of a row adds a version, and earlier versions are kept: a slowly changing dimension of type 2.
    Scd2(Scd2Spec),
}

/// The settings of the `merge` strategy.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeSpec {
    /// The columns that identify a row. Rows that are equal in these columns are merged.
    pub key: Vec<String>,
    /// The column that orders the rows of one key within a window. The rules `latest`, `first` and `coalesce` require it.
    pub order_by: Option<String>,
    /// The merge rule of each published column outside the key.
    pub columns: BTreeMap<String, Rule>,
}

/// How the SQL of a table with windows is interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Meaning {
    /// The SQL describes the whole table, over all input rows. Windows only divide the computation.
    #[default]
    Whole,
    /// The SQL describes one window and uses `window.start` or `window.end`. The table is the union of its windows.
    PerWindow,
}

/// How an `append` table handles input changes in a window that is already written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Late {
    /// The window is recomputed and replaced.
    #[default]
    Repair,
    /// The window stays as it was first written.
    Ignore,
}

/// What a window waits for in an input before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// Waits until the input is complete for the time range that the window reads.
    Complete,
    /// Waits only until the input has a version, and reads the latest one.
    Latest,
    /// Does not wait for completeness. The window reads only the complete part of the input, and is recomputed when the rest is
    /// complete.
    LastComplete,
}

/// Whether changes to an input trigger recomputation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnChange {
    /// Every change that can affect the table triggers recomputation.
    #[default]
    Exact,
    /// Changes trigger nothing. Rows keep the input values that they were computed from.
    Ignore,
}

/// The row key of a derived table: the `partition` columns, then `cluster`, then the remaining `unique` columns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeySpec {
    /// The leading key columns. A first entry `salt(column, n)` spreads rows over n key ranges by a hash of that column.
    #[serde(default)]
    pub partition: Vec<String>,
    /// The key columns that sort rows within a partition. Add `desc` for descending order: `day desc` puts the newest first.
    #[serde(default)]
    pub cluster: Vec<String>,
    /// Columns whose combined values must be unique. Those not in `partition` or `cluster` are appended to the row key.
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
            return Err("only one salt is allowed, and it must be the first part of partition".into());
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

/// Overrides for one input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InputRule {
    /// What a window waits for in this input. Default: `complete` if the time range that a window reads has an upper bound, else
    /// `latest`.
    pub need: Option<Need>,
    /// Declares how far before its start a window reads this input, such as `7d`. It replaces the range inferred from the SQL.
    /// Default: zero if `ahead` is set.
    pub back: Option<String>,
    /// Declares how far after its end a window reads this input, such as `1h`. It replaces the range inferred from the SQL.
    /// Default: zero if `back` is set.
    pub ahead: Option<String>,
    /// Whether changes to this input trigger recomputation. Default: `exact`.
    pub on_change: Option<OnChange>,
}
