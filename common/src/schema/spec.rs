//! What a user declares of a table, as YAML or JSON has it.

mod columns;
mod constraints;
mod indexes;
mod origin;
mod retention;
mod row_id;
mod sql_type;
mod table_constraints;

pub use constraints::{ColumnConstraints, Generated};
pub use indexes::{IndexSpec, MAX_INDEX_COLUMNS, MAX_INDEXES};
pub use origin::Origin;
pub use row_id::{ROW_ID, new_row_id};
pub use sql_type::{SqlType, types_beside};
pub use table_constraints::{ConstraintRule, TableConstraint};

use super::change_stream::ChangeStreamSpec;
use super::column_note::ColumnNote;
use super::family_type::FamilyType;
use super::gc::GcRule;
use super::key_part::KeyPartSpec;
use super::key_role::{PartRole, Salt};
use super::metrics::MetricsSpec;
use super::names::{check_column_name, check_family_name, check_sql_table_name, check_table_name};
use super::subject::SubjectSpec;
use crate::row::Aggregate;
use crate::time::parse_duration;
use crate::value::ValueType;
use crate::{Error, Result, limits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The family of declared columns that name none.
pub const DATA_FAMILY: &str = "data";
/// The family that takes undeclared attributes unless the spec names another.
pub const UNDECLARED_FAMILY: &str = "attrs";

/// The only key part of a view's empty table. It is hidden.
pub const VIEW_KEY_PART: &str = "_view";

/// A table as a user declares it, in YAML or JSON. Unknown keys are refused.
///
/// ```yaml
/// name: raw.game_events
/// key: [user_id: string, at: timestamp desc, event_id: string]
/// columns: {event_type: string, price: float64}
/// time_column: at
/// lateness: 1h
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct TableSpec {
    /// `dataset.name`, lower case letters, digits and `_`.
    pub name: String,
    /// For people.
    #[serde(default)]
    pub description: Option<String>,
    /// Typed key parts in order. Empty: row keys are raw bytes, as in Bigtable.
    #[serde(default)]
    pub key: Vec<KeyPartSpec>,
    /// Declared columns in order.
    #[serde(default, with = "columns")]
    pub columns: Vec<ColumnSpec>,
    /// Descriptions and privacy tags of columns and key parts, by name, where there are any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notes: BTreeMap<String, ColumnNote>,
    /// Families by name; those that columns name are added with the default rule.
    #[serde(default)]
    pub families: BTreeMap<String, FamilySpec>,
    /// The key part or timestamp column that holds the event time, if there is one.
    #[serde(default)]
    pub time_column: Option<String>,
    /// The family that keeps undeclared attributes of a row as JSON, or `none` to refuse them.
    #[serde(default)]
    pub undeclared: Option<String>,
    /// Where in a JSON input row a key part or column is found, if not under its own name: a dotted
    /// path, as in `{actor_id: actor.id, at: created_at}`. A path of one name renames that attribute; the
    /// object that a longer path leads into is still kept as the attribute or column it is.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub from: BTreeMap<String, String>,
    /// How long after its event time a row may come and still be on time, for the watermark.
    #[serde(default)]
    pub lateness: Option<String>,
    /// Refuses deletes and overwrites.
    #[serde(default)]
    pub append_only: bool,
    /// Row-key prefixes, as key part values in key order, at which the new table is cut into tablets.
    #[serde(default)]
    pub split_at: Vec<Vec<serde_json::Value>>,
    /// How its SSTables are compacted; by default as suits the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<CompactionKind>,
    /// Whose data a row is. The compiler infers it for derived tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Box<SubjectSpec>>,
    /// The resource name under which the Bigtable API created the table. Such a table has no implicit families.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bigtable: Option<String>,
    /// Records the table's mutations for the Bigtable API's `ReadChangeStream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_stream: Option<ChangeStreamSpec>,
    /// Makes this a metrics table, whose key and columns are fixed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "MetricsSpec::deserialize_key")]
    pub metrics: Option<MetricsSpec>,
    /// How long earlier states stay readable and restorable, from `1s` to `90d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    /// The read-only copies of each tablet on other servers, from 0 to 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_replicas: Option<u8>,
    /// Secondary indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexSpec>,
    /// Who manages the table. `None`: a project without a name, or the REST API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// `NOT NULL`, defaults and lengths of columns and key parts, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub constraints: BTreeMap<String, ColumnConstraints>,
    /// `CHECK`, `UNIQUE` and foreign keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub table_constraints: Vec<TableConstraint>,
    /// The SQL types of columns and key parts, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sql_types: BTreeMap<String, SqlType>,
    /// The first columns of `SELECT *`. The other key parts and columns follow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub column_order: Vec<String>,
    /// The previous names of columns and key parts, by their new names. An entry has no effect after its rename.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed_columns: BTreeMap<String, String>,
    /// The columns to drop, if the table still has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped_columns: Vec<String>,
    /// Whether a SQL `INSERT` of an existing key fails. Otherwise it updates the row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_insert: bool,
    /// Whether a number must fit its SQL type, and a timestamp in the key is rounded to its precision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_types: bool,
    /// Rejects all writes, except erasures.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// The maximum age of all families, such as `90 days`. Reading a spec turns it into their GC rules.
    #[serde(default, skip_serializing)]
    pub retention: Option<String>,
}

impl Serialize for TableSpec {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// Wraps the derived code, so that every API accepts a metrics table without its fixed schema.
impl<'de> Deserialize<'de> for TableSpec {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer)?.with_metrics_schema().with_retention_as_rules().map_err(serde::de::Error::custom)
    }
}

