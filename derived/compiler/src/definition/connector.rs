//! Connector files: a file in `sources/` with a `connection` declares the tables that Stele captures from another database.

use super::placement::RunnerKind;
use super::problem::Problem;
use super::source::Source;
use super::{serde_helpers, yaml};
use bytesize::ByteSize;
use common::connection::{self, ConnectionSpec, SecretRef};
use common::schema::{ColumnNote, ColumnSpec, DATA_FAMILY, IndexSpec, KeyPartSpec, SubjectSpec, Table, TableSpec};
use common::time::parse_duration;
use common::value::ValueType;
use protocol::connectors::source::{ColumnRule, Conversion, EpochUnit, NewColumns, SourceSettings, TableRules};
use protocol::connectors::{Connector, ConnectorId, Link, OnError};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name becomes part of a replication slot's name, which has at most 63 bytes.
const MAX_NAME_BYTES: usize = 40;
const MAX_TABLES: usize = 500;
const DEFAULT_PARALLELISM: usize = 4;
const MAX_PARALLELISM: usize = 32;
/// A database keeps a few segments of log for a source that is up to date.
const MIN_RETAINED_LOG: ByteSize = ByteSize::mib(16);

/// A source that replicates tables of another database.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Connector")]
pub struct ConnectorFile {
    /// The source's name, and the default dataset of its tables. Use up to 40 lower-case letters, digits and `_`.
    name: String,
    /// The database. Its scheme is `postgres`, `mysql`, `mariadb`, `mongodb`, `mongodb+srv` or `kafka`.
    #[serde(deserialize_with = "connection::checked")]
    connection: ConnectionSpec,
    /// The captured tables, collections or topics.
    tables: Vec<CapturedTable>,
    /// What happens to a row that cannot be converted.
    #[serde(default)]
    on_error: SourceOnError,
    /// What happens to a source column that the file neither declares nor excludes.
    #[serde(default)]
    new_columns: NewColumns,
    /// The number of key ranges that a snapshot reads at once, from 1 to 32. Default: 4.
    snapshot_parallelism: Option<usize>,
    /// With `pod`, only `stele connector` runs the source. Default: `gateway`.
    #[schemars(with = "Option<String>")]
    runner: Option<RunnerKind>,
    /// The secret key of hashed columns. Sources with the same key give equal values the same hash.
    hash_key: Option<SecretRef>,
    /// The most log that the database may keep for the source, such as `50GiB`. Beyond it, Stele drops its replication slot and copies
    /// all tables again. Default: no limit.
    max_retained_log: Option<String>,
}

/// What happens to a row that cannot be converted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum SourceOnError {
    /// The row goes to the dead-letter table, and the source continues.
    #[default]
    DeadLetter,
    /// The source pauses before the row's transaction. The dead-letter table shows the row.
    Stop,
    /// The value becomes null, and is counted. A bad key or subject still makes the row a dead letter.
    SetNull,
}

/// What happens to a value that cannot be converted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ColumnOnError {
    /// The source's `on_error` applies.
    #[default]
    Inherit,
    /// The value becomes null, and is counted.
    SetNull,
}

/// One captured table.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CapturedTable {
    /// The table, collection or topic at the source.
    from: String,
    /// The table's name in Stele. Default: the source's name, a dot, and the last part of `from`.
    name: Option<String>,
    /// The typed parts of the row key. They must come from the source's key columns, in any order.
    key: Vec<KeyPartSpec>,
    /// The columns in order. A key part may also be listed, without a type.
    #[serde(default, deserialize_with = "serde_helpers::typed_in_order")]
    #[schemars(schema_with = "serde_helpers::typed_schema::<CapturedColumn>")]
    columns: Vec<(String, CapturedColumn)>,
    /// The source columns and dotted paths that are never stored.
    #[serde(default)]
    exclude: Vec<String>,
    /// Options of the driver for this table. Only Kafka has any, such as `envelope` and `start`.
    #[serde(default, deserialize_with = "connection::scalars")]
    #[schemars(with = "BTreeMap<String, serde_json::Value>")]
    options: BTreeMap<String, String>,
    /// A description of the table, for documentation.
    description: Option<String>,
    /// The person or team responsible for the table.
    owner: Option<String>,
    /// Labels for the table.
    #[serde(default)]
    tags: Vec<String>,
    /// The key part or timestamp column that holds the event time.
    time_column: Option<String>,
    /// How long after its event time a row may commit. The watermark trails the source's commit time by this duration.
    lateness: Option<String>,
    /// The longest expected time without a new row.
    freshness: Option<String>,
    /// Row key prefixes at which a new table is pre-split into tablets.
    #[serde(default)]
    split_at: Vec<Vec<serde_json::Value>>,
    /// Whose data a row is. Rows of erased subjects are not stored again.
    subject: Option<SubjectSpec>,
    /// How long earlier states stay readable with `FOR SYSTEM_TIME AS OF`, and restorable. From `1s` to `90d`. Default: none.
    history: Option<String>,
    /// The read-only copies of each tablet, for reads that allow staleness. From 0 to 4. Default: 0.
    read_replicas: Option<u8>,
    /// Secondary indexes, as `[customer_id, [region, day]]`. Each is a column, a list of columns, or `{name, columns}`.
    #[serde(default)]
    indexes: Vec<IndexSpec>,
}

