//! Sources: `sources/*.yaml` declares a raw table that applications write and derived tables read.

use super::problem::Problem;
use super::serde_helpers::{self, ColumnDeclaration};
use super::yaml;
use common::schema::{
    ChangeStreamSpec, ColumnNote, ColumnSpec, CompactionKind, FamilySpec, IndexSpec, KeyPartSpec, MetricsSpec, SubjectSpec, TableSpec,
};
use common::time::parse_duration;
use protocol::connectors::Connector;
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The declaration of a source: a raw table that applications write.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Source")]
pub struct SourceFile {
    /// The table's name, as `dataset.name`. Use lower-case letters, digits and `_`.
    name: String,
    /// A description of the table, for documentation.
    description: Option<String>,
    /// The person or team responsible for the table. `--select owner:NAME` matches it.
    owner: Option<String>,
    /// Labels for the table. `--select tag:NAME` matches them.
    #[serde(default)]
    tags: Vec<String>,
    /// The typed parts of the row key, in order. If the list is empty, row keys are raw bytes, as in Bigtable.
    /// `[_row_id: uuid hidden]` declares a table without a primary key.
    #[serde(default)]
    key: Vec<KeyPartSpec>,
    /// The columns in order, as `{price: float64}` or `{email: {type: string, description: …, tags: [personal]}}`. A key part may
    /// also be listed, without a type, to describe or tag it.
    #[serde(default, deserialize_with = "serde_helpers::columns")]
    #[schemars(schema_with = "serde_helpers::columns_schema")]
    columns: Vec<ColumnDeclaration>,
    /// Columns to drop with their values. Remove them from `columns` too. A name has no effect after its drop.
    #[serde(default)]
    dropped_columns: Vec<String>,
    /// The SQL types of columns and key parts, as `{quantity: integer, local_time: timestamp}`.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, String>")]
    sql_types: BTreeMap<String, common::schema::SqlType>,
    /// `CHECK` and `UNIQUE`, as `[{name: positive, columns: [n], rule: {check: n > 0}}]`. Only `ALTER TABLE` adds one to an existing table.
    #[serde(default)]
    #[schemars(with = "Vec<serde_json::Value>")]
    table_constraints: Vec<common::schema::TableConstraint>,
    /// The first columns of `SELECT *`. Default: the key parts, then the columns.
    #[serde(default)]
    column_order: Vec<String>,
    /// Makes a SQL `INSERT` of an existing key fail. Otherwise it updates the row.
    #[serde(default)]
    strict_insert: bool,
    /// Refuses a number beyond the range of its SQL type, and rounds a timestamp in the key to its precision.
    #[serde(default)]
    strict_types: bool,
    /// Rejects all writes, except erasures.
    #[serde(default)]
    read_only: bool,
    /// Column families, by name. A family that only a column mentions is added with the default garbage collection rule.
    #[serde(default)]
    families: BTreeMap<String, FamilySpec>,
    /// The key part or timestamp column that holds the event time.
    time_column: Option<String>,
    /// The column family that stores a row's undeclared attributes as JSON, or `none` to reject them.
    undeclared: Option<String>,
    /// Maps a key part or column to the dotted path of its value in a JSON input row.
    #[serde(default)]
    from: BTreeMap<String, String>,
    /// How long after its event time a row may arrive and still count as on time. The watermark trails the clock by this
    /// duration.
    lateness: Option<String>,
    /// How long rows are kept, such as `90 days`. It counts from the event time if that is a key part, and otherwise from the write.
    retention: Option<String>,
    /// The longest expected time without a new row. After it, an alert is sent to the webhook. A derived table that reads this
    /// source and declares a shorter `freshness` gets a warning.
    freshness: Option<String>,
    /// Rejects deletes and overwrites.
    #[serde(default)]
    append_only: bool,
    /// Row key prefixes at which a new table is pre-split into tablets. Each is a list of key part values, in key order.
    #[serde(default)]
    split_at: Vec<Vec<serde_json::Value>>,
    /// The compaction strategy for the table's SSTables. Default: chosen to suit the table.
    compaction: Option<CompactionKind>,
    /// Whose data a row is. Opt-outs and `stele privacy erase` need it.
    subject: Option<SubjectSpec>,
    /// The resource name of a table that the Bigtable API created. Such a table has no implicit families.
    bigtable: Option<String>,
    /// Records the table's mutations for the Bigtable API's `ReadChangeStream`.
    change_stream: Option<ChangeStreamSpec>,
    /// How long earlier states stay readable with `FOR SYSTEM_TIME AS OF`, and restorable. From `1s` to `90d`. Default: none.
    history: Option<String>,
    /// The read-only copies of each tablet, for reads that allow staleness. From 0 to 4. Default: 0.
    read_replicas: Option<u8>,
    /// Secondary indexes, as `[customer_id, [region, day]]`. Each is a column, a list of columns, or `{name, columns}`.
    #[serde(default)]
    indexes: Vec<IndexSpec>,
    /// Makes this a metrics table, with the fixed columns `name`, `labels`, `time` and `value`. `{}` selects the defaults.
    #[serde(default, deserialize_with = "MetricsSpec::deserialize_key")]
    metrics: Option<MetricsSpec>,
}

/// A table that applications write.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    /// Relative to the project.
    pub file: String,
    /// The table.
    pub spec: TableSpec,
    /// For people: who answers for it.
    pub owner: Option<String>,
    /// For people: labels.
    pub tags: Vec<String>,
    /// How long it may be without a new row.
    pub freshness: Option<Duration>,
    /// The connector that writes it, if its file has a connection.
    pub connector: Option<Arc<Connector>>,
}

