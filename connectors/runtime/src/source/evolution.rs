//! Schema evolution: compares a source table with its file and with its last known columns. It is a pure function.
//!
//! The result is the columns to add, whether to copy the table again, or an incompatible change.

use super::binding::{Binding, Place, bind};
use common::schema::{ColumnSpec, DATA_FAMILY, Table, TableSpec};
use common::value::ValueType;
use connector_api::{Failure, Layout, Result, SourceColumn};
use protocol::connectors::source::{ColumnRule, Conversion, NewColumns, TableRules};
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The columns of a source table when it was last compared, by name.
pub(super) type KnownColumns = BTreeMap<String, KnownColumn>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct KnownColumn {
    role: Role,
    ty: ValueType,
    revision: String,
    /// A hash of how its values are stored. `None` if they are not.
    usage: Option<String>,
    #[serde(default)]
    id: Option<String>,
    /// Its index in the layout.
    #[serde(default)]
    pub place: usize,
    /// Whether any part of it is left out, hashed or tagged.
    #[serde(default)]
    pub is_private: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Role {
    Declared,
    /// Stored under its own name, without being in the file.
    Added,
    Excluded,
    /// Left out by `new_columns: ignore`.
    Ignored,
    /// Removed from the file. It is not added again, because it may have been hashed.
    Retired,
}

/// The inputs of a comparison.
pub(super) struct Schemas<'a> {
    pub table: &'a Table,
    pub rules: &'a TableRules,
    pub layout: &'a Layout,
    pub new_columns: NewColumns,
    pub hash_key: Option<&'a hmac::Key>,
}

pub(super) struct Evolution {
    /// The table's spec with the added columns.
    pub spec: TableSpec,
    /// The file's rules with the added columns.
    pub rules: TableRules,
    pub columns: KnownColumns,
    /// Whether stored rows may differ from what a snapshot would give.
    pub needs_copy: bool,
}

/// The source columns or paths of a table's key parts.
pub(super) fn key_origins(table: &Table, rules: &TableRules) -> Vec<String> {
    table.spec.unsalted_key().filter_map(|part| rules.columns.get(&part.name)).map(|rule| rule.from.clone()).collect()
}

