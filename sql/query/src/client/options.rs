//! Statement options: the state of a client's session that travels to a query worker with each statement.

use super::inputs::Input;
use super::types::PgType;
use common::ids::TableId;
use common::version::VersionMap;
use datafusion::arrow::datatypes::Schema;
use serde::{Deserialize, Serialize};

/// Schema metadata with the [`Pins`] that a statement has taken, as JSON.
pub(super) const PINS_KEY: &str = "stele:pins";

/// Schema metadata with the warnings of a statement, one on each line.
pub(super) const WARNINGS_KEY: &str = "stele:warnings";

/// The same for its deviations from PostgreSQL.
pub(super) const NOTICES_KEY: &str = "stele:notices";

/// The version at which each of these tables is read.
pub type Pins = Vec<(TableId, VersionMap)>;

/// How a statement is planned. The default is as for REST.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatementOptions {
    /// Present for a client of the PostgreSQL protocol, and for DML and DDL of any client.
    pub postgres: Option<PostgresOptions>,
}

/// The settings of a PostgreSQL session, and the arguments of one statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PostgresOptions {
    /// The value of `current_user`.
    pub user: String,
    /// The value of `current_database()`.
    pub database: String,
    /// The value of `version()`.
    pub version: String,
    /// The names and values for `current_setting`.
    pub settings: Vec<(String, String)>,
    /// The datasets in which an unqualified table is looked up.
    pub search_path: Vec<String>,
    /// A name that `AT TIME ZONE` accepts.
    pub time_zone: String,
    /// `IntervalStyle = iso_8601`.
    pub has_iso_intervals: bool,
    /// `row_security = off`: a query fails if a row policy would filter it.
    pub refuses_row_policies: bool,
    /// The value of `now()` in microseconds. Without it, that is the start of the statement.
    pub transaction_start: Option<i64>,
    /// The versions that a transaction has pinned. Without them, [`pins_of`] reports only derived tables.
    pub pins: Option<Pins>,
    /// The consistency level of a query. `None`: strong.
    pub read_level: Option<cluster_client::ReadLevel>,
    /// The cut at which tables without a pin are read.
    pub cut: cluster_client::CutOptions,
    /// For a description: the types that the client has declared for the first parameters.
    pub declared: Vec<Option<PgType>>,
    /// For an execution: the values of all parameters.
    pub arguments: Vec<Argument>,
    /// The roles of the batches that come with the statement.
    pub inputs: Vec<Input>,
}

/// The value of a parameter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Argument {
    /// The type of the parameter.
    pub ty: PgType,
    /// A valid value of that type.
    pub value: Constant,
}

/// A value in PostgreSQL's text format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Constant {
    /// Null.
    Null,
    /// A scalar.
    Text(String),
    /// The elements of an array.
    Array(Vec<Option<String>>),
}

/// The tables that the statement of this result reads and that were not pinned, with their versions.
#[must_use]
pub fn pins_of(result: &Schema) -> Pins {
    result.metadata().get(PINS_KEY).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// The warnings about the tables that the statement of this result reads.
pub fn warnings_of(result: &Schema) -> impl Iterator<Item = &str> {
    result.metadata().get(WARNINGS_KEY).into_iter().flat_map(|text| text.lines())
}

/// The constructs of the statement of this result whose values can differ from PostgreSQL's.
pub fn notices_of(result: &Schema) -> impl Iterator<Item = &str> {
    result.metadata().get(NOTICES_KEY).into_iter().flat_map(|text| text.lines())
}