/// One column of a captured table.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CapturedColumn {
    /// The column's type. Omit it for a key part.
    #[serde(rename = "type")]
    ty: Option<ValueType>,
    /// The source column, or a dotted path in a document or a JSON column. Default: the column's name.
    from: Option<String>,
    /// Stores the HMAC-SHA-256 of the value's text under `hash_key`, in hexadecimal. The type must be `string`.
    #[serde(default)]
    hash: bool,
    /// What happens to a value that does not fit the type.
    #[serde(default)]
    on_error: ColumnOnError,
    /// Rounds a number to the scale of a `decimal` or `int64` column, with halves away from zero.
    #[serde(default)]
    round: bool,
    /// The unit of a number in a `timestamp` or `date` column: `days`, `s`, `ms`, `us` or `ns` since 1970.
    epoch_unit: Option<EpochUnit>,
    /// A description of the column, for documentation.
    description: Option<String>,
    /// Privacy tags.
    #[serde(default)]
    tags: Vec<String>,
}

impl From<ValueType> for CapturedColumn {
    fn from(ty: ValueType) -> Self {
        Self { ty: Some(ty), ..Self::default() }
    }
}

/// A problem of one table: the path of keys below its entry, and the message.
type TableError<'a> = (Vec<&'a str>, String);

/// The tables of a file in `sources/`, with or without a connection.
///
/// # Errors
/// What is wrong, with line and column.
pub fn parse_sources(file: &str, text: &str) -> Result<Vec<Source>, Problem> {
    let keys = yaml::parse(file, text)?;
    if keys.get("connection").or_else(|| keys.get("tables")).is_none() {
        return Source::parse(file, text).map(|source| vec![source]);
    }
    let declared: ConnectorFile = yaml::read(file, text)?;
    declared.check().map_err(|(key, message)| Problem::at_key(file, text, key, message))?;
    let (mut sources, mut links, mut rules) = (Vec::new(), Vec::new(), Vec::new());
    for (index, table) in declared.tables.iter().enumerate() {
        let (source, of_table) = table.resolve(&declared, file).map_err(|(path, message)| {
            Problem::at_path(file, text, &[&["tables", &index.to_string()], &path[..]].concat(), format!("{}: {message}", table.from))
        })?;
        links.push(Link { table: source.spec.name.clone(), remote: table.from.clone() });
        sources.push(source);
        rules.push(of_table);
    }
    let connector = Some(Arc::new(declared.into_connector(links, rules)));
    Ok(sources.into_iter().map(|source| Source { connector: connector.clone(), ..source }).collect())
}

/// Turns a name of another database into a part of a table name.
#[must_use]
pub fn identifier(name: &str) -> String {
    let word: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect();
    if word.starts_with(|c: char| c.is_ascii_lowercase()) { word } else { format!("t{word}") }
}

/// Adds the columns of a deployed captured table that its file lacks, such as those that the connector has added.
///
/// A new table of a Kafka topic gets the columns that its connector would add, so that the same apply can read them.
pub(crate) fn with_deployed_columns(mut source: Source, cluster: &[Table]) -> Source {
    let deployed = source.connector.as_ref().and_then(|_| cluster.iter().find(|table| table.name == source.spec.name));
    if deployed.is_none() {
        let columns = message_columns(&source).unwrap_or_default();
        source.spec.columns.extend(columns);
    }
    for (column, table) in deployed.iter().flat_map(|table| table.spec.columns.iter().map(move |column| (column, table))) {
        if source.spec.type_of(&column.name).is_none() {
            source.spec.columns.push(column.clone());
            source.spec.notes.extend(table.spec.notes.get(&column.name).map(|note| (column.name.clone(), note.clone())));
        }
    }
    source
}

