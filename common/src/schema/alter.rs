//! Schema evolution (`ALTER TABLE`): applies a new [`TableSpec`] to a table that may already have rows.
//!
//! Columns can be added, dropped and renamed. Families can be added,
//! decimal columns can gain precision, and GC rules can change. A change that would require
//! rewriting existing rows is rejected, except for a new column type in a table that its source can copy again.

mod columns;

use super::grace::TAKE_BACK;
use super::{Column, ColumnSpec, Family, GcRule, Table, TableSpec};
use crate::ids::{ColumnId, FamilyId};
use crate::value::ValueType;
use crate::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

impl Table {
    /// The table under another spec: it may get columns and families, and other GC rules, and all that concerns new rows may change.
    /// The rows that it has hold nothing in new columns; an attribute that was not declared so far stays among those of its row.
    ///
    /// # Errors
    /// `InvalidArgument` if the spec is not [consistent](TableSpec::check_consistency); `FailedPrecondition` where its rows would have to be written
    /// anew: for another key or time column, and for columns and families that go or become others.
    pub fn redeclared(&self, spec: &TableSpec) -> Result<Self> {
        spec.check_consistency()?;
        self.with_column_changes(spec)?.extended(spec)
    }

    fn extended(&self, spec: &TableSpec) -> Result<Self> {
        check_form(&self.spec, spec).map_err(|e| Error::refused(format!("table '{}': {e}", self.name)))?;
        let families = self.redeclared_families(spec);
        let family_by_name: BTreeMap<&str, &Family> = families.iter().map(|f| (f.name.as_str(), f)).collect();
        let column_by_name: BTreeMap<&str, &Column> = self.columns.iter().map(|c| (c.name.as_str(), c)).collect();
        let mut last = self.last_column_id();
        let mut columns = Vec::with_capacity(spec.columns.len());
        for declared in &spec.columns {
            columns.push(match column_by_name.get(declared.name.as_str()).copied() {
                Some(column) => Column { ty: declared.ty, ..column.clone() },
                None => {
                    last = last.next();
                    Column::of(last, declared, family_by_name.get(declared.family.as_str()).copied())?
                }
            });
        }
        let lineage = Box::new(self.lineage.redeclared(&self.spec, spec));
        Ok(Self { families, columns, lineage, schema_version: self.schema_version.next(), spec: spec.clone(), ..self.clone() })
    }

    /// [`Self::redeclared`] for a table that a source writes, in which a column may take any other type.
    ///
    /// Such a column gets a new id. It is therefore null in existing rows, until the source has copied them again.
    ///
    /// # Errors
    /// As there, also for a new type of the subject column.
    pub fn retyped(&self, spec: &TableSpec) -> Result<Self> {
        let (mut table, mut last) = (self.clone(), self.last_column_id());
        for (column, declared) in table.columns.iter_mut().zip(&mut table.spec.columns) {
            let Some(ty) = spec.type_of(&column.name).filter(|ty| !column.ty.widens_to(*ty)) else { continue };
            if [&self.spec, spec].iter().any(|spec| spec.subject.as_ref().is_some_and(|subject| subject.column == column.name)) {
                return Err(Error::refused(format!(
                    "table '{}': the subject column '{}' cannot become {ty}, as an erasure would miss its rows until they are copied \
                     again: capture the table under a new name",
                    self.name, column.name
                )));
            }
            last = last.next();
            (column.id, column.ty, declared.ty) = (last, ty, ty);
        }
        table.redeclared(spec)
    }

    /// How often [`Self::retyped`] has replaced a column. Each time leaves a gap among the ids.
    #[must_use]
    pub fn retypings(&self) -> u32 {
        self.last_column_id().0.saturating_sub(self.column_ids().count() as u32)
    }

    fn last_column_id(&self) -> ColumnId {
        self.column_ids().max().unwrap_or_default()
    }

    /// The ids of its columns, including the dropped ones.
    fn column_ids(&self) -> impl Iterator<Item = ColumnId> {
        self.columns.iter().map(|column| column.id).chain(self.former_columns.iter().filter_map(|former| former.dropped))
    }