impl Source {
    /// Reads one file.
    ///
    /// # Errors
    /// What is wrong, with line and column.
    pub fn parse(file: &str, text: &str) -> Result<Self, Problem> {
        if yaml::parse(file, text)?.get("connection").is_some() {
            return Err(Problem::at_key(file, text, "connection", "a source with a connection is deployed by `stele derived apply`"));
        }
        let declaration: SourceFile = yaml::read(file, text)?;
        let at = |key: &str, message: String| Problem::at_key(file, text, key, message);
        let freshness =
            declaration.freshness.as_deref().map(parse_duration).transpose().map_err(|e| at("freshness", format!("freshness: {e}")))?;
        let implied = TableSpec { metrics: declaration.metrics, ..TableSpec::named(declaration.name) };
        let (fixed, mut columns) = (implied.clone().with_metrics_schema(), Vec::new());
        for c in &declaration.columns {
            let in_key = declaration.key.iter().chain(&fixed.key).any(|p| p.name == c.name);
            let wrong = |message: &str| Problem::at_path(file, text, &["columns", &c.name], format!("column '{}': {message}", c.name));
            match c.ty {
                Some(ty) if !in_key => {
                    columns.push(ColumnSpec { name: c.name.clone(), ty, family: c.family.clone(), qualifier: c.qualifier.clone() })
                }
                Some(_) => return Err(wrong("the type of a key part is declared in key: remove it here")),
                None if !in_key && fixed.type_of(&c.name).is_none() => return Err(wrong("it needs a type")),
                None => {}
            }
        }
        let spec = TableSpec {
            description: declaration.description,
            key: declaration.key,
            columns,
            notes: notes(&declaration.columns),
            constraints: declaration.columns.iter().filter_map(|c| Some((c.name.clone(), c.constraints.clone()?))).collect(),
            renamed_columns: declaration.columns.iter().filter_map(|c| Some((c.name.clone(), c.renamed_from.clone()?))).collect(),
            dropped_columns: declaration.dropped_columns,
            sql_types: declaration.sql_types,
            table_constraints: declaration.table_constraints,
            column_order: declaration.column_order,
            strict_insert: declaration.strict_insert,
            strict_types: declaration.strict_types,
            read_only: declaration.read_only,
            families: declaration.families,
            time_column: declaration.time_column,
            undeclared: declaration.undeclared,
            from: declaration.from,
            lateness: declaration.lateness,
            append_only: declaration.append_only,
            split_at: declaration.split_at,
            compaction: declaration.compaction,
            subject: declaration.subject.map(Box::new),
            bigtable: declaration.bigtable,
            change_stream: declaration.change_stream,
            history: declaration.history,
            read_replicas: declaration.read_replicas,
            indexes: declaration.indexes,
            retention: declaration.retention,
            ..implied
        };
        let spec = spec.with_metrics_schema().with_retention_as_rules().map_err(|message| at("retention", message))?;
        spec.check().map_err(|e| Problem::at_key(file, text, e.subject.as_deref().unwrap_or("name"), e.message))?;
        Ok(Self { file: file.into(), spec, owner: declaration.owner, tags: declaration.tags, freshness, connector: None })
    }
}

/// What is said of columns, where anything is.
pub(super) fn notes(columns: &[ColumnDeclaration]) -> BTreeMap<String, ColumnNote> {
    let said = columns.iter().filter(|c| c.description.is_some() || !c.tags.is_empty());
    said.map(|c| (c.name.clone(), ColumnNote { description: c.description.clone(), tags: c.tags.clone() })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = "name: raw.users
description: who plays
owner: accounts
key: [user_id: string]
columns:
  user_id: {description: the account, tags: [personal]}
  email: {type: string, tags: [personal]}
  country: string
lateness: 1h
freshness: 6h
";

    #[test]
    fn columns_are_types_or_more_and_key_parts_may_be_described() {
        let source = Source::parse("sources/users.yaml", WHOLE).unwrap();
        assert_eq!(source.spec.columns.iter().map(|c| c.name.as_str()).collect::<Vec<_>>(), ["email", "country"]);
        assert_eq!(source.spec.notes["user_id"].tags, ["personal"]);
        assert_eq!(source.spec.notes["user_id"].description.as_deref(), Some("the account"));
        assert!(!source.spec.notes.contains_key("country"));
        assert_eq!(source.freshness, Some(Duration::from_secs(6 * 3600)));
        let list = Source::parse("s.yaml", "name: raw.x\ncolumns: [{name: a, type: int64}, {name: b, type: json, family: f}]").unwrap();
        assert_eq!((list.spec.columns[0].ty.name(), list.spec.columns[1].family.as_str()), ("int64", "f"));
    }

    #[test]
    fn what_is_wrong_with_a_source_is_told_with_its_place() {
        for (from, to, place, says) in [
            ("owner", "ownr", "3:1", "did you mean 'owner'"),
            ("type: string", "typ: string", "7:11", "did you mean 'type'"),
            ("type: string", "type: strin", "7:", "did you mean 'string'"),
            ("{description: the", "{type: string, description: the", "6:3", "remove it here"),
            ("type: string, ", "", "7:3", "needs a type"),
            ("6h", "soon", "10:1", "freshness"),
            ("1h", "soon", "9:1", "lateness"),
            ("country: string", "country: words", "8:3", "unknown type 'words'"),
            ("raw.users", "users", "1:1", "dataset.name"),
        ] {
            let e = Source::parse("sources/users.yaml", &WHOLE.replacen(from, to, 1)).unwrap_err().to_string();
            assert!(e.starts_with(&format!("sources/users.yaml:{place}")) && e.contains(says), "{from} → {to}: {e}");
        }
    }
}
