mod lineage;
mod write_rules;

pub use lineage::{CopiedColumn, CopySource, FormerInputs, Lineage};
pub use write_rules::WriteRules;

use super::family_type::FamilyType;
use super::gc::GcRule;
use super::grace::Grace;
use super::keyspec::{KeyPart, KeySchema};
use super::metrics::SampleExpiry;
use super::spec::{ColumnSpec, TableSpec};
use super::stored::StoredQualifier;
use crate::delta_sync::Keyed;
use crate::ids::{ColumnId, FamilyId, SchemaVersion, TableId};
use crate::key::PartCodec;
use crate::row::Aggregate;
use crate::time::Micros;
use crate::value::ValueType;
use crate::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The column of a family that is named like the row key column. No family can have this name.
const ROW_KEY_FAMILY_COLUMN: &str = "row_key$";

/// Who may write a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableKind {
    /// Clients write it.
    Raw,
    /// Only runs write it; its seqs are its versions.
    Derived,
    /// Only Stele itself writes it (`system.*`).
    System,
}

/// A table as the cluster holds it: a [`TableSpec`] with ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// Never reused.
    pub id: TableId,
    /// `dataset.name`.
    pub name: String,
    /// Who writes it.
    pub kind: TableKind,
    /// Key parts in order; empty for raw byte keys.
    pub key: Vec<KeyPart>,
    /// Declared columns in order of declaration.
    pub columns: Vec<Column>,
    /// Families in order of creation; the first holds row markers.
    pub families: Vec<Family>,
    /// The key part or column that holds the event time.
    pub time_column: Option<String>,
    /// The family of undeclared attributes; `None` refuses them.
    pub undeclared: Option<FamilyId>,
    /// Grows with every change of schema or GC rules.
    pub schema_version: SchemaVersion,
    /// What the user declared.
    #[serde(flatten, with = "super::spec::types_beside")]
    pub spec: TableSpec,
    /// The names of the tables that it was cloned or restored from, nearest first. Their access policies apply to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<String>,
    /// The highest id among the dropped families. Files may still hold their cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_dropped_family: Option<FamilyId>,
    /// The backup from which the Bigtable API restored the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<Box<RestoreOrigin>>,
    /// How far the samples of a metrics table have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_expiry: Option<SampleExpiry>,
    /// By resolution: the time before which a roll-up is incomplete, because it was added or extended after data had expired.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollups_from: BTreeMap<String, Micros>,
    /// Written for the gateways of cluster version 4, which give the PromQL results of Prometheus 2 without it. Nothing here reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_promql_version: Option<u8>,
    /// The data that compaction keeps after a retention was shortened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Box<Grace>>,
    /// Present once a retention has become longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past_expiry: Option<PastExpiry>,
    /// No earlier time is in its history: the table was created, restored or given a longer history then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_from: Option<Micros>,
    /// Present while the table is dropped and can be brought back. It has a hidden name meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped: Option<Box<Dropped>>,
    /// Present if the table stores a secondary index. Such a table is hidden: no name leads to it, and no listing has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<Box<IndexOf>>,
    /// The erasures of the clusters that it was restored from. They apply only to this table and its copies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub imported_erasures: Vec<ImportedErasures>,
    /// Its column drops and renames, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_columns: Vec<FormerColumn>,
    /// The tables from which SQL statements have copied values into it. Their tags and row policies apply to it.
    #[serde(default, skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Box<Lineage>,
    /// The tables that it no longer reads. Their erasures reach it.
    #[serde(default, skip_serializing_if = "FormerInputs::is_empty")]
    pub former_inputs: Box<FormerInputs>,
}

/// The rows that earlier, shorter retentions of a table may have removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastExpiry {
    /// They are older than this.
    pub before: Micros,
    /// When the last of those retentions ended.
    pub ended_at: Micros,
}

/// The drop or the rename of a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerColumn {
    /// The name that it had.
    pub name: String,
    /// The name that it got. `None` for a drop.
    pub renamed_to: Option<String>,
    /// The id of a dropped column. Files may still hold its cells.
    pub dropped: Option<ColumnId>,
    /// The last privacy tags of a dropped column.
    pub tags: Vec<String>,
}