    /// Removes a family, which hides its cells. A later family of the same name gets a new id, and so starts empty.
    ///
    /// # Errors
    /// `NotFound`; `FailedPrecondition` if the table is append-only, or its spec needs the family.
    pub fn drop_family(&mut self, name: &str) -> Result<()> {
        let id = self.family(name).ok_or_else(|| Error::not_found(format!("table '{}' has no family '{name}'", self.name)))?.id;
        let refuse = |reason: &str| Err(Error::refused(format!("cannot drop family '{name}' of table '{}': {reason}", self.name)));
        if self.spec.append_only {
            return refuse("the table is append-only");
        }
        let mut spec = self.spec.clone();
        spec.families.remove(name);
        if spec.family_names().iter().any(|needed| needed == name) || (!self.key.is_empty() && id == self.marker_family()) {
            return refuse("it holds declared columns or attributes; delete its cells instead");
        }
        self.spec = spec;
        self.families.retain(|family| family.id != id);
        self.last_dropped_family = self.last_dropped_family.max(Some(id));
        Ok(())
    }

    /// The existing families with the GC rules of `spec`, followed by its new families.
    fn redeclared_families(&self, spec: &TableSpec) -> Vec<Family> {
        let positions: BTreeMap<&str, usize> = self.families.iter().enumerate().map(|(i, f)| (f.name.as_str(), i)).collect();
        let mut last = self.last_family_id().0;
        let mut families = self.families.clone();
        for name in spec.family_names() {
            let declared = spec.families.get(&name);
            let (gc, hidden) = declared.map_or((GcRule::default(), false), |f| (f.gc.clone().unwrap_or_default(), f.hidden));
            let value_type = spec.family_type(&name);
            if let Some(position) = positions.get(name.as_str()) {
                families[*position].gc = gc;
                families[*position].value_type = value_type;
            } else {
                last += 1;
                families.push(Family { id: FamilyId(last), name, gc, hidden, value_type });
            }
        }
        families
    }
}

/// Columns that get a warning of their own. One more warning counts the rest.
const MAX_WARNED_COLUMNS: usize = 20;

impl TableSpec {
    /// Warnings for a change of this spec to `new`, one for each added column that may hide values of existing rows.
    ///
    /// A declared column is stored under its id and an undeclared one under its name. A change does not rewrite rows, so values
    /// written before the declaration are not in the new column.
    #[must_use]
    pub fn change_warnings(&self, new: &Self) -> Vec<String> {
        let renamed = self.with_column_changes(new);
        let declared: BTreeSet<&str> = renamed.columns.iter().map(|column| column.name.as_str()).collect();
        let families: BTreeSet<String> = self.family_names().into_iter().collect();
        let added = new.columns.iter().filter(|column| !declared.contains(column.name.as_str()));
        let mut warnings = added.filter_map(|column| match self.key.is_empty() {
            true => families.contains(&column.family).then(|| hidden_cells(column)),
            false => self.undeclared_family().map(|family| hidden_attribute(new, column, family)),
        });
        let mut listed: Vec<String> = warnings.by_ref().take(MAX_WARNED_COLUMNS).collect();
        let more = warnings.count();
        listed.extend((more > 0).then(|| format!("the same applies to {more} more new columns")));
        listed.extend(self.column_changes(new).into_iter().map(|(old, name)| match name {
            Some(name) => format!("column '{old}' is renamed to '{name}': writers and readers must use the new name"),
            None => format!("column '{old}' is dropped with its values, which a rollback does not bring back"),
        }));
        let mut shorter = self.family_names().into_iter().filter(|name| !new.gc_rule(name).keeps_all_of(&self.gc_rule(name)));
        listed
            .extend(shorter.next().map(|name| format!("the GC rule of family '{name}' gets stricter: older cells are deleted{TAKE_BACK}")));
        let is_shorter = new.history_length() < self.history_length();
        listed.extend(is_shorter.then(|| format!("the history gets shorter: earlier states are deleted{TAKE_BACK}")));
        listed.extend(self.metrics.as_ref().zip(new.metrics.as_ref()).into_iter().flat_map(|(old, new)| old.change_warnings(new)));
        listed
    }
}

