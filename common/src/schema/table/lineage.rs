//! Copy lineage: the tables and columns from which SQL statements have filled a raw table.
//!
//! A table stores the transitive closure of its sources. It therefore needs no intermediate table, and its clones and backups have it too.

use super::{FormerColumn, Table};
use crate::ids::{SchemaVersion, TableId};
use crate::schema::spec::TableSpec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Privacy tags by column.
type Tags = BTreeMap<String, BTreeSet<String>>;

/// The origins of a table's copied values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The direct and indirect sources. A table whose values have moved between its columns is its own source.
    pub sources: Vec<CopySource>,
    /// The columns that inherit no tags, because a declared tag was removed from them.
    pub untagged: BTreeSet<String>,
}

/// The edges "has read" of a table. Its history, its files and the rows that no run recomputes may still come from these inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerInputs {
    /// Existing tables. A deleted one is replaced by its own inputs.
    pub tables: BTreeSet<TableId>,
    /// The subject kinds of the deleted ones.
    pub kinds: BTreeSet<String>,
    /// Whether it may have rows from a release that recorded no lineage.
    pub is_incomplete: bool,
}

impl FormerInputs {
    /// Whether the present inputs and the [`Lineage`] account for all rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The edge "copied from".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopySource {
    /// `None` if only its name is known, as after a restore into another cluster.
    pub table: Option<TableId>,
    /// Its last name in production.
    pub name: String,
    /// The length of its [`Table::former_columns`] when its columns had the names in this edge.
    pub column_changes: usize,
    /// The last known kind of its subject.
    pub subject_kind: Option<String>,
    /// The last known column of its subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject_column: Option<String>,
    /// By column of the copy.
    pub columns: BTreeMap<String, CopiedColumn>,
    /// By column of the source: the column of the copy to which a row condition can move.
    pub carriers: BTreeMap<String, String>,
    /// The columns of the source whose carriers a statement has overwritten. They no longer say whose the other values of a row are.
    ///
    /// In a statement's read of its own target, these are the columns that it assigns in existing rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub overwritten: BTreeSet<String>,
    /// The row conditions under which authors have read the source, as JSON. Empty if values only moved within the copy.
    pub filters: BTreeSet<String>,
    /// The other sources through which all of the rows came. A row policy of one of them replaces that of this source.
    pub through: BTreeSet<TableId>,
}

/// The origins of one column in one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopiedColumn {
    /// Columns of the source. `family->name` is one undeclared attribute.
    pub from: BTreeSet<String>,
    /// Their last known privacy tags, which apply once the source is gone.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub tags: BTreeSet<String>,
}

impl CopiedColumn {
    /// Separates a family from the name of one of its attributes.
    pub const MEMBER: &str = "->";

    /// The tags that its origins have among those of the source. An attribute has those of its family, and the reverse.
    #[must_use]
    pub fn tags_in(&self, source: &Tags) -> BTreeSet<String> {
        let contains = |family: &str, member: &str| member.strip_prefix(family).is_some_and(|rest| rest.starts_with(Self::MEMBER));
        let is_read = |name: &str| self.from.iter().any(|read| read == name || contains(read, name) || contains(name, read));
        source.iter().filter(|(name, _)| is_read(name)).flat_map(|(_, tags)| tags.iter().cloned()).collect()
    }

    /// Adds the origins of `other`.
    pub fn merge(&mut self, other: Self) {
        self.from.extend(other.from);
        self.tags.extend(other.tags);
    }
}

impl CopySource {
    /// Updates the edge to the present column names and subject of its table. The copied rows keep a subject that it has lost.
    pub fn follow(&mut self, source: &Table) {
        let mut dropped = BTreeSet::new();
        for change in source.former_columns.iter().skip(self.column_changes) {
            let carrier = self.carriers.remove(&change.name);
            // A dropped column keeps its name, under which the source remembers its tags.
            dropped.extend(change.renamed_to.is_none().then_some(&change.name));
            let Some(new) = change.renamed_to.as_ref().filter(|_| !dropped.contains(&change.name)) else { continue };
            self.carriers.extend(carrier.map(|carrier| (new.clone(), carrier)));
            if self.overwritten.remove(&change.name) {
                self.overwritten.insert(new.clone());
            }
            self.subject_column.iter_mut().filter(|column| **column == change.name).for_each(|column| column.clone_from(new));
            for column in self.columns.values_mut() {
                if column.from.remove(&change.name) {
                    column.from.insert(new.clone());
                }
            }
        }
        self.column_changes = source.former_columns.len();
        if let Some(subject) = &source.spec.subject {
            (self.subject_kind, self.subject_column) = (Some(subject.kind.clone()), Some(subject.column.clone()));
        }
    }

    /// The columns of the source whose carrier is `column`, unless that was overwritten.
    pub fn carried_by<'a>(&'a self, column: &'a str) -> impl Iterator<Item = &'a String> {
        self.carriers.iter().filter(move |(from, to)| to.as_str() == column && !self.overwritten.contains(*from)).map(|(from, _)| from)
    }