/// The columns that every Kafka topic has, and that the file neither declares nor excludes. They follow the driver's layout.
fn message_columns(source: &Source) -> Option<Vec<ColumnSpec>> {
    let connector = source.connector.as_ref()?;
    let address = connector.connection.address().ok().filter(|address| address.scheme == "kafka")?;
    let settings = connector.settings::<SourceSettings>().ok().filter(|settings| settings.new_columns == NewColumns::Add)?;
    let rules = settings.tables.get(connector.tables.iter().position(|link| link.table == source.spec.name)?)?;
    let mentioned: Vec<&str> = rules.columns.values().map(|rule| &rule.from).chain(&rules.exclude).map(String::as_str).collect();
    let key_type = match rules.options.get("key_format").or_else(|| address.options.get("key_format")).map(String::as_str) {
        Some("bytes") => ValueType::Bytes,
        Some("json") => ValueType::Json,
        // The driver refuses a path in a key that is not JSON.
        _ if mentioned.iter().any(|path| path.starts_with("_key.")) => ValueType::Json,
        _ => ValueType::String,
    };
    let fixed = [
        ("_partition", ValueType::Int64),
        ("_offset", ValueType::Int64),
        ("_timestamp", ValueType::Timestamp),
        ("_key", key_type),
        ("_rest", ValueType::Json),
    ];
    let missing = fixed.into_iter().filter(|(name, _)| !mentioned.contains(name) && source.spec.type_of(name).is_none());
    Some(missing.map(|(name, ty)| ColumnSpec { name: name.into(), ty, family: DATA_FAMILY.into(), qualifier: None }).collect())
}

impl ConnectorFile {
    fn check(&self) -> Result<(), (&'static str, String)> {
        let (name, count) = (&self.name, self.tables.len());
        if name.len() > MAX_NAME_BYTES || identifier(name) != *name {
            return Err(("name", format!("'{name}' is not a source name: use up to {MAX_NAME_BYTES} lower-case letters, digits and _")));
        }
        if !(1..=MAX_TABLES).contains(&count) {
            return Err(("tables", format!("the source has {count} tables: list 1 to {MAX_TABLES}")));
        }
        if let Some(text) = self.max_retained_log.as_ref().filter(|_| self.retained_log_limit() < Some(MIN_RETAINED_LOG.as_u64())) {
            return Err(("max_retained_log", format!("max_retained_log is '{text}': write a size of at least 16MiB, such as 50GiB")));
        }
        match self.snapshot_parallelism.filter(|number| !(1..=MAX_PARALLELISM).contains(number)) {
            Some(number) => Err(("snapshot_parallelism", format!("snapshot_parallelism is {number}: write 1 to {MAX_PARALLELISM}"))),
            None => Ok(()),
        }
    }

    fn retained_log_limit(&self) -> Option<u64> {
        self.max_retained_log.as_ref()?.parse::<ByteSize>().ok().map(|size| size.as_u64())
    }

    fn into_connector(self, links: Vec<Link>, tables: Vec<TableRules>) -> Connector {
        let max_retained_log = self.retained_log_limit();
        let on_error = if self.on_error == SourceOnError::Stop { OnError::Stop } else { OnError::DeadLetter };
        let Self { name, connection, new_columns, hash_key, .. } = self;
        let snapshot_parallelism = self.snapshot_parallelism.unwrap_or(DEFAULT_PARALLELISM);
        let settings = serde_json::json!(SourceSettings { tables, new_columns, snapshot_parallelism, hash_key, max_retained_log });
        let own_pod = self.runner == Some(RunnerKind::Pod);
        Connector { id: ConnectorId::source(name), connection, tables: links, own_pod, on_error, settings, removed: false }
    }
}