impl Schemas<'_> {
    pub fn evolve(&self, known: &KnownColumns) -> Result<Evolution> {
        self.evolve_with(known, &|known, present| known != present)
    }

    /// `is_rewritten` compares a column's known and present revision.
    pub fn evolve_with(&self, known: &KnownColumns, is_rewritten: &dyn Fn(&str, &str) -> bool) -> Result<Evolution> {
        self.compare(known, is_rewritten).map_err(|message| Failure::incompatible(message).context(&self.table.name))
    }

    fn compare(&self, known: &KnownColumns, is_rewritten: &dyn Fn(&str, &str) -> bool) -> Result<Evolution, String> {
        self.check_missing(known)?;
        self.check_key()?;
        let roles = self.layout.columns.iter().map(|column| self.role(column, known)).collect::<Result<Vec<_>, _>>()?;
        self.check_hidden_rename(&roles, known)?;
        let (mut spec, mut rules) = (self.table.spec.clone(), self.rules.clone());
        for (column, _) in self.layout.columns.iter().zip(&roles).filter(|(_, role)| **role == Role::Added) {
            add_column(column, &mut spec, &mut rules)?;
        }
        let table = spec.check().and_then(|()| self.table.redeclared(&spec)).map_err(|e| format!("{e}; exclude the new column"))?;
        let (bindings, mut columns) = (bind(&table, &rules, self.layout), KnownColumns::new());
        check_key_is_whole(&table, &bindings)?;
        let mut needs_copy = known.iter().any(|(name, old)| old.usage.is_some() && !self.has(name));
        for (at, (column, role)) in self.layout.columns.iter().zip(roles).enumerate() {
            let readers: Vec<_> = bindings.iter().filter(|binding| binding.place.column == at).collect();
            let is_private = !matches!(role, Role::Declared | Role::Added)
                || readers.iter().any(|reader| reader.is_private || !reader.removals.private.is_empty());
            let (id, revision) = (column.id.clone(), column.revision.clone());
            let new = KnownColumn { role, ty: column.ty, revision, usage: self.usage(&readers), id, place: at, is_private };
            needs_copy |= match known.get(&column.name) {
                None => new.usage.is_some() && column.backfilled,
                Some(old) if old.usage != new.usage => true,
                Some(old) if old.ty != new.ty => check_types(&table, column, &readers).map(|()| new.usage.is_some())?,
                Some(old) => new.usage.is_some() && old.revision != new.revision && is_rewritten(&old.revision, &new.revision),
            };
            columns.insert(column.name.clone(), new);
        }
        Ok(Evolution { spec, rules, columns, needs_copy })
    }

    fn has(&self, name: &str) -> bool {
        Place::find(self.layout, name).is_some()
    }

    fn check_missing(&self, known: &KnownColumns) -> Result<(), String> {
        if let Some((name, rule)) = self.rules.columns.iter().find(|(_, rule)| !self.has(&rule.from)) {
            return Err(format!("the source has no column '{}': remove '{name}' from the source file, or correct its `from`", rule.from));
        }
        let is_mentioned = |name: &String| self.rules.exclude.contains(name) || self.rules.columns.contains_key(name);
        if let Some((name, _)) = known.iter().find(|(name, old)| old.role == Role::Added && !self.has(name) && !is_mentioned(name)) {
            return Err(format!("column '{name}' was dropped or renamed at the source: add it to `exclude` to continue without it"));
        }
        // An exclusion that stops matching would let private values through, under another name or as text.
        let was_known = |name: &str| known.get(name).is_some_and(|old| old.role == Role::Excluded);
        let has_new = self.layout.columns.iter().any(|column| !known.contains_key(&column.name));
        let is_in_column = |name: &str| name.split_once('.').is_some_and(|(column, _)| self.has(column));
        match self
            .rules
            .exclude
            .iter()
            .find(|name| !self.has(name) && (known.is_empty() || (has_new && was_known(name)) || is_in_column(name)))
        {
            Some(name) => Err(format!("`exclude` has '{name}', which is no column or JSON path at the source: correct or remove it")),
            None => Ok(()),
        }
    }

    /// A renamed column keeps its place. If its old name is used again, it looks like a new column in front of a known one.
    fn check_hidden_rename(&self, roles: &[Role], known: &KnownColumns) -> Result<(), String> {
        let hashes = self.rules.columns.values().any(|rule| rule.hash);
        let has_private = hashes || !self.rules.exclude.is_empty() || roles.contains(&Role::Retired);
        let is_new = |column: &SourceColumn| !known.contains_key(&column.name);
        let mut inner = self.layout.columns.iter().zip(roles).rev().skip_while(|(column, _)| is_new(column));
        match inner.find(|(column, role)| has_private && **role == Role::Added && is_new(column)) {
            Some((column, _)) => Err(format!("the new column '{}' may be a renamed private one: declare or exclude it", column.name)),
            None => Ok(()),
        }
    }

    fn check_key(&self) -> Result<(), String> {
        let (declared, actual) = (key_origins(self.table, self.rules), &self.layout.key);
        if actual.is_empty() || BTreeSet::from_iter(&declared) == BTreeSet::from_iter(actual) {
            return Ok(());
        }
        let (declared, actual) = (declared.join(", "), actual.join(", "));
        Err(format!("the key is ({actual}) at the source, and ({declared}) in the file: declare the source's key, under a new table name"))
    }

    fn role(&self, column: &SourceColumn, known: &KnownColumns) -> Result<Role, String> {
        let name = &column.name;
        Ok(match (known.get(name).map(|old| old.role), self.new_columns) {
            _ if self.rules.exclude.contains(name) => Role::Excluded,
            _ if self.rules.columns.values().any(|rule| rule.from == *name) => Role::Declared,
            (Some(Role::Declared | Role::Retired), _) => Role::Retired,
            (Some(Role::Added), _) | (_, NewColumns::Add) => Role::Added,
            (_, NewColumns::Ignore) => Role::Ignored,
            (_, NewColumns::Pause) => return Err(format!("the source has the undeclared column '{name}': declare or exclude it")),
        })
    }

    fn usage(&self, readers: &[&Binding]) -> Option<String> {
        let key_id = |binding: &Binding| self.hash_key.filter(|_| binding.hash).map(|key| hex::encode(hmac::sign(key, b"")));
        let mut described: Vec<_> = readers.iter().map(|b| json!([b.name, b.ty, b.place.path, b.removals, key_id(b)])).collect();
        // The hash is stored, and a change of it copies the table again. An exact conversion therefore adds nothing.
        described.extend(readers.iter().filter(|b| b.conversion != Conversion::default()).map(|b| json!([b.name, b.conversion])));
        let digest = digest::digest(&digest::SHA256, json!(described).to_string().as_bytes());
        (!readers.is_empty()).then(|| hex::encode(&digest.as_ref()[..8]))
    }
}