/// The entries of another cluster's erasure ledger that apply to a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedErasures {
    /// Names the records of that ledger.
    pub ledger: String,
    /// The table's `subject.kind` in that cluster.
    pub kind: String,
    /// The version of that ledger at the restore. Entries that later restores import do not apply.
    pub version: u64,
}

/// All that the entries of an index depend on. If any of it changes, the master replaces the index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexOf {
    /// The indexed table.
    pub base: TableId,
    /// The names of its indexed key parts and columns, in order.
    pub columns: Vec<String>,
    /// The ids of those that are columns. A column with a new type gets a new id.
    pub column_ids: Vec<ColumnId>,
    /// The base table's GC rules that depend on age. A longer age shows cells again, without a change of their rows.
    pub expiry: Vec<(FamilyId, GcRule)>,
    /// Grows whenever the base table is rewound.
    pub history: u64,
}

/// The drop of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// The name that the table had.
    pub name: String,
    /// When it was dropped.
    pub at: Micros,
    /// When it is deleted for good.
    pub until: Micros,
}

/// A backup of the Bigtable API, as it was when a table was restored from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrigin {
    /// The resource name of the backup.
    pub backup: String,
    /// The resource name of the backup's table.
    pub source_table: String,
    /// The resource name of the original, if the backup is a copy.
    pub source_backup: Option<String>,
    /// When the backup began.
    pub begun_at: Micros,
    /// When the backup was complete.
    pub taken_at: Option<Micros>,
}

impl Keyed for Table {
    type Key = TableId;

    fn key(&self) -> TableId {
        self.id
    }
}

/// A declared column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// Never reused within the table.
    pub id: ColumnId,
    /// Its name.
    pub name: String,
    /// Its type.
    pub ty: ValueType,
    /// Its family.
    pub family: FamilyId,
    /// Its qualifier for clients of the Bigtable API.
    pub qualifier: String,
}

impl Column {
    /// The column of `spec`, whose family must be among `families`.
    pub(super) fn of<'a>(id: ColumnId, spec: &ColumnSpec, families: impl IntoIterator<Item = &'a Family>) -> Result<Self> {
        let family = families.into_iter().find(|f| f.name == spec.family);
        Ok(Self {
            id,
            name: spec.name.clone(),
            ty: spec.ty,
            family: family.ok_or_else(|| Error::internal(format!("family '{}' got no id", spec.family)))?.id,
            qualifier: spec.qualifier.clone().unwrap_or_else(|| spec.name.clone()),
        })
    }

    /// The qualifier under which files hold this column.
    #[must_use]
    pub fn stored(&self) -> bytes::Bytes {
        StoredQualifier::Declared(self.id).encode()
    }
}

/// A column family.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Family {
    /// Never reused within the table.
    pub id: FamilyId,
    /// Its name.
    pub name: String,
    /// Which of its cells are condemned.
    pub gc: GcRule,
    /// Holds what only Stele reads (merge parts); never shown.
    pub hidden: bool,
    /// The type of its cells in the Bigtable API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_type: Option<FamilyType>,
}

impl Family {
    /// The function of an aggregate family.
    #[must_use]
    pub fn aggregate(&self) -> Option<Aggregate> {
        self.value_type?.aggregate()
    }

    /// Its name in SQL and JSON rows, in a table without key parts.
    #[must_use]
    pub fn column_name(&self) -> &str {
        if self.name == Table::ROW_KEY { ROW_KEY_FAMILY_COLUMN } else { &self.name }
    }
}