/// The compaction strategy of a table. In a table with time slices, it applies within each slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CompactionKind {
    /// Merges SSTables of similar size. Write amplification is lowest, but reads check the most files. Overwritten versions take
    /// space until large files are merged.
    SizeTiered,
    /// Keeps levels of disjoint SSTables, each several times as large as the previous one. Reads check one file per level and
    /// little space is wasted, but write amplification is higher.
    Leveled,
    /// Size-tiered while a time slice is being written, then one SSTable per slice. The default for tables with time slices.
    TimeWindowed,
}

/// The settings of a column family.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FamilySpec {
    /// The garbage collection rule. By default, only the newest version of each column is kept.
    #[serde(default)]
    pub gc: Option<GcRule>,
    /// Whether the family holds internal data, such as a derived table's merge parts. Hidden families are never shown.
    #[serde(default)]
    pub hidden: bool,
    /// The type of the family's cells in the Bigtable API. `sum`, `min` and `max` make an aggregate family, and cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_type: Option<FamilyType>,
}

/// One declared column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ColumnSpec {
    /// Its name in SQL and JSON.
    pub name: String,
    /// Its type.
    #[serde(rename = "type")]
    pub ty: ValueType,
    /// Its family; default [`DATA_FAMILY`].
    #[serde(default = "data_family")]
    pub family: String,
    /// Its qualifier for clients of the Bigtable API; default its name.
    #[serde(default)]
    pub qualifier: Option<String>,
}

fn data_family() -> String {
    DATA_FAMILY.into()
}

impl TableSpec {
    /// Whether a table of this spec can become one of `other` as it is: all but what is said for people, and after which time
    /// cells go, is the same. Whether they go by their age at all decides which timestamps they have.
    #[must_use]
    pub fn fits(&self, other: &Self) -> bool {
        let form = |spec: &Self| {
            let hidden = |name: &str| spec.families.get(name).is_some_and(|f| f.hidden);
            let ages = |name: &str| spec.families.get(name).and_then(|f| f.gc.as_ref()).is_some_and(GcRule::looks_at_age);
            let gc = |name: &str| ages(name).then_some(GcRule::MaxAgeSeconds(0));
            let family =
                |name: String| (name.clone(), FamilySpec { gc: gc(&name), hidden: hidden(&name), value_type: spec.family_type(&name) });
            let families = spec.family_names().into_iter().map(family);
            let (description, subject, history, read_replicas, origin, notes, indexes) = Default::default();
            Self { description, subject, history, read_replicas, origin, notes, indexes, families: families.collect(), ..spec.clone() }
        };
        form(self) == form(other)
    }

    /// The key parts behind its salt; all, if it has none.
    pub fn unsalted_key(&self) -> impl Iterator<Item = &KeyPartSpec> {
        self.key.iter().filter(|part| !matches!(part.role, PartRole::Salt(_)))
    }

    /// The type of the visible key part or column with this name.
    #[must_use]
    pub fn type_of(&self, name: &str) -> Option<ValueType> {
        let part = self.key.iter().find(|part| part.name == name && !part.hidden).map(|part| part.ty);
        part.or_else(|| self.columns.iter().find(|column| column.name == name).map(|column| column.ty))
    }

    /// Its salt, if it is a raw table with a salted key.
    #[must_use]
    pub fn raw_salt(&self) -> Option<&Salt> {
        self.key.first()?.raw_salt()
    }

    /// Whether this is the empty table that represents a view in the catalog.
    #[must_use]
    pub fn is_view(&self) -> bool {
        matches!(self.key.as_slice(), [part] if part.hidden && part.name == VIEW_KEY_PART)
    }