    fn merge(&mut self, other: Self) {
        if self.filters.is_empty() {
            (self.carriers, self.through) = (other.carriers, other.through);
        } else if !other.filters.is_empty() {
            self.carriers.retain(|column, carrier| other.carriers.get(column) == Some(carrier));
            self.through.retain(|table| other.through.contains(table));
        }
        if self.subject_kind.is_none() {
            (self.subject_kind, self.subject_column) = (other.subject_kind, other.subject_column);
        }
        self.overwritten.extend(other.overwritten);
        self.filters.extend(other.filters);
        other.columns.into_iter().for_each(|(name, column)| self.columns.entry(name).or_default().merge(column));
    }
}

impl Lineage {
    /// Whether nothing was copied into the table.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sources.is_empty()
    }

    /// Adds an edge, or merges it into that of the same source. Returns the result if anything has changed.
    pub fn add(&mut self, new: CopySource) -> Option<&CopySource> {
        let is_same = |old: &CopySource| {
            let has_same_subject = (&old.subject_kind, &old.subject_column) == (&new.subject_kind, &new.subject_column);
            old.table == new.table && (old.table.is_some() || (old.name == new.name && has_same_subject))
        };
        let Some(at) = self.sources.iter().position(is_same) else {
            self.sources.push(new);
            return self.sources.last();
        };
        let old = self.sources[at].clone();
        self.sources[at].merge(new);
        self.sources.get(at).filter(|merged| **merged != old)
    }

    /// Follows a drop or rename in the copy. The old name keeps its origins, because readers may still hold its values.
    pub(crate) fn change_column(&mut self, FormerColumn { name, renamed_to, .. }: &FormerColumn) {
        for source in &mut self.sources {
            source.carriers.retain(|_, carrier| renamed_to.is_some() || carrier != name);
            let Some(new) = renamed_to else { continue };
            source.carriers.values_mut().filter(|carrier| *carrier == name).for_each(|carrier| carrier.clone_from(new));
            source.columns.remove(new);
            source.columns.extend(source.columns.get(name).cloned().map(|column| (new.clone(), column)));
        }
        if self.untagged.remove(name) {
            self.untagged.extend(renamed_to.clone());
        }
    }

    /// The lineage after a change of the spec. A new column has no origins, and one that loses a tag stops inheriting.
    pub(crate) fn redeclared(&self, old: &TableSpec, new: &TableSpec) -> Self {
        let mut lineage = self.clone();
        for source in &mut lineage.sources {
            source.columns.retain(|name, _| old.type_of(name).is_some() || new.type_of(name).is_none());
            let keeps = |name: &String, tag: &String| new.notes.get(name).is_some_and(|note| note.tags.contains(tag));
            let loses_tag = |name: &&String| old.notes.get(*name).is_some_and(|note| note.tags.iter().any(|tag| !keeps(name, tag)));
            lineage.untagged.extend(source.columns.keys().filter(loses_tag).cloned());
        }
        lineage
    }
}

impl Table {
    /// The column into which SQL has copied a column of `origin` unchanged, unless it also has values of an unrelated table.
    #[must_use]
    pub fn carrier_of<'a>(&self, origin: &Self, column: &str, find: impl Fn(TableId) -> Option<&'a Arc<Self>>) -> Option<String> {
        let mut edge = self.lineage.sources.iter().find(|edge| edge.table == Some(origin.id))?.clone();
        edge.follow(origin);
        let carrier = edge.carriers.remove(column).filter(|carrier| self.spec.type_of(carrier) == origin.spec.type_of(column))?;
        let fills = |other: &&CopySource| other.columns.get(&carrier).is_some_and(|filled| !filled.from.is_empty());
        let descends = |copy: &Self, from: &Self| {
            copy.id == from.id || copy.origins.contains(&from.name) || copy.lineage.sources.iter().any(|edge| edge.table == Some(from.id))
        };
        let is_related = |other: &CopySource| match other.table.and_then(&find) {
            _ if other.through.contains(&origin.id) => true,
            Some(table) => edge.through.contains(&table.id) || descends(table, origin) || descends(origin, table),
            None => !edge.through.is_empty(),
        };
        self.lineage.sources.iter().filter(fills).all(is_related).then_some(carrier)
    }

    /// Adds `family->name` for each attribute that may hold values of a tagged column from before its declaration.
    pub fn add_attribute_tags(&self, tags: &mut Tags) {
        if self.schema_version == SchemaVersion(1) || self.kind != super::TableKind::Raw {
            return;
        }
        let undeclared = self.undeclared.and_then(|id| self.family_by_id(id));
        let is_column = |name: &str| self.key_part(name).is_none() && self.family(name).is_none() && !name.contains(CopiedColumn::MEMBER);
        for (name, own) in tags.clone().into_iter().chain(self.former_tags()).filter(|(name, _)| is_column(name)) {
            let paths = [&name].into_iter().chain(self.spec.from.get(&name));
            let mut places: Vec<_> = paths.filter_map(|path| undeclared.zip(path.split('.').next())).collect();
            if self.key.is_empty() {
                let column = self.column(&name);
                let families = self.families.iter().filter(|family| column.is_none_or(|column| column.family == family.id));
                places.extend(families.map(|family| (family, column.map_or(name.as_str(), |column| &column.qualifier))));
            }
            for (family, attribute) in places {
                tags.entry([family.column_name(), attribute].join(CopiedColumn::MEMBER)).or_default().extend(own.iter().cloned());
            }
        }
    }
}
