//! Policy inheritance: a table goes in, and the tags and the row condition that reach it through lineage come out.
//!
//! Nothing is copied into tables when they are built. A new tag or row policy therefore applies at once to all descendants, and
//! no rebuild, promotion or restore can lose it. What a table has [kept](access_policy::Kept) applies in addition.

use super::definitions::{Decoded, Definitions};
use access_policy::{Condition, Literal, Operator, Privileges, Tags, implies};
use common::ids::TableId;
use common::predicate::Comparison;
use common::schema::{CopySource, Table, TableKind};
use derived::Artifact;
use derived::analysis::lineage::ColumnRef;
use protocol::catalog::Catalog;
use protocol::environment::split;
use protocol::environment::undo::DroppedOrigin;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The prefix of the dead-letter tables. An underscore follows for those of exports.
const DEAD_LETTERS: &str = "dead_letters.";

/// The policies that reach one table.
#[derive(Clone, Debug, Default)]
pub(super) struct Protection {
    /// A view has none, because the scans of its inputs apply the masks.
    pub tags: Tags,
    /// `None` if hidden rows cannot be separated from visible ones.
    pub rows: Option<Condition>,
}

/// A traversal of lineage for one principal.
pub(super) struct Inheritance<'a> {
    pub catalog: &'a Catalog,
    pub definitions: &'a Definitions,
    pub privileges: &'a Privileges,
    pub known: &'a mut HashMap<TableId, Protection>,
}

impl<'a> Inheritance<'a> {
    /// Visits the ancestors of `table` first. It does not recurse, because a chain of tables can be long.
    pub fn of(&mut self, table: &'a Table) -> Protection {
        let (mut pending, mut entered) = (vec![(table, None)], HashSet::new());
        while let Some((next, writers)) = pending.pop() {
            if let Some(writers) = writers {
                let protection = self.combine(next, writers, &next.lineage.sources);
                self.known.insert(next.id, protection);
            } else if !self.known.contains_key(&next.id) && entered.insert(next.id) {
                let writers = self.writers(next);
                pending.push((next, Some(writers.clone())));
                for writer in writers.iter().flatten() {
                    pending.extend(writer.input_names().filter_map(|name| writer.input(self.catalog, name)).map(|input| (&**input, None)));
                }
            }
        }
        self.known.get(&table.id).cloned().unwrap_or_default()
    }

    /// The definitions whose rows a table may hold. `None` if one of them does not decode.
    pub fn writers(&self, table: &Table) -> Option<Vec<Arc<Decoded>>> {
        if table.kind != TableKind::Derived {
            return Some(Vec::new());
        }
        let current = self.definitions.get(self.catalog, &table.name)?;
        let keeps_rows = current.artifact.keeps_earlier_rows();
        if table.spec.is_view() || !holds_earlier_rows(self.catalog, table, &current.artifact) {
            return Some(vec![current]);
        }
        // A table that is changed in place, or starts as a clone of production's, serves the earlier rows meanwhile.
        let plain = split(&table.name).1;
        let retired = self.catalog.retired.values().filter(|old| old.table == table.id || (keeps_rows && split(&old.name).1 == plain));
        let production = self.catalog.definitions.get(&plain).filter(|_| !self.catalog.retired.contains_key(&table.name));
        let earlier = retired.chain(production).filter(|other| other.name != table.name);
        earlier.map(|other| self.definitions.get(self.catalog, &other.name)).chain([Some(current)]).collect()
    }