/// Fails if a private column may now be stored under the rules of another name, and the file has not changed those rules.
///
/// A column is recognized by its id, or else by its rank among the names that both sides have.
pub(super) fn check_renames(old: &KnownColumns, new: &KnownColumns) -> Result<()> {
    let by_rank: BTreeMap<_, _> = shared_names(new, old).into_iter().zip(shared_names(old, new)).collect();
    let by_id: BTreeMap<_, _> = old.iter().filter_map(|(name, column)| Some((column.id.as_ref()?, name))).collect();
    for (name, column) in new.iter().filter(|(_, column)| column.usage.is_some()) {
        let former = column.id.as_ref().map_or(by_rank.get(name), |id| by_id.get(id)).copied();
        let has_same_rules = |known: &KnownColumn| known.usage == column.usage && known.is_private == column.is_private;
        if let Some(former) = former.filter(|former| *former != name && old[*former].is_private)
            && old.get(name).map_or(column.role == Role::Added, has_same_rules)
        {
            return Err(Failure::incompatible(format!(
                "column '{name}' has taken the place of the private column '{former}': exclude, hash or tag it, \
                 or run `stele source resnapshot` to store it as the file says"
            )));
        }
    }
    Ok(())
}

/// Fails after the rename of a private column, until another column has become private. Later renames may have given it any name.
pub(super) fn check_logged_rename(renamed: &str, old: &KnownColumns, new: &KnownColumns) -> Result<()> {
    let is_newly_private = |name: &String, column: &KnownColumn| {
        column.is_private && column.role != Role::Ignored && old.get(name).is_none_or(|old| !old.is_private || old.usage != column.usage)
    };
    if new.iter().any(|(name, column)| is_newly_private(name, column)) {
        return Ok(());
    }
    Err(Failure::incompatible(format!(
        "the private column '{renamed}' was renamed at the source: exclude, hash or tag its new name, \
         or run `stele source resnapshot` to store the table as the file says"
    )))
}

/// Whether both have the same columns in the same places, whatever their revisions.
pub(super) fn has_same_shape(a: &KnownColumns, b: &KnownColumns) -> bool {
    let is_same = |a: &KnownColumn, b: &KnownColumn| *a == KnownColumn { revision: a.revision.clone(), ..b.clone() };
    a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| is_same(a, b))
}

/// Whether a private column was stored under other rules.
pub(super) fn changes_private(old: &KnownColumns, new: &KnownColumns) -> bool {
    new.iter().any(|(name, column)| column.is_private && old.get(name).is_some_and(|old| old.usage.is_some() && old.usage != column.usage))
}

/// The names that `other` has too, in the order of `columns`.
fn shared_names<'a>(columns: &'a KnownColumns, other: &KnownColumns) -> Vec<&'a String> {
    let mut names: Vec<_> = columns.keys().filter(|name| other.contains_key(*name)).collect();
    names.sort_by_key(|name| columns[*name].place);
    names
}

fn add_column(column: &SourceColumn, spec: &mut TableSpec, rules: &mut TableRules) -> Result<(), String> {
    let SourceColumn { name, ty, .. } = column;
    if rules.columns.insert(name.clone(), ColumnRule::plain(name)).is_some() {
        return Err(format!("the name of the source's column '{name}' is taken: declare it under another name, or exclude it"));
    }
    match spec.type_of(name) {
        None => spec.columns.push(ColumnSpec { name: name.clone(), ty: *ty, family: DATA_FAMILY.into(), qualifier: None }),
        Some(stored) if holds(stored, *ty) => {}
        Some(stored) => return Err(changed_type(column, name, stored)),
    }
    Ok(())
}

fn check_key_is_whole(table: &Table, bindings: &[Binding]) -> Result<(), String> {
    match bindings.iter().find(|binding| table.key_part(&binding.name).is_some() && !binding.removals.private.is_empty()) {
        Some(Binding { name, .. }) => {
            Err(format!("key part '{name}' has a private path, and would not be unique without it: hash '{name}'"))
        }
        None => Ok(()),
    }
}

fn check_types(table: &Table, column: &SourceColumn, readers: &[&Binding]) -> Result<(), String> {
    let Some(binding) = readers.iter().find(|binding| !holds(binding.ty, column.ty) && !binding.conversion.sets_null) else {
        return Ok(());
    };
    let is_subject = table.spec.subject.as_ref().is_some_and(|subject| subject.column == binding.name);
    if binding.is_key || (!binding.ty.widens_to(column.ty) && (is_subject || table.time_column.as_ref() == Some(&binding.name))) {
        let SourceColumn { name, ty, .. } = column;
        return Err(format!("column '{name}' has become {ty} at the source: declare the table with that type, under a new table name"));
    }
    Err(changed_type(column, &binding.name, binding.ty))
}

fn holds(stored: ValueType, source: ValueType) -> bool {
    source.widens_to(stored) || stored == ValueType::String
}

fn changed_type(SourceColumn { name, ty, .. }: &SourceColumn, stored_name: &str, stored: ValueType) -> String {
    format!("column '{name}' has become {ty} at the source, and is stored as {stored}: declare '{stored_name}' as {ty} in the source file")
}
