//! Column drops and renames. Both change only metadata, because files hold the ids of columns.
//!
//! A table logs them. Its clones, backups and retired readers still use the old names, and get tags and subjects through that log.

use crate::schema::key_role::PartRole;
use crate::schema::spec::TableSpec;
use crate::schema::table::{FormerColumn, Table};
use crate::value::ValueType;
use crate::{Error, Reason, Result};
use std::collections::{BTreeMap, BTreeSet};

/// The drops and renames that one table can have in its life.
const MAX_FORMER_COLUMNS: usize = 1_600;

impl TableSpec {
    /// The columns that `new` drops or renames, each with its new name.
    #[must_use]
    pub fn column_changes<'a>(&self, new: &'a Self) -> Vec<(&'a str, Option<&'a str>)> {
        let renames = new.renamed_columns.iter().filter(|(name, _)| self.type_of(name).is_none());
        let renames = renames.map(|(name, old)| (old.as_str(), Some(name.as_str())));
        let drops = new.dropped_columns.iter().map(|old| (old.as_str(), None));
        renames.chain(drops).filter(|(old, _)| self.type_of(old).is_some()).collect()
    }

    /// This spec after the drops and renames of `new`, and none of its other changes.
    #[must_use]
    pub fn with_column_changes(&self, new: &Self) -> Self {
        let mut spec = self.clone();
        self.column_changes(new).into_iter().for_each(|(old, name)| spec.change_column(old, name));
        spec
    }

    /// Renames a column wherever the spec names it. Without a new name, removes it together with its indexes.
    pub fn change_column(&mut self, old: &str, new: Option<&str>) {
        move_entry(&mut self.notes, old, new);
        move_entry(&mut self.from, old, new);
        move_entry(&mut self.constraints, old, new);
        move_entry(&mut self.sql_types, old, new);
        self.renamed_columns.remove(old);
        let Some(new) = new else {
            self.columns.retain(|column| column.name != old);
            self.column_order.retain(|name| name != old);
            self.indexes.retain(|index| index.columns.iter().all(|name| name != old));
            self.table_constraints.retain(|rule| rule.columns.iter().all(|name| name != old));
            return;
        };
        let mut names: Vec<&mut String> = self.columns.iter_mut().map(|column| &mut column.name).collect();
        for part in &mut self.key {
            names.push(if let PartRole::Salt(salt) = &mut part.role { &mut salt.column } else { &mut part.name });
        }
        names.extend(
            self.indexes.iter_mut().flat_map(|index| &mut index.columns).chain(&mut self.column_order).chain(&mut self.time_column),
        );
        names.extend(self.table_constraints.iter_mut().flat_map(|rule| &mut rule.columns));
        names.into_iter().filter(|name| name.as_str() == old).for_each(|name| new.clone_into(name));
    }

    /// Checks that a column can be renamed to `new`, or else dropped.
    ///
    /// # Errors
    /// `FailedPrecondition`.
    pub fn check_column_change(&self, old: &str, new: Option<&str>) -> Result<()> {
        let is_nested_and_tagged =
            self.from.get(old).is_some_and(|path| path.contains('.')) && self.notes.get(old).is_some_and(|note| !note.tags.is_empty());
        let why = match new {
            _ if self.type_of(old).is_none() => "it is dropped or renamed twice",
            _ if self.subject.as_ref().is_some_and(|subject| subject.column == old) => {
                "erasures find the rows of this table and of its backups by it"
            }
            None if self.key.iter().any(|part| part.name == old) => "it is part of the key",
            None if self.time_column.as_deref() == Some(old) => "it is the time column",
            None if is_nested_and_tagged => "its tags also mask the object that `from` extracts it from",
            _ => return Ok(()),
        };
        let verb = if new.is_some() { "rename" } else { "drop" };
        let message = format!("cannot {verb} column '{old}' of table '{}', because {why}: keep it, or create another table", self.name);
        Err(Error::refused(message).with_reason(Reason::FeatureNotSupported))
    }
}

fn move_entry<T>(map: &mut BTreeMap<String, T>, old: &str, new: Option<&str>) {
    let entry = map.remove(old);
    map.extend(new.map(str::to_owned).zip(entry));
}