    fn combine(&self, table: &Table, writers: Option<Vec<Arc<Decoded>>>, sources: &[CopySource]) -> Protection {
        let Some(writers) = writers else {
            return Protection { tags: Tags::new(), rows: self.privileges.is_admin().then_some(Condition::TRUE) };
        };
        let names: Vec<_> = [&table.name].into_iter().chain(&table.origins).map(|name| split(name).1).collect();
        let mut tags = Tags::new();
        for relative in names.iter().filter_map(|name| self.catalog.table(name)).filter(|relative| relative.id != table.id) {
            self.add_declared_tags(relative, &mut tags);
            relative.former_tags().iter().for_each(|(column, more)| add(&mut tags, column, more));
        }
        let own_rows = self.own_rows(table);
        if table.spec.is_view() {
            return Protection { tags: Tags::new(), rows: own_rows.or(Some(Condition::TRUE)) };
        }
        let kept = self.privileges.stored().kept.tables.get(&table.id);
        let current = self.definitions.get(self.catalog, &table.name);
        let holds_earlier = current.is_some_and(|current| holds_earlier_rows(self.catalog, table, &current.artifact));
        let earlier = self.privileges.stored().kept.earlier.get(&names[0]).filter(|_| holds_earlier);
        kept.iter().chain(&earlier).flat_map(|kept| &kept.tags).for_each(|(column, more)| add(&mut tags, column, more));
        table.follow_renames(&mut tags);
        self.add_declared_tags(table, &mut tags);
        // Readers may still hold the values of a column under its old name.
        table
            .former_tags()
            .iter()
            .filter(|(name, _)| table.spec.type_of(name).is_none())
            .for_each(|(name, more)| add(&mut tags, name, more));
        writers.iter().for_each(|writer| self.add_lineage_tags(writer, &mut tags));
        let sources = sources.iter().filter(|_| holds_earlier || table.kind == TableKind::Raw);
        let copied = sources.map(|source| (source, self.add_copied(table, source, &mut tags)));
        let copied_rows: Vec<_> = copied.filter(|(source, _)| !self.overrides(table, source)).map(|(_, rows)| rows).collect();
        add_container_tags(table, &mut tags);
        table.add_attribute_tags(&mut tags);
        let earlier_rows = earlier.and_then(|earlier| earlier.rows.as_ref()).map(|rules| Some(self.privileges.kept_rows(rules)));
        let inherited = || {
            let letters = Some(self.visible_letters(table, &names));
            all(writers.iter().map(|writer| self.inherited_rows(writer)).chain(earlier_rows).chain([letters]))
        };
        let rows = all([own_rows.or_else(inherited)].into_iter().chain(copied_rows));
        let Some(rules) = kept.and_then(|kept| kept.rows.as_ref()) else { return Protection { tags, rows } };
        // The policy of the name may be written for the columns of the table's successor.
        let fits =
            |rows: &Condition| rows.renamed(&|column| table.arrow_schema().index_of(column).ok().map(|_| column.to_owned())).is_some();
        let rows = rows.map(|rows| Condition::all(Some(rows).filter(fits).into_iter().chain([self.privileges.kept_rows(rules)])));
        Protection { tags, rows }
    }

    /// The rows that the policy of a table's name shows, or else that of its origin.
    fn own_rows(&self, table: &Table) -> Option<Condition> {
        let mut origins = table.dropped.iter().map(|dropped| &dropped.name).chain(&table.origins);
        self.privileges.rows(&split(&table.name).1).or_else(|| origins.find_map(|origin| self.privileges.rows_of_copy(&split(origin).1)))
    }

    /// Whether the row policy of a table replaces that of a source. The policy of a clone's origin covers only that origin's own sources.
    fn overrides(&self, table: &Table, source: &CopySource) -> bool {
        let is_same = |other: &CopySource| other.table == source.table && (source.table.is_some() || other.name == source.name);
        let mut origins = table.origins.iter().filter_map(|origin| self.catalog.table(origin)).filter(|origin| origin.id != table.id);
        self.privileges.rows(&split(&table.name).1).is_some()
            || table.dropped.as_ref().is_some_and(|dropped| self.privileges.rows_of_copy(&dropped.name).is_some())
            || origins.any(|origin| self.privileges.rows_of_copy(&origin.name).is_some() && origin.lineage.sources.iter().any(is_same))
    }