impl Table {
    /// Gives ids to everything that `spec` declares: families and columns count from 1.
    ///
    /// # Errors
    /// `InvalidArgument` if the spec is not [consistent](TableSpec::check_consistency).
    pub fn create(id: TableId, kind: TableKind, spec: TableSpec) -> Result<Self> {
        spec.check_consistency()?;
        if let Some(part) = spec.key.iter().find(|p| kind != TableKind::Derived && !p.role.is_declared() && p.raw_salt().is_none()) {
            return Err(Error::invalid(format!(
                "table '{}': key part '{}': salt and unique after a type are for derived tables: \
                 to salt a raw table, write \"salt(column, n)\" as the first entry of key",
                spec.name, part.name
            )));
        }
        let family_id = |i: usize| FamilyId(i as u32 + 1);
        let families: Vec<_> = (spec.family_names().into_iter().enumerate())
            .map(|(i, name)| {
                let declared = spec.families.get(&name);
                let gc = declared.and_then(|f| f.gc.clone()).unwrap_or_default();
                Family { id: family_id(i), gc, hidden: declared.is_some_and(|f| f.hidden), value_type: spec.family_type(&name), name }
            })
            .collect();
        let by_name: BTreeMap<&str, &Family> = families.iter().map(|f| (f.name.as_str(), f)).collect();
        let column = |(c, id): (&ColumnSpec, u32)| Column::of(ColumnId(id), c, by_name.get(c.family.as_str()).copied());
        let columns = spec.columns.iter().zip(1..).map(column).collect::<Result<_>>()?;
        let key = (spec.key.iter())
            .map(|p| KeyPart {
                name: p.name.clone(),
                codec: PartCodec { ty: p.ty, descending: p.descending, nullable: p.nullable },
                hidden: p.hidden,
                role: p.role.clone(),
            })
            .collect();
        Ok(Self {
            id,
            name: spec.name.clone(),
            kind,
            key,
            columns,
            undeclared: spec.undeclared_family().and_then(|name| by_name.get(name)).map(|f| f.id),
            families,
            time_column: spec.time_column.clone(),
            schema_version: SchemaVersion(1),
            spec,
            origins: Vec::new(),
            last_dropped_family: None,
            restored_from: None,
            sample_expiry: None,
            rollups_from: BTreeMap::new(),
            default_promql_version: None,
            grace: None,
            past_expiry: None,
            history_from: None,
            dropped: None,
            imported_erasures: Vec::new(),
            former_inputs: Box::default(),
            former_columns: Vec::new(),
            lineage: Box::default(),
            index: None,
        })
    }

    /// Whether users see it: it is neither dropped nor an index.
    #[must_use]
    pub fn is_listed(&self) -> bool {
        self.dropped.is_none() && self.index.is_none()
    }

    /// The table under another spec, which it [fits](TableSpec::fits).
    #[must_use]
    pub fn respecified(&self, spec: TableSpec) -> Self {
        let rule = |name: &str| spec.families.get(name).and_then(|f| f.gc.clone()).unwrap_or_default();
        let families = self.families.iter().map(|f| Family { gc: rule(&f.name), ..f.clone() }).collect();
        Self { families, spec, ..self.clone() }
    }