    /// Rejects a row read of a view.
    ///
    /// # Errors
    /// `InvalidArgument` for a view.
    pub fn check_stores_rows(&self) -> Result<()> {
        if self.is_view() {
            return Err(Error::invalid(format!("'{}' is a view and stores no rows: read it with SQL, or make it a table", self.name)));
        }
        Ok(())
    }

    /// The number of tablets that a new table has. A salted raw table has one for each bucket, and `split_at` cuts every bucket.
    #[must_use]
    pub fn initial_tablets(&self) -> usize {
        (self.split_at.len() + 1) * self.raw_salt().map_or(1, |salt| usize::from(salt.buckets))
    }

    pub(super) fn family_type(&self, family: &str) -> Option<FamilyType> {
        self.families.get(family)?.value_type
    }

    pub(super) fn family_aggregate(&self, family: &str) -> Option<Aggregate> {
        self.family_type(family)?.aggregate()
    }

    /// A spec with a name and nothing else.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            description: None,
            key: Vec::new(),
            columns: Vec::new(),
            notes: BTreeMap::new(),
            families: BTreeMap::new(),
            time_column: None,
            undeclared: None,
            from: BTreeMap::new(),
            lateness: None,
            append_only: false,
            split_at: Vec::new(),
            compaction: None,
            subject: None,
            bigtable: None,
            change_stream: None,
            metrics: None,
            history: None,
            read_replicas: None,
            indexes: Vec::new(),
            origin: None,
            constraints: BTreeMap::new(),
            table_constraints: Vec::new(),
            sql_types: BTreeMap::new(),
            column_order: Vec::new(),
            renamed_columns: BTreeMap::new(),
            dropped_columns: Vec::new(),
            strict_insert: false,
            strict_types: false,
            retention: None,
            read_only: false,
        }
    }

    /// Checks everything that can be checked without the cluster.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the table, the place and what to write.
    pub fn check(&self) -> Result<()> {
        self.check_limits()?;
        self.check_consistency()
    }

    /// As [`Self::check`], without the size limits. The state machine uses this check, because a replayed log entry must have the
    /// same outcome in every release.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the table, the place and what to write.
    pub fn check_consistency(&self) -> Result<()> {
        let at = |field: &'static str| move |cause: String| self.invalid(field, &cause);
        let named = |field: &'static str| move |cause: String| self.invalid(field, &format!("{field}: {cause}"));
        let check_name = if self.is_from_sql() { check_sql_table_name } else { check_table_name };
        check_name(&self.name).map_err(at("name"))?;
        self.check_metrics().map_err(named("metrics"))?;
        let names = self.check_columns().map_err(at(if self.columns.is_empty() { "key" } else { "columns" }))?;
        self.check_families(&names).map_err(at(if self.families.is_empty() { "name" } else { "families" }))?;
        if let Some(lateness) = &self.lateness {
            parse_duration(lateness).map_err(|e| named("lateness")(e.to_string()))?;
        }
        if let Some(name) = self.notes.keys().find(|name| !names.contains(name.as_str())) {
            return Err(named("notes")(format!("'{name}' is neither a key part nor a column")));
        }
        if let Some(subject) = &self.subject {
            subject.check(self.type_of(&subject.column)).map_err(named("subject"))?;
        }
        if let Some(stream) = &self.change_stream {
            stream.parse_retention().map_err(named("change_stream"))?;
        }
        self.parse_history().map_err(named("history"))?;
        if let Some(count) = self.read_replicas.filter(|count| *count > limits::MAX_READ_REPLICAS) {
            return Err(named("read_replicas")(format!("{count} is out of range: use 0 to {}", limits::MAX_READ_REPLICAS)));
        }
        self.check_indexes().map_err(named("indexes"))?;
        self.check_constraints().map_err(at("columns"))?;
        self.check_table_constraints().map_err(named("table_constraints"))?;
        self.check_sql_types().map_err(named("sql_types"))?;
        self.check_column_lists(&names).map_err(at("columns"))?;
        self.check_aggregates().map_err(at("families"))?;
        self.check_key().map_err(at("key"))?;
        self.check_from(&names).map_err(at("from"))?;
        self.check_time_column().map_err(at("time_column"))
    }

    /// The error's subject is the field of the spec.
    pub(super) fn invalid(&self, field: &str, cause: &str) -> Error {
        Error::invalid(format!("table '{}': {cause}", self.name)).with_subject(field)
    }

    /// Returns the names of the key parts and columns.
    fn check_columns(&self) -> Result<BTreeSet<&str>, String> {
        let mut names = BTreeSet::new();
        for name in self.key.iter().map(|p| &p.name).chain(self.columns.iter().map(|c| &c.name)) {
            check_column_name(name)?;
            if !names.insert(name.as_str()) {
                return Err(format!("'{name}' is declared twice"));
            }
        }
        let mut bound = BTreeSet::new();
        for c in &self.columns {
            check_family_name(&c.family)?;
            let qualifier = c.qualifier.as_deref().unwrap_or(&c.name);
            if qualifier.len() > limits::MAX_QUALIFIER_BYTES {
                return Err(format!(
                    "column '{}': qualifier of {} bytes; at most {} are allowed",
                    c.name,
                    qualifier.len(),
                    limits::MAX_QUALIFIER_BYTES
                ));
            }
            if !bound.insert((c.family.as_str(), qualifier)) {
                return Err(format!("column '{}': another column is bound to {}:{qualifier}", c.name, c.family));
            }
        }
        Ok(names)
    }

    fn check_families(&self, names: &BTreeSet<&str>) -> Result<(), String> {
        for (name, family) in &self.families {
            check_family_name(name)?;
            family.gc.as_ref().map_or(Ok(()), GcRule::check).map_err(|e| format!("family '{name}': {e}"))?;
        }
        for family in self.family_names() {
            if names.contains(family.as_str()) && family != DATA_FAMILY {
                return Err(format!(
                    "'{family}' is both a family and a column: rename one, a family of undeclared attributes is a map column in SQL"
                ));
            }
        }
        Ok(())
    }

    fn check_aggregates(&self) -> Result<(), String> {
        let other_types = self.columns.iter().filter(|column| column.ty != ValueType::Int64).map(|column| column.family.as_str());
        match other_types.chain(self.undeclared_family()).find(|family| self.family_aggregate(family).is_some()) {
            Some(family) => {
                Err(format!("family '{family}' is an aggregate: move undeclared attributes and columns other than int64 out of it"))
            }
            None => Ok(()),
        }
    }

    fn check_key(&self) -> Result<(), String> {
        for (at, part) in self.key.iter().enumerate() {
            if !part.ty.can_be_key() {
                let (name, kind) = (&part.name, part.ty.name());
                return Err(format!("key part '{name}': a {kind} cannot be in a key: declare it as a column, and use scalar key parts"));
            }
            let Some(salt) = part.raw_salt() else { continue };
            if at > 0 {
                return Err(format!("key part {salt}: the salt must be the first entry of key"));
            }
            if !self.key.iter().any(|other| other.name == salt.column && !other.hidden) {
                return Err(format!("key part {salt}: '{}' is not a key part: add it to the key, with its type", salt.column));
            }
        }
        Ok(())
    }

    fn check_from(&self, names: &BTreeSet<&str>) -> Result<(), String> {
        for (name, path) in &self.from {
            if !names.contains(name.as_str()) {
                return Err(format!("from: '{name}' is neither a key part nor a column"));
            }
            if path.split('.').any(str::is_empty) {
                return Err(format!(
                    "from: '{path}' is not a path of '{name}': write an attribute, or names joined by dots as in actor.id"
                ));
            }
        }
        Ok(())
    }

    fn check_time_column(&self) -> Result<(), String> {
        let Some(name) = &self.time_column else {
            return Ok(());
        };
        let part = self.key.iter().map(|p| (&p.name, p.ty));
        let column = self.columns.iter().map(|c| (&c.name, c.ty));
        match part.chain(column).find(|(n, _)| *n == name) {
            Some((_, ValueType::Timestamp | ValueType::Date)) => Ok(()),
            Some((_, ty)) => Err(format!("time_column '{name}' is of type {ty}; it must be timestamp or date")),
            None => Err(format!("time_column '{name}' is neither a key part nor a column")),
        }
    }

    /// The names that lead to the key part or column `name` in a JSON input row, if [`Self::from`]
    /// says that it is not under its own name.
    #[must_use]
    pub fn input_path(&self, name: &str) -> Option<impl Iterator<Item = &str> + Clone> {
        self.from.get(name).map(|path| path.split('.'))
    }

    /// The family for undeclared attributes, `None` if they are refused.
    #[must_use]
    pub fn undeclared_family(&self) -> Option<&str> {
        match self.undeclared.as_deref() {
            Some("none") => None,
            Some(name) => Some(name),
            None => self.bigtable.is_none().then_some(UNDECLARED_FAMILY),
        }
    }

    /// All families, those of columns and undeclared attributes included; the implicit [`DATA_FAMILY`] first.
    #[must_use]
    pub fn family_names(&self) -> Vec<String> {
        let more =
            self.columns.iter().map(|c| c.family.as_str()).chain(self.undeclared_family()).chain(self.families.keys().map(String::as_str));
        let mut seen = BTreeSet::new();
        let implicit = self.bigtable.is_none().then_some(DATA_FAMILY);
        implicit.into_iter().chain(more).filter(|name| seen.insert(*name)).map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests;