impl Table {
    /// The table after the drops and renames of `spec`.
    pub(super) fn with_column_changes(&self, spec: &TableSpec) -> Result<Self> {
        let mut table = self.clone();
        for (old, new) in self.spec.column_changes(spec) {
            table.spec.check_column_change(old, new)?;
            // Readers of the name would not notice that it has other values.
            if spec.type_of(old).is_some() {
                return Err(Error::refused(format!(
                    "table '{}': '{old}' is renamed and declared again: add it in a later change",
                    self.name
                )));
            }
            let dropped = table.column(old).map(|column| column.id).filter(|_| new.is_none());
            let tags = table.spec.notes.get(old).filter(|_| new.is_none()).map(|note| note.tags.clone()).unwrap_or_default();
            table.change_column(FormerColumn { name: old.to_owned(), renamed_to: new.map(str::to_owned), dropped, tags });
        }
        if table.former_columns.len() > MAX_FORMER_COLUMNS {
            let message = format!("table '{}' has had {MAX_FORMER_COLUMNS} column drops and renames: copy it to a new table", self.name);
            return Err(Error::refused(message).with_reason(Reason::TooManyColumns));
        }
        Ok(table)
    }

    fn change_column(&mut self, change: FormerColumn) {
        self.spec.change_column(&change.name, change.renamed_to.as_deref());
        self.columns.retain(|column| change.renamed_to.is_some() || column.name != change.name);
        for (column, declared) in self.columns.iter_mut().zip(&self.spec.columns).filter(|(column, _)| column.name == change.name) {
            column.name.clone_from(&declared.name);
            column.qualifier.clone_from(declared.qualifier.as_ref().unwrap_or(&declared.name));
        }
        for (part, declared) in self.key.iter_mut().zip(&self.spec.key) {
            (part.name, part.role) = (declared.name.clone(), declared.role.clone());
        }
        self.time_column.clone_from(&self.spec.time_column);
        self.lineage.change_column(&change);
        self.former_columns.push(change);
    }

    /// This copy of `origin`, after the drops and renames that `origin` has had since the copy was made.
    ///
    /// # Errors
    /// `FailedPrecondition` if the copy has had others.
    pub fn with_column_changes_of(&self, origin: &Self) -> Result<Self> {
        let later = origin.former_columns.strip_prefix(self.former_columns.as_slice());
        let later = later.ok_or_else(|| Error::refused("columns of the copy were dropped or renamed: use an unchanged copy"))?;
        let mut table = self.clone();
        later.iter().for_each(|change| table.change_column(change.clone()));
        Ok(table)
    }

    /// This copy's name for a column of its origin, if it has that column with the type `ty`. `changes` is the origin's log.
    #[must_use]
    pub fn column_of_origin(&self, column: &str, ty: ValueType, changes: &[FormerColumn]) -> Option<String> {
        let is_same = |(a, b): &(&FormerColumn, &FormerColumn)| (&a.name, &a.renamed_to) == (&b.name, &b.renamed_to);
        let shared = changes.iter().zip(&self.former_columns).take_while(is_same).count();
        let mut renamed = column;
        for change in changes[shared..].iter().rev() {
            match change.renamed_to.as_deref() {
                Some(new) if new == renamed => renamed = &change.name,
                // The column was added after another one had given up its name.
                Some(_) if change.name == renamed => return None,
                None if change.name == renamed => break,
                _ => {}
            }
        }
        for change in &self.former_columns[shared..] {
            renamed = change.renamed_to.as_deref().filter(|_| change.name == renamed).unwrap_or(renamed);
        }
        // The origin may be a later table of the same name, with an unrelated log.
        [renamed, column].into_iter().find(|name| self.spec.type_of(name) == Some(ty)).map(str::to_owned)
    }

    /// The privacy tags under each name that a column no longer has. A renamed column has those of its successor.
    #[must_use]
    pub fn former_tags(&self) -> BTreeMap<String, BTreeSet<String>> {
        let (mut then, mut all) = (BTreeMap::<&String, &[String]>::new(), BTreeMap::<String, BTreeSet<String>>::new());
        for change in self.former_columns.iter().rev() {
            let tags = match &change.renamed_to {
                Some(new) => then.get(new).copied().or_else(|| Some(self.spec.notes.get(new)?.tags.as_slice())).unwrap_or_default(),
                None => change.tags.as_slice(),
            };
            then.insert(&change.name, tags);
            if !tags.is_empty() {
                all.entry(change.name.clone()).or_default().extend(tags.iter().cloned());
            }
        }
        all
    }

    /// Adds the tags that are recorded under the old names of renamed columns to their new names.
    pub fn follow_renames(&self, tags: &mut BTreeMap<String, BTreeSet<String>>) {
        for change in &self.former_columns {
            if let Some((new, old)) = change.renamed_to.clone().zip(tags.get(&change.name).cloned()) {
                tags.entry(new).or_default().extend(old);
            }
        }
    }
}