/// The warning for a new column of a table that keeps undeclared attributes in `family`.
fn hidden_attribute(spec: &TableSpec, column: &ColumnSpec, family: &str) -> String {
    let name = &column.name;
    let attribute = spec.from.get(name).filter(|path| !path.contains('.')).unwrap_or(name);
    let cast = if column.ty == ValueType::String { String::new() } else { format!(", cast to {}", column.ty) };
    format!(
        "column '{name}' is null in existing rows, even if they have the attribute '{attribute}'. Row reads hide an attribute that is \
         named like a column. SQL finds old values in {family}->>'{attribute}'{cast}, and new values only in the column: \
         read both with coalesce, also in derived tables, or ingest the old rows again"
    )
}

/// The warning for a new column of a table with raw row keys.
fn hidden_cells(column: &ColumnSpec) -> String {
    let (name, family, qualifier) = (&column.name, &column.family, column.qualifier.as_ref().unwrap_or(&column.name));
    format!(
        "column '{name}' is null in existing rows, even if they have the cell '{family}:{qualifier}'. Such cells stay undeclared \
         attributes of family '{family}': write them again to move them into the column"
    )
}

/// Whether rows of one spec can be read as rows of the other, which has the same name.
fn check_form(old: &TableSpec, new: &TableSpec) -> Result<(), String> {
    let stays =
        |what: &str| Err(format!("its {what} cannot change, as existing rows are stored by it: keep the old one, or create another table"));
    if old.metrics.is_some() != new.metrics.is_some() {
        return Err("`metrics` cannot be added or removed, as samples are stored differently from rows: create another table".into());
    }
    if old.bigtable != new.bigtable {
        let remedy = old.bigtable.as_ref().map_or_else(|| "remove it".to_owned(), |name| format!("write `bigtable: {name}`"));
        return Err(format!("`bigtable` cannot change: {remedy}"));
    }
    if let Some(family) = old.family_names().iter().find(|name| old.family_aggregate(name) != new.family_aggregate(name)) {
        return Err(format!("the aggregate type of family '{family}' cannot change: keep its value_type, or add another family"));
    }
    if old.key != new.key {
        return stays("key");
    }
    if old.time_column != new.time_column {
        return stays("time_column");
    }
    if old.undeclared_family() != new.undeclared_family() {
        return stays("family of undeclared attributes");
    }
    let bound = |c: &ColumnSpec| (c.family.clone(), c.qualifier.clone().unwrap_or_else(|| c.name.clone()));
    let declared: BTreeMap<&String, &ColumnSpec> = new.columns.iter().map(|c| (&c.name, c)).collect();
    for column in &old.columns {
        let name = &column.name;
        match declared.get(name).copied() {
            None => {
                return Err(format!(
                    "column '{name}' cannot be removed, as existing rows may use it: declare it again, or list it in dropped_columns"
                ));
            }
            Some(other) if !column.ty.widens_to(other.ty) => {
                let (was, is) = (column.ty, other.ty);
                return Err(format!("column '{name}' is of type {was} and cannot become {is}: declare another column"));
            }
            Some(same) if bound(same) == bound(column) => {}
            Some(_) => return Err(format!("column '{name}' cannot change its family or qualifier: declare another column")),
        }
    }
    let kept: BTreeSet<String> = new.family_names().into_iter().collect();
    match old.family_names().iter().find(|name| !kept.contains(*name)) {
        Some(gone) => Err(format!("family '{gone}' cannot be removed, as existing rows may use it: declare it again")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TableId;
    use crate::schema::TableKind;
    use serde_json::{Value, json};

    fn spec(more: Value) -> TableSpec {
        let mut whole = json!({"name": "raw.a", "key": [{"n": "int64"}], "columns": {"a": "string", "b": "int64"}, "lateness": "1h"});
        for (key, value) in more.as_object().unwrap() {
            whole[key] = value.clone();
        }
        serde_json::from_value(whole).unwrap()
    }

    fn table() -> Table {
        Table::create(TableId(7), TableKind::Raw, spec(json!({}))).unwrap()
    }

    #[test]
    fn what_has_an_id_keeps_it() {
        let (old, gc) = (table(), json!({"max_versions": 3}));
        let columns = json!([{"name": "c", "type": "json"}, {"name": "b", "type": "int64"}, {"name": "a", "type": "string"},
            {"name": "d", "type": "string", "family": "log"}]);
        let wanted = spec(json!({"columns": columns, "lateness": "2h", "families": {"log": {"gc": gc}}}));
        let new = old.redeclared(&wanted).unwrap();
        let ids: Vec<_> = new.columns.iter().map(|c| (c.name.as_str(), c.id.0)).collect();
        assert_eq!(ids, [("c", 3), ("b", 2), ("a", 1), ("d", 4)]);
        assert_eq!(new.families[..old.families.len()], old.families[..]);
        let log = new.family("log").unwrap();
        assert_eq!((log.id, &log.gc), (new.column("d").unwrap().family, &GcRule::MaxVersions(3)));
        assert!(new.schema_version > old.schema_version && new.spec == wanted && new.id == old.id);
    }

    #[test]
    fn a_retyped_column_gets_a_new_id() {
        let wanted = spec(json!({"columns": {"a": "timestamp", "b": "int64", "c": "bool"}}));
        let new = table().retyped(&wanted).unwrap();
        assert_eq!(new.columns.iter().map(|c| c.id.0).collect::<Vec<_>>(), [3, 2, 4]);
        assert_eq!((table().retypings(), new.retypings(), new.retyped(&wanted).unwrap().retypings()), (0, 1, 1));
        let subject = spec(json!({"columns": {"a": "int64", "b": "int64"}, "subject": {"column": "a", "kind": "user"}}));
        assert!(table().retyped(&subject).unwrap_err().message.contains("subject column"));
    }

    #[test]
    fn the_id_of_a_dropped_family_is_not_reused() {
        let with_log = spec(json!({"families": {"log": {}}}));
        let mut table = table().redeclared(&with_log).unwrap();
        let dropped = table.family("log").unwrap().id;
        table.drop_family("log").unwrap();
        assert!(table.family("log").is_none() && table.last_family_id() == dropped);
        assert!(table.redeclared(&with_log).unwrap().family("log").unwrap().id > dropped);
        assert!(table.drop_family("data").is_err() && table.drop_family("attrs").is_err());
    }

    #[test]
    fn a_new_column_warns_if_it_may_hide_an_attribute() {
        let wider =
            |more: Value| TableSpec { columns: spec(json!({"columns": {"a": "string", "b": "int64", "c": "bool"}})).columns, ..spec(more) };
        let warnings = |more: Value| spec(more.clone()).change_warnings(&wider(more)).join("\n");
        assert!(warnings(json!({})).contains("attrs->>'c', cast to bool"));
        assert!(warnings(json!({"from": {"c": "old"}, "undeclared": "rest"})).contains("rest->>'old'"));
        assert!(warnings(json!({"key": []})).contains("'data:c'"));
        assert_eq!(warnings(json!({"undeclared": "none"})), "");
        assert!(spec(json!({})).change_warnings(&spec(json!({"lateness": "2h"}))).is_empty());
    }

    #[test]
    fn what_rows_lie_by_stays() {
        for (more, says) in [
            (json!({"key": [{"n": "string"}]}), "its key cannot change"),
            (json!({"key": [{"n": "int64"}, {"at": "timestamp"}], "time_column": "at"}), "its key cannot change"),
            (json!({"undeclared": "none"}), "undeclared attributes cannot change"),
            (json!({"columns": {"a": "string"}}), "column 'b' cannot be removed"),
            (json!({"columns": {"a": "string", "b": "float64"}}), "of type int64 and cannot become float64"),
            (json!({"columns": [{"name": "a", "type": "string", "qualifier": "x"}, {"name": "b", "type": "int64"}]}), "or qualifier"),
        ] {
            let e = table().redeclared(&spec(more)).unwrap_err();
            assert!(e.message.starts_with("table 'raw.a': ") && e.message.contains(says), "{e}");
        }
        let wrong = spec(json!({"lateness": "soon"}));
        assert!(table().redeclared(&wrong).unwrap_err().message.contains("lateness"));
    }

    #[test]
    fn a_decimal_may_gain_precision_at_the_same_scale() {
        let with = |ty: &str| spec(json!({"columns": {"a": ty}}));
        let old = Table::create(TableId(7), TableKind::Raw, with("decimal(12,2)")).unwrap();
        let new = old.redeclared(&with("decimal(38,2)")).unwrap();
        assert_eq!((new.columns[0].id, new.columns[0].ty.to_string().as_str()), (old.columns[0].id, "decimal(38,2)"));
        for other in ["decimal(11,2)", "decimal(14,3)"] {
            assert!(old.redeclared(&with(other)).unwrap_err().message.contains(&format!("cannot become {other}")));
        }
    }
}