impl CapturedTable {
    fn resolve(&self, source: &ConnectorFile, file: &str) -> Result<(Source, TableRules), TableError<'_>> {
        if self.from.is_empty() || source.tables.iter().filter(|other| other.from == self.from).count() > 1 {
            return Err((vec!["from"], "name each table of the source exactly once".into()));
        }
        if self.key.is_empty() {
            return Err((vec!["key"], "the key is empty: list the source's key columns, as in [id: int64]".into()));
        }
        let mut spec = self.spec_without_columns(&source.name);
        let plain = |part: &KeyPartSpec| (part.name.clone(), ColumnRule::plain(&part.name));
        let (columns, sets_null) = (spec.unsalted_key().map(plain).collect(), source.on_error == SourceOnError::SetNull);
        let mut rules = TableRules { columns, exclude: self.exclude.clone(), options: self.options.clone(), sets_null };
        for (name, column) in &self.columns {
            let declared = column.declare(name, &mut spec, source.hash_key.is_some());
            rules.columns.insert(name.clone(), declared.map_err(|message| (vec!["columns", name], format!("column '{name}': {message}")))?);
        }
        let is_excluded = |from: &str| self.exclude.iter().any(|path| format!("{from}.").starts_with(&format!("{path}.")));
        if let Some((name, _)) = rules.columns.iter().find(|(_, rule)| is_excluded(&rule.from)) {
            return Err((vec!["exclude"], format!("column '{name}' is both declared and excluded: remove one of the two")));
        }
        spec.check().map_err(|e| (Vec::new(), e.message))?;
        let freshness = self.freshness.as_deref().map(parse_duration).transpose().map_err(|e| (vec!["freshness"], e))?;
        Ok((Source { file: file.into(), spec, owner: self.owner.clone(), tags: self.tags.clone(), freshness, connector: None }, rules))
    }

    fn spec_without_columns(&self, dataset: &str) -> TableSpec {
        let Self { from, name, key, description, time_column, lateness, split_at, subject, history, indexes, .. } = self.clone();
        let name = name.unwrap_or_else(|| format!("{dataset}.{}", identifier(from.rsplit('.').next().unwrap_or_default())));
        let (subject, undeclared) = (subject.map(Box::new), Some("none".into()));
        let named = TableSpec { read_replicas: self.read_replicas, ..TableSpec::named(name) };
        TableSpec { description, key, time_column, lateness, split_at, subject, history, indexes, undeclared, ..named }
    }
}

impl CapturedColumn {
    fn declare(&self, name: &str, spec: &mut TableSpec, has_hash_key: bool) -> Result<ColumnRule, &'static str> {
        match (self.ty.or(self.hash.then_some(ValueType::String)), spec.type_of(name)) {
            (_, Some(_)) if self.ty.is_some() => return Err("the type of a key part is declared in key: remove it here"),
            (_, Some(_)) => {}
            (Some(ty), None) => spec.columns.push(ColumnSpec { name: name.into(), ty, family: DATA_FAMILY.into(), qualifier: None }),
            (None, None) => return Err("it needs a type"),
        }
        if self.description.is_some() || !self.tags.is_empty() {
            spec.notes.insert(name.into(), ColumnNote { description: self.description.clone(), tags: self.tags.clone() });
        }
        let is_subject = spec.subject.as_ref().is_some_and(|subject| subject.column == name);
        let conversion = self.conversion(spec.type_of(name), is_subject || spec.key.iter().any(|part| part.name == name))?;
        match self.hash {
            true if spec.type_of(name) != Some(ValueType::String) => Err("a hashed column must have the type string"),
            true if !has_hash_key => Err("hashing needs a key: add `hash_key: {env: VARIABLE}` to the source"),
            true if is_subject => Err("an erasure would not find a hashed subject: tag the column instead"),
            hash => Ok(ColumnRule { from: self.from.clone().unwrap_or_else(|| name.into()), hash, conversion }),
        }
    }

    /// `identifies` says that the column is a key part or the subject.
    fn conversion(&self, ty: Option<ValueType>, identifies: bool) -> Result<Conversion, &'static str> {
        let conversion = Conversion { sets_null: self.on_error == ColumnOnError::SetNull, rounds: self.round, epoch_unit: self.epoch_unit };
        if identifies && (conversion.sets_null || self.round) {
            return Err("a key part or a subject must keep its exact value: remove `on_error` and `round`");
        }
        if self.round && !matches!(ty, Some(ValueType::Decimal { .. } | ValueType::Int64)) {
            return Err("`round` needs the type decimal or int64");
        }
        if self.epoch_unit.is_some() && !matches!(ty, Some(ValueType::Timestamp | ValueType::Date)) {
            return Err("`epoch_unit` needs the type timestamp or date");
        }
        Ok(conversion)
    }
}