    /// No row policy or column grant can judge the payload of a dead letter, so the letters of such a table are hidden.
    fn visible_letters(&self, table: &Table, names: &[String]) -> Condition {
        let connector = names.iter().find_map(|name| name.strip_prefix(DEAD_LETTERS)).filter(|_| table.key_part("table_name").is_some());
        let other_than =
            |name: &String| Condition::Column("table_name".into(), Operator::Compare(Comparison::NotEq, Literal::Text(name.clone())));
        match connector {
            None => Condition::TRUE,
            // An exported table may inherit any row policy.
            Some(export) if export.starts_with('_') && self.privileges.has_hidden_rows() => Condition::FALSE,
            Some(_) => Condition::all(self.privileges.partly_hidden_tables().into_iter().map(other_than)),
        }
    }

    /// The protection of a source without what it inherits, for which its copies have further edges.
    pub fn of_source(&self, source: &CopySource) -> Protection {
        let stored = source.table.and_then(|id| self.catalog.tables.stored(id));
        let Some(table) = stored.or_else(|| self.catalog.table(&source.name)) else {
            let dropped = self.catalog.record(&DroppedOrigin::key(&source.name)).and_then(|record| record.parse::<DroppedOrigin>().ok());
            return Protection {
                tags: dropped.unwrap_or_default().tags,
                rows: self.privileges.rows_of_copy(&source.name).or(Some(Condition::TRUE)),
            };
        };
        let Protection { mut tags, rows } = self.combine(table, Some(Vec::new()), &[]);
        table.former_columns.iter().for_each(|former| add(&mut tags, &former.name, &former.tags));
        let kept = self.privileges.rows_of_copy(&source.name).filter(|_| stored.is_none());
        Protection { tags, rows: rows.map(|rows| Condition::all(kept.into_iter().chain([rows]))) }
    }

    /// Whether the rows of `source` came through another one of `all` that has its own row policy.
    pub fn is_overridden(&self, source: &CopySource, all: &[CopySource]) -> bool {
        let has_policy = |other: &CopySource| match other.table.and_then(|id| self.catalog.tables.stored(id)) {
            Some(table) => self.overrides(table, source),
            None => self.privileges.rows_of_copy(&other.name).is_some(),
        };
        all.iter().filter(|other| other.table.is_some_and(|id| source.through.contains(&id))).any(has_policy)
    }

    /// Adds the tags that a copy inherits from one source, and returns the rows that this source lets it show.
    fn add_copied(&self, copy: &Table, source: &CopySource, tags: &mut Tags) -> Option<Condition> {
        let (mut source, stored) = (source.clone(), source.table.and_then(|id| self.catalog.tables.stored(id)));
        stored.iter().for_each(|table| source.follow(table));
        let protection = self.of_source(&source);
        for (name, column) in source.columns.iter().filter(|(name, _)| !copy.lineage.untagged.contains(*name)) {
            add(tags, name, column.tags_in(&protection.tags).iter().chain(column.tags.iter().filter(|_| stored.is_none())));
        }
        let visible = self.privileges.bound(protection.rows.clone()?);
        let is_visible = |copied: &String| implies(&serde_json::from_str(copied).unwrap_or(Condition::TRUE), &visible);
        if source.filters.iter().all(is_visible) || self.is_overridden(&source, &copy.lineage.sources) {
            return Some(Condition::TRUE);
        }
        protection.rows?.renamed(&|column| source.carriers.get(column).cloned())
    }

    fn add_declared_tags(&self, table: &Table, tags: &mut Tags) {
        table.spec.notes.iter().for_each(|(column, note)| add(tags, column, &note.tags));
        if let Some(decoded) = self.definitions.get(self.catalog, &table.name) {
            decoded.artifact.columns.iter().for_each(|column| add(tags, &column.name, &column.tags));
        }
    }

    /// Repeats until nothing changes, because a table that reads itself can move values between its columns.
    fn add_lineage_tags(&self, writer: &Decoded, tags: &mut Tags) {
        writer.artifact.columns.iter().for_each(|column| add(tags, &column.name, &column.tags));
        loop {
            let before = tags.clone();
            self.inherited_tags(writer, &before).iter().for_each(|(column, more)| add(tags, column, more));
            if *tags == before {
                return;
            }
        }
    }

