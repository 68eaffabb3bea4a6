//! Lineage of SQL copies: the tables that a statement has read go in, and the new [`Lineage`] of its target comes out.
//!
//! The sources of each table that was read are added too. Reads thus follow no chain of copies, which may have cycles and gaps.

use super::caller::Caller;
use super::decisions::Decisions;
use super::definitions::Decoded;
use super::inheritance::{Inheritance, Protection};
use access_policy::{Condition, Privileges};
use common::schema::temporary::is_temporary;
use common::schema::{CopiedColumn, CopySource, FormerColumn, Lineage, Table, TableKind};
use common::{Error, Reason, Result};
use derived::Artifact;
use derived::analysis::lineage::ColumnRef;
use protocol::environment::split;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The sources of one table. Every catalog has them.
const MAX_SOURCES: usize = 1_000;
/// With more sources, those that were dropped are merged.
const COMPACTION_THRESHOLD: usize = 32;
/// With more row conditions of authors, all rows of a source count as copied.
const MAX_FILTERS: usize = 16;
/// The columns of one source whose carriers are searched. Each costs a traversal of the plan.
pub(crate) const MAX_CARRIERS: usize = 200;

/// The [`CopySource::filters`] of an unrestricted read.
#[must_use]
pub fn all_rows() -> BTreeSet<String> {
    filter(&Condition::TRUE)
}

/// An empty text counts as all rows.
fn filter(rows: &Condition) -> BTreeSet<String> {
    [serde_json::to_string(rows).unwrap_or_default()].into()
}

/// The author of a copy. It may plan the SQL of derived sources.
#[derive(Debug)]
pub struct Copier(Arc<Decisions>);

impl Copier {
    /// `None` for a caller without a principal.
    #[must_use]
    pub fn of(caller: Caller) -> Option<Self> {
        caller.0.map(Self)
    }