    /// The table's key encoding.
    #[must_use]
    pub fn key_schema(&self) -> KeySchema<'_> {
        let time = self.time_column.as_deref().and_then(|name| self.key_part(name)).map(|(i, _)| i);
        KeySchema::new(&self.key, self.kind == TableKind::Derived).with_time(time)
    }

    /// The declared column of this name.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|c| c.name == name)
    }

    /// The declared column that files hold under `stored`.
    #[must_use]
    pub fn column_by_id(&self, id: ColumnId) -> Option<&Column> {
        self.columns.iter().find(|c| c.id == id)
    }

    /// The key part of this name, with its position.
    #[must_use]
    pub fn key_part(&self, name: &str) -> Option<(usize, &KeyPart)> {
        self.key.iter().enumerate().find(|(_, p)| p.name == name)
    }

    /// The family of this name or [column name](Family::column_name).
    #[must_use]
    pub fn family(&self, name: &str) -> Option<&Family> {
        let name = if name == ROW_KEY_FAMILY_COLUMN { Self::ROW_KEY } else { name };
        self.families.iter().find(|f| f.name == name)
    }

    /// The family of this id.
    #[must_use]
    pub fn family_by_id(&self, id: FamilyId) -> Option<&Family> {
        self.families.iter().find(|f| f.id == id)
    }

    /// The highest family id that the table has ever had, or 0.
    #[must_use]
    pub fn last_family_id(&self) -> FamilyId {
        self.families.iter().map(|f| f.id).chain(self.last_dropped_family).max().unwrap_or(FamilyId(0))
    }

    /// How long changes stay readable, if the table has a change stream.
    #[must_use]
    pub fn change_stream_retention(&self) -> Option<Duration> {
        self.spec.change_stream.as_ref()?.parse_retention().ok()
    }

    /// The family that holds row markers.
    #[must_use]
    pub fn marker_family(&self) -> FamilyId {
        self.families.first().map_or(FamilyId(1), |f| f.id)
    }

    /// The stored name of `family:qualifier` as a client of the Bigtable API writes it: a declared
    /// column's id if one is bound to it, else the qualifier itself.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown family, listing those there are.
    pub fn stored_name(&self, family: &str, qualifier: &[u8]) -> Result<(FamilyId, bytes::Bytes)> {
        let Some(found) = self.family(family).filter(|f| !f.hidden) else {
            let known: Vec<_> = self.families.iter().filter(|f| !f.hidden).map(|f| f.name.as_str()).collect();
            return Err(Error::invalid(format!("table '{}' has no family '{family}'; it has {}", self.name, known.join(", "))));
        };
        let declared = self.columns.iter().find(|c| c.family == found.id && c.qualifier.as_bytes() == qualifier);
        let stored = match declared {
            Some(c) => c.stored(),
            None => StoredQualifier::Named(bytes::Bytes::copy_from_slice(qualifier)).encode(),
        };
        Ok((found.id, stored))
    }

    /// The age, in whole seconds, from which on something of a row is no longer seen; `None`: its newest version stays.
    #[must_use]
    pub fn max_age(&self) -> Option<Duration> {
        let shown = self.families.iter().filter(|f| !f.hidden);
        shown.filter_map(|f| f.gc.max_age()).min().map(Duration::from_secs).or_else(|| self.sample_max_age())
    }

    /// The age from which a reader of `columns`, or of all, may miss rows or values.
    ///
    /// A row disappears with its last cell. So an unread family counts too, unless a `NOT NULL` column keeps each row for longer.
    #[must_use]
    pub fn max_age_of(&self, columns: Option<&[String]>) -> Option<Duration> {
        let Some(columns) = columns.filter(|_| !self.is_metrics()) else { return self.max_age() };
        let shortest = self.max_age()?.as_secs();
        let age_of = |name: &String| match self.column(name).and_then(|column| self.family_by_id(column.family)) {
            Some(family) => family.gc.max_age().unwrap_or(u64::MAX),
            None => self.key_part(name).map_or(shortest, |_| u64::MAX),
        };
        let required = self.columns.iter().filter(|column| self.spec.constraints.get(&column.name).is_some_and(|rule| rule.not_null));
        let of_rows = required.map(|column| age_of(&column.name)).max().unwrap_or(shortest);
        let seconds = columns.iter().map(age_of).fold(of_rows, u64::min);
        (seconds < u64::MAX).then(|| Duration::from_secs(seconds))
    }

    /// The shortest maximum age among its families that `other` keeps for longer, or does not have.
    #[must_use]
    pub fn max_age_below(&self, other: &Self) -> Option<Duration> {
        let ages = self.families.iter().filter(|family| !family.hidden).filter_map(|family| {
            let theirs = other.family(&family.name).and_then(|same| same.gc.max_age());
            family.gc.max_age().filter(|age| theirs.is_none_or(|theirs| *age < theirs))
        });
        ages.min().map(Duration::from_secs)
    }

    /// A hash of the maximum age of each family; 0 if none has one. At one time and seq, equal hashes show equal rows.
    #[must_use]
    pub fn age_rules(&self) -> u64 {
        let ages = self.families.iter().filter_map(|family| Some([u64::from(family.id.0), family.gc.max_age()?]));
        let bytes: Vec<u8> = ages.flatten().flat_map(u64::to_le_bytes).collect();
        if bytes.is_empty() { 0 } else { xxhash_rust::xxh3::xxh3_64(&bytes) }
    }

    /// How late a row may be, from the spec; zero if it says nothing.
    #[must_use]
    pub fn lateness(&self) -> Duration {
        self.spec.lateness.as_deref().and_then(|l| crate::time::parse_duration(l).ok()).unwrap_or_default()
    }
}
