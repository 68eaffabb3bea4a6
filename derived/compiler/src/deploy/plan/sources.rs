//! Source changes: plans the creation and alteration of the raw tables that a project declares.

use super::{Change, Plan, PlanOptions};
use crate::definition::problem::Problem;
use crate::definition::{Seed, Source};
use crate::project::Compiled;
use common::schema::{SubjectSpec, Table, TableKind, TableSpec};
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::catalog::erasure::LEDGER_KEY;
use protocol::connectors::captured::Owner;

/// A raw table that gets another spec; its rows stay as they are.
#[derive(Clone, Debug, PartialEq)]
pub struct SourceChange {
    /// As it is declared from now on.
    pub spec: TableSpec,
    /// The keys that differ.
    pub keys: Vec<String>,
    /// `Metadata` if only what is said of columns differs, `Additive` if all that anybody sees stays as it was, else `Changed`: rows may
    /// go by another rule, or be late by another, or a column loses a privacy tag.
    pub change: Change,
    /// See [`TableSpec::change_warnings`].
    pub warnings: Vec<String>,
}

/// Keys whose change does not break a table's existing readers or writers.
const COMPATIBLE_KEYS: [&str; 10] =
    ["dropped_columns", "origin", "renamed_columns", "columns", "compaction", "description", "from", "indexes", "notes", "split_at"];

/// Puts into the plan which raw tables are created, which change, and which cannot.
pub(super) fn place(compiled: &Compiled, catalog: &Catalog, options: PlanOptions<'_>, plan: &mut Plan) {
    for source in &compiled.sources {
        let Some(table) = catalog.table(&source.spec.name) else {
            plan.create.push(source.spec.clone());
            continue;
        };
        match changed(source, table, catalog, options) {
            Ok(change) => plan.change.extend(change.map(|change| with_ledger_warning(change, table, catalog))),
            Err(e) => plan.problems.push(Problem::in_file(&source.file, e.message)),
        }
    }
    let seeds = compiled.seeds.iter().filter(|_| options.environment.is_empty());
    plan.change.extend(seeds.filter_map(|seed| noted(seed, catalog.table(&seed.spec.name)?)));
}

/// A new subject deletes rows if the cluster has erased any subjects.
fn with_ledger_warning(mut change: SourceChange, table: &Table, catalog: &Catalog) -> SourceChange {
    let is_new = |new: &&SubjectSpec| table.spec.subject.as_ref().is_none_or(|old| old.column != new.column || old.kind != new.kind);
    let has_erasures = catalog.record(LEDGER_KEY).is_some() || !table.imported_erasures.is_empty();
    if let Some(subject) = change.spec.subject.as_deref().filter(|subject| has_erasures && is_new(subject)) {
        let SubjectSpec { column, kind, .. } = subject;
        change.warnings.push(format!("rows whose {column} is an erased {kind} are erased too, for good: `stele privacy list` shows that"));
    }
    change
}

/// How the table of a seed changes if other things are said of its columns; one of another form is replaced.
fn noted(seed: &Seed, table: &Table) -> Option<SourceChange> {
    let (old, new) = (&table.spec, &seed.spec);
    let differs = seed.fits(table) && old.notes != new.notes;
    let change = if loses_tag(old, new) { Change::Changed } else { Change::Metadata };
    let spec = || TableSpec { notes: new.notes.clone(), ..old.clone() };
    differs.then(|| SourceChange { spec: spec(), keys: vec!["notes".into()], change, warnings: Vec::new() })
}

/// How a table that is there changes. One that an environment shares with production has to hold what is declared, and stays.
fn changed(source: &Source, table: &Table, catalog: &Catalog, options: PlanOptions<'_>) -> Result<Option<SourceChange>> {
    let (name, spec) = (&table.name, &source.spec);
    if table.kind != TableKind::Raw {
        return Err(Error::refused(format!("table '{name}' is there already and is no source: give this one another name")));
    }
    if table.spec == *spec {
        return Ok(None);
    }
    let is_captured = source.connector.is_some() && Owner::of(catalog, name).is_some();
    let new = if is_captured { table.retyped(spec) } else { table.redeclared(spec) }?;
    let retyped: Vec<_> = new.columns.iter().filter(|c| table.column(&c.name).is_some_and(|old| old.id != c.id)).collect();
    if !options.environment.is_empty() {
        if let Some(column) = retyped.first() {
            return Err(Error::refused(format!(
                "column '{}' of table '{name}' has another type than in this file: apply the file to production first",
                column.name
            )));
        }
        // One on clones is never promoted.
        if loses_tag(&table.spec, spec) && options.fixed.is_empty() {
            return Err(Error::refused(format!(
                "table '{name}' has privacy tags that this file lacks: `stele derived sources pull`, or apply it to production first"
            )));
        }
        if table.spec.subject.is_some() && table.spec.subject != spec.subject {
            return Err(Error::refused(format!(
                "table '{name}' has another subject than this file: `stele derived sources pull`, or apply it to production first"
            )));
        }
        let lacking: Vec<_> = new.columns.iter().map(|c| c.name.as_str()).filter(|name| table.column(name).is_none()).collect();
        return match lacking.join(", ") {
            none if none.is_empty() => Ok(None),
            lacking => Err(Error::refused(format!(
                "table '{name}' does not have {lacking} yet, and environments read production's: `stele table change {}` first",
                source.file
            ))),
        };
    }
    let keys = table.spec.differences(spec);
    let is_harmless = table.spec.column_changes(spec).is_empty() && keys.iter().all(|key| COMPATIBLE_KEYS.contains(&key.as_str()));
    let change = match () {
        () if !is_harmless || !retyped.is_empty() || loses_tag(&table.spec, spec) => Change::Changed,
        () if keys == ["notes"] => Change::Metadata,
        () => Change::Additive,
    };
    let mut warnings = table.spec.change_warnings(spec);
    warnings.extend(retyped.iter().map(|column| {
        format!("column '{}' becomes {}: the table is copied again, and queries of the column wait for that", column.name, column.ty)
    }));
    Ok(Some(SourceChange { spec: spec.clone(), keys, change, warnings }))
}

/// Whether a column loses a privacy tag. That frees all who read it from the tag rule, so it should not pass for harmless.
pub(crate) fn loses_tag(old: &TableSpec, new: &TableSpec) -> bool {
    let stays = |column: &String, tag: &String| new.notes.get(column).is_some_and(|note| note.tags.contains(tag));
    old.with_column_changes(new).notes.iter().any(|(column, note)| note.tags.iter().any(|tag| !stays(column, tag)))
}