    fn inheritance<T>(&self, privileges: &Privileges, work: impl FnOnce(Inheritance<'_>) -> T) -> T {
        work(Inheritance { catalog: &self.0.catalog, definitions: &self.0.definitions, privileges, known: &mut HashMap::new() })
    }

    fn stored(&self, source: &CopySource) -> Option<&Arc<Table>> {
        self.0.catalog.tables.stored(source.table?)
    }

    /// An edge with the present names of its source.
    fn current(&self, mut source: CopySource) -> CopySource {
        if let Some(table) = self.stored(&source) {
            source.name = split(&table.name).1;
            source.follow(table);
        }
        source
    }

    /// The lineage of `target` after a statement with these direct reads.
    ///
    /// # Errors
    /// `Internal` if a definition does not decode; the reason `ProgramLimitExceeded` for too many sources.
    pub fn extend(&self, target: &Table, reads: &[CopySource]) -> Result<Lineage> {
        let assigned: Vec<&String> = reads.iter().filter(|read| read.table == Some(target.id)).flat_map(|read| &read.overwritten).collect();
        self.with_edges(target, reads.iter().map(|read| self.direct(target, read.clone())).collect(), &assigned)
    }

    /// The lineage of a derived table that keeps the rows of `served`, with what that reads and `successor` does not.
    ///
    /// # Errors
    /// As [`Self::extend`].
    pub fn retire(&self, served: &Table, table: &Table, successor: &Artifact) -> Result<Lineage> {
        let mut edges = self.0.definitions.get(&self.0.catalog, &served.name).map(|writer| self.inputs(&writer)).unwrap_or_default();
        for edge in edges.iter_mut().filter(|edge| successor.input(&edge.name).is_some()) {
            for output in &successor.columns {
                let is_read = |read: &str| output.from.iter().any(|source| source.table == edge.name && source.column == column_of(read));
                edge.columns.entry(output.name.clone()).or_default().from.retain(|read| !is_read(read));
            }
            edge.columns.retain(|_, column| !column.from.is_empty());
            edge.filters.clear();
        }
        self.with_edges(table, edges, &[])
    }

    /// `assigned` are the columns that get new values in existing rows.
    fn with_edges(&self, target: &Table, edges: Vec<CopySource>, assigned: &[&String]) -> Result<Lineage> {
        let found = self.closure(edges)?;
        let mut lineage = Lineage { sources: Vec::new(), untagged: target.lineage.untagged.clone() };
        target.lineage.sources.iter().for_each(|source| _ = lineage.add(self.current(source.clone())));
        lineage.sources.iter_mut().for_each(|source| overwrite(source, assigned, &found));
        for mut source in found.iter().cloned() {
            self.stamp(&mut source, &found);
            if source.table == Some(target.id) {
                (source.filters, source.carriers, source.through) = Default::default();
                source.columns.iter_mut().for_each(|(name, column)| _ = column.from.remove(name));
                source.columns.retain(|_, column| !column.from.is_empty());
            } else if is_temporary(&source.name) {
                source = anonymous(source);
            }
            if !(source.columns.is_empty() && (source.filters.is_empty() || source.name.is_empty())) {
                lineage.add(source);
            }
        }
        lineage.sources.iter_mut().filter(|source| source.filters.len() > MAX_FILTERS).for_each(|source| source.filters = all_rows());
        if lineage.sources.len() > COMPACTION_THRESHOLD {
            std::mem::take(&mut lineage.sources).into_iter().for_each(|source| _ = lineage.add(self.compacted(source)));
        }
        if lineage.sources.len() > MAX_SOURCES {
            let message = format!("'{}' would have copies from more than {MAX_SOURCES} tables: write to another table", target.name);
            return Err(Reason::ProgramLimitExceeded.error(message));
        }
        Ok(lineage)
    }

    /// A value that its author has seen only masked is no copy of the stored one.
    ///
    /// A read of the target itself has filters only if it takes values of other rows. Row policies must then follow them.
    fn direct(&self, target: &Table, read: CopySource) -> CopySource {
        let mut read = self.current(read);
        if read.table == Some(target.id) {
            read.overwritten.clear();
        }
        if let Some(table) = self.stored(&read) {
            let access = self.0.access(table);
            read.columns.values_mut().for_each(|column| column.from.retain(|name| !access.is_always_masked(column_of(name))));
            read.carriers.retain(|from, to| access.is_clear(from) && table.spec.type_of(from) == target.spec.type_of(to));
        }
        let stays_in_row = read.table == Some(target.id) && (read.filters.is_empty() || read.columns.is_empty());
        read.filters = if stays_in_row { BTreeSet::new() } else { all_rows() };
        read
    }

    /// The reads, and all tables upstream of them.
    fn closure(&self, mut pending: Vec<CopySource>) -> Result<Vec<CopySource>> {
        let mut found = Lineage::default();
        while let Some(next) = pending.pop() {
            let Some((edge, table)) = found.add(next).and_then(|edge| Some((edge, self.stored(edge)?))) else { continue };
            let writers = self.inheritance(&self.0.privileges, |inheritance| inheritance.writers(table));
            let writers = writers.ok_or_else(|| Error::internal(format!("the definition of '{}' does not decode", table.name)))?;
            pending.extend(writers.iter().flat_map(|writer| self.inputs(writer)).map(|input| compose(edge, table, input)));
        }
        for edge in found.sources.clone() {
            let Some(table) = self.stored(&edge) else { continue };
            let origins = table.origins.iter().filter(|origin| table.kind == TableKind::Raw && **origin != table.name).flat_map(|origin| {
                // The id outlasts a rename of the origin, and the name a replacement.
                let by_id = self.0.catalog.table(origin).map(|present| self.current(cloned_from(origin, Some(present), table)));
                by_id.into_iter().chain([cloned_from(origin, None, table)])
            });
            for source in table.lineage.sources.iter().map(|source| self.current(source.clone())).chain(origins) {
                let source = compose(&edge, table, source);
                // An incremental load reads its earlier result only to select the new rows of the same source.
                if !edge.columns.is_empty() || source.table.is_none() || found.sources.iter().all(|known| known.table != source.table) {
                    found.add(source);
                }
            }
        }
        Ok(found.sources)
    }

    /// The inputs of a definition, as if it had copied them.
    fn inputs(&self, writer: &Decoded) -> Vec<CopySource> {
        let (catalog, artifact) = (&self.0.catalog, &writer.artifact);
        let edge = |name: &String| {
            let (table, mut read) = (writer.input(catalog, name), BTreeSet::new());
            let mut edge = CopySource { table: table.map(|table| table.id), name: split(name).1, ..CopySource::default() };
            table.iter().for_each(|table| edge.follow(table));
            for column in &artifact.columns {
                for source in column.from.iter().filter(|source| source.table == *name) {
                    read.insert(source);
                    let copied = edge.columns.entry(column.name.clone()).or_default();
                    if artifact.untagged.iter().all(|(untagged, _)| *untagged != column.name) {
                        copied.merge(writer.read_of(catalog, &column.name, source));
                    }
                }
            }
            let read: Vec<ColumnRef> = read.into_iter().filter(|_| !artifact.reads_itself()).take(MAX_CARRIERS).cloned().collect();
            let carriers = self.0.definitions.carriers(catalog, writer, &read).unwrap_or_default();
            edge.carriers = read.into_iter().zip(carriers).filter_map(|(source, carrier)| Some((source.column, carrier?))).collect();
            CopySource { filters: if *name == artifact.name { BTreeSet::new() } else { all_rows() }, ..edge }
        };
        artifact.inputs.iter().map(|input| edge(&input.name)).collect()
    }

    /// Notes the present tags of a source, and the rows of it that the author sees.
    fn stamp(&self, source: &mut CopySource, all: &[CopySource]) {
        let privileges = &self.0.privileges;
        let (Protection { tags, rows }, is_overridden) =
            self.inheritance(privileges, |inheritance| (inheritance.of_source(source), inheritance.is_overridden(source, all)));
        source.columns.values_mut().for_each(|column| column.tags.extend(column.tags_in(&tags)));
        if let Some(rows) = rows.filter(|rows| *rows != Condition::TRUE && !is_overridden && !source.filters.is_empty()) {
            source.filters = filter(&privileges.bound(rows));
        }
    }

    /// A dropped source loses its id, and also its name unless a table or a row policy has that.
    fn compacted(&self, mut source: CopySource) -> CopySource {
        let has_kept = source.table.is_some_and(|id| self.0.privileges.stored().kept.tables.contains_key(&id));
        if has_kept || self.stored(&source).is_some_and(|table| table.dropped.is_none()) {
            return source;
        }
        let tags = self.inheritance(&self.0.privileges, |inheritance| inheritance.of_source(&source)).tags;
        source.columns.values_mut().for_each(|column| column.tags.extend(column.tags_in(&tags)));
        let is_named = self.0.catalog.table(&source.name).is_some() || self.0.privileges.rows_of_copy(&source.name).is_some();
        if is_named { CopySource { table: None, ..source } } else { anonymous(source) }
    }

    /// The consequences of a table's lineage that its author should know.
    #[must_use]
    pub fn effects(&self, table: &Table) -> BTreeSet<String> {
        let (name, stored) = (split(&table.name).1, Arc::new(self.0.privileges.stored().clone()));
        let of_role = |role: Option<&str>| {
            let (privileges, known) = (&Privileges::of_role(role, stored.clone()), &mut HashMap::new());
            Inheritance { catalog: &self.0.catalog, definitions: &self.0.definitions, privileges, known }.of(table)
        };
        let (Protection { tags, rows }, mut effects) = (of_role(None), BTreeSet::new());
        for (column, tags) in tags.iter().filter(|(column, _)| !column.contains(CopiedColumn::MEMBER)) {
            effects.extend(tags.iter().map(|tag| format!("{name}.{column} inherits the tag {tag} with the copied values")));
        }
        if stored.roles_with_rules().into_iter().any(|role| of_role(Some(role)).rows.is_none()) {
            effects.insert(format!(
                "{name} inherits a row policy that cannot filter its rows, so restricted roles cannot read it: give it its own row policy"
            ));
        } else if rows != Some(Condition::TRUE) {
            effects.insert(format!("{name} inherits the row policies of the copied tables"));
        }
        let own = table.spec.subject.as_deref();
        for source in table.lineage.sources.iter().filter(|source| !source.columns.is_empty()) {
            if let Some(kind) = source.subject_kind.as_ref().filter(|kind| own.is_none_or(|own| own.kind != **kind)) {
                effects.insert(format!("erasures of a {kind} do not delete the copied rows of {name}: declare its subject"));
            }
            if source.subject_column.as_ref().is_some_and(|column| source.overwritten.contains(column)) {
                effects.insert(format!("erasures miss the copied rows of {name} whose subject is overwritten, so receipts will list it"));
            }
            let opt_out = self.stored(source).and_then(|table| table.spec.subject.as_ref()?.opt_out.as_ref());
            if opt_out.is_some() && opt_out != own.and_then(|own| own.opt_out.as_ref()) {
                effects.insert(format!("the opt-outs of a copied table do not apply to the readers of {name}: declare its opt_out"));
            }
        }
        effects
    }
}

/// The column of an entry of [`CopiedColumn::from`].
fn column_of(read: &str) -> &str {
    read.split_once(CopiedColumn::MEMBER).map_or(read, |(family, _)| family)
}

/// Marks the carriers of `source` that a statement assigns, unless its `reads` copy the same column of that source again.
fn overwrite(source: &mut CopySource, assigned: &[&String], reads: &[CopySource]) {
    for (from, to) in source.carriers.iter().filter(|(_, to)| assigned.contains(to)) {
        let is_same = |read: &CopySource| read.table == source.table && (read.table.is_some() || read.name == source.name);
        if !reads.iter().any(|read| is_same(read) && read.carriers.get(from) == Some(to)) {
            source.overwritten.insert(from.clone());
        }
    }
}

/// The edge to a source of `middle`, given the edge `outer` to `middle`.
fn compose(outer: &CopySource, middle: &Table, mut inner: CopySource) -> CopySource {
    let origins = std::mem::take(&mut inner.columns);
    // The owner of a temporary table needs no right to remove a tag.
    let inherits = |column: &str| is_temporary(&middle.name) || !middle.lineage.untagged.contains(column);
    for (name, column) in &outer.columns {
        for (read, origin) in column.from.iter().filter_map(|read| origins.get_key_value(column_of(read))) {
            inner.columns.entry(name.clone()).or_default().merge(if inherits(read) { origin.clone() } else { CopiedColumn::default() });
        }
    }
    inner.overwritten.extend(inner.carriers.iter().filter(|(_, to)| outer.overwritten.contains(*to)).map(|(from, _)| from.clone()));
    inner.carriers = inner.carriers.into_iter().filter_map(|(from, to)| Some((from, outer.carriers.get(&to)?.clone()))).collect();
    inner.through.extend(outer.through.iter().copied().chain((!is_temporary(&middle.name)).then_some(middle.id)));
    inner.filters.retain(|_| !outer.filters.is_empty());
    inner
}

/// The edge from a clone or a restored backup to its origin, with the column names that both had at that time.
fn cloned_from(origin: &str, present: Option<&Arc<Table>>, table: &Table) -> CopySource {
    let is_same = |(a, b): &(&FormerColumn, &FormerColumn)| (&a.name, &a.renamed_to) == (&b.name, &b.renamed_to);
    let shared = present.map(|present| present.former_columns.iter().zip(&table.former_columns).take_while(is_same).count());
    let mut edge = CopySource { table: present.map(|found| found.id), name: split(origin).1, filters: all_rows(), ..CopySource::default() };
    edge.column_changes = shared.unwrap_or(0);
    for name in table.arrow_schema().fields().iter().map(|field| field.name()) {
        let later = table.former_columns[shared.unwrap_or(table.former_columns.len())..].iter().rev();
        let earlier = later.fold(name, |name, change| if change.renamed_to.as_ref() == Some(name) { &change.name } else { name });
        edge.columns.entry(name.clone()).or_default().from.insert(earlier.clone());
        edge.carriers.insert(earlier.clone(), name.clone());
    }
    edge
}

/// An edge that only has tags and a subject kind. Such edges merge, so a series of staging tables does not grow a lineage.
fn anonymous(mut source: CopySource) -> CopySource {
    source.columns.retain(|_, column| !column.tags.is_empty() || source.subject_kind.is_some());
    source.columns.values_mut().for_each(|column| column.from.clear());
    source.carriers.retain(|_, _| source.subject_kind.is_some());
    CopySource { table: None, name: String::new(), column_changes: 0, through: BTreeSet::new(), ..source }
}