    fn inherited_tags(&self, writer: &Decoded, own: &Tags) -> Tags {
        let (artifact, mut tags) = (&writer.artifact, Tags::new());
        let dropped = self.dropped_inputs(writer);
        for column in artifact.columns.iter().filter(|column| !artifact.untagged.iter().any(|(name, _)| *name == column.name)) {
            for source in &column.from {
                let input =
                    if source.table == artifact.name { Some(own) } else { self.input(writer, &source.table).map(|input| &input.tags) };
                if let Some(input) = input.filter(|input| !input.is_empty()) {
                    add(&mut tags, &column.name, &writer.read_of(self.catalog, &column.name, source).tags_in(input));
                }
                add(&mut tags, &column.name, dropped.get(&source.table).and_then(|input| input.get(&source.column)).into_iter().flatten());
            }
        }
        tags
    }

    /// The last tags of the raw tables that were dropped after their reader was retired. The name may have a new table by now.
    fn dropped_inputs<'w>(&self, writer: &'w Decoded) -> HashMap<&'w String, Tags> {
        let Some(since) = writer.retired_at() else { return HashMap::new() };
        let record = |name: &str| self.catalog.record(&DroppedOrigin::key(name)).filter(|record| record.written_at >= since);
        writer.input_names().filter_map(|name| Some((name, record(name)?.parse::<DroppedOrigin>().ok()?.tags))).collect()
    }

    fn inherited_rows(&self, writer: &Decoded) -> Option<Condition> {
        let of_input = |name: &String| {
            // The input of a retired table may be gone, and its lineage with it.
            let Some(input) = self.input(writer, name) else { return (!self.privileges.has_hidden_rows()).then_some(Condition::TRUE) };
            input.rows.as_ref()?.renamed(&|column| {
                let source = ColumnRef { table: name.clone(), column: column.to_owned() };
                if writer.artifact.reads_itself() { None } else { self.definitions.carriers(self.catalog, writer, &[source])?.pop()? }
            })
        };
        all(writer.input_names().map(of_input))
    }

    fn input(&self, writer: &Decoded, name: &str) -> Option<&Protection> {
        self.known.get(&writer.input(self.catalog, name)?.id)
    }
}

/// Whether a derived table may hold rows that an earlier definition than `current` has computed.
#[must_use]
pub fn holds_earlier_rows(catalog: &Catalog, table: &Table, current: &Artifact) -> bool {
    current.keeps_earlier_rows() || catalog.published(table.id).is_some_and(|state| !state.forced.intersect(&state.windows).is_empty())
}

/// A column that `from` extracts from a nested object is also stored inside that object.
fn add_container_tags(table: &Table, tags: &mut Tags) {
    for (column, path) in &table.spec.from {
        let Some(((root, _), own)) = path.split_once('.').zip(tags.get(column).cloned()) else { continue };
        let path_of = |name: &String| table.spec.from.get(name).unwrap_or(name).clone();
        let containers: Vec<_> = table.columns.iter().filter(|other| path.starts_with(&format!("{}.", path_of(&other.name)))).collect();
        containers.iter().for_each(|container| add(tags, &container.name, &own));
        if let Some(family) = table.spec.undeclared_family().filter(|_| !containers.iter().any(|other| path_of(&other.name) == root)) {
            add(tags, family, &own);
        }
    }
}

/// The rows that each of the policies shows.
fn all(rows: impl Iterator<Item = Option<Condition>>) -> Option<Condition> {
    rows.collect::<Option<Vec<_>>>().map(Condition::all)
}

fn add<'a>(tags: &mut Tags, column: &str, more: impl IntoIterator<Item = &'a String>) {
    for tag in more {
        tags.entry(column.to_owned()).or_default().insert(tag.clone());
    }
}
