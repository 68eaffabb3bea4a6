//! Deployed readers outside a project: those that must be compiled again with a change, and those that it breaks.
//!
//! The cluster has the whole definition of a SQL object, so such a reader follows its inputs. Another project's reader cannot.

use access_policy::Right;
use common::Result;
use common::schema::{Table, TableSpec};
use derived::definition::sql_object;
use derived::deploy::plan::{Change, Plan};
use derived::deploy::reader_index;
use derived::{Artifact, Project, rollup};
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, name_in, split};
use query::authorization::Caller;
use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The definitions of all environments that read a table or view, directly or through views. Each has its name in the catalog.
#[must_use]
pub fn of(catalog: &Catalog, name: &str) -> Vec<(String, Artifact)> {
    of_users(name, reader_index::readers(catalog, name))
}

/// Those of them that are lifetime totals.
#[must_use]
pub fn totals_of(catalog: &Catalog, name: &str) -> Vec<(String, Arc<Artifact>)> {
    of_users(name, reader_index::totals(catalog, name))
}

/// Leaves out generated readers, and the table itself.
fn of_users<A: Borrow<Artifact>>(name: &str, mut readers: Vec<(String, A)>) -> Vec<(String, A)> {
    readers.retain(|(own, reader)| split(own).1 != name && !rollup::is_generated(&reader.borrow().file));
    readers
}

/// The lifetime totals of a table, if `spec` shortens its retention. They have to count its rows before those are hidden.
#[must_use]
pub fn totals_before_shortening(catalog: &Catalog, spec: &TableSpec) -> Vec<String> {
    let shortens = |old: &Table| Table::create(old.id, old.kind, spec.clone()).is_ok_and(|new| new.max_age_below(old).is_some());
    if !catalog.table(&spec.name).is_some_and(|old| shortens(old)) {
        return Vec::new();
    }
    totals_of(catalog, &spec.name).into_iter().map(|(name, _)| name).collect()
}

/// Whether a definition reads this column of an input.
pub(super) fn reads_column(reader: &Artifact, table: &str, column: &str) -> bool {
    reader.input(table).is_some_and(|input| input.columns.as_ref().is_none_or(|read| read.iter().any(|name| name == column)))
}

/// Whether a definition cannot do without this column of an input.
///
/// A subquery counts as reading all columns of its tables. A SQL object is compiled again with the change, so its lineage can decide.
#[must_use]
pub fn needs_column(reader: &Artifact, table: &str, column: &str) -> bool {
    let mut sources = reader.columns.iter().flat_map(|output| &output.from).chain(&reader.conditions);
    reads_column(reader, table, column) && (!reader.spec.is_from_sql() || sources.any(|from| from.table == table && from.column == column))
}

/// The newest definition of a table in production: the one that is being built, or else the one that serves.
#[must_use]
pub fn newest(catalog: &Catalog, name: &str) -> Option<Artifact> {
    Artifact::from_document(&catalog.definition(&name_in(NEXT, name)).or_else(|| catalog.definition(name))?.document).ok()
}

/// Adds the SQL objects that read the changes of `plan` to `project`, as far as the caller may deploy them. False if there are none.
pub(super) fn add_followers(
    project: &mut Project,
    plan: &Plan,
    reshaped_seeds: &[String],
    catalog: &Catalog,
    caller: &Caller,
) -> Result<bool> {
    if !catalog.tables.iter().any(|table| table.spec.is_from_sql()) {
        return Ok(false);
    }
    let entries =
        plan.entries.iter().filter(|e| matches!(e.change, Change::Breaking | Change::Additive) || (e.view && e.change == Change::Changed));
    let sources = plan.change.iter().filter(|change| {
        change.keys.iter().any(|key| {
            !["description", "indexes", "notes", "origin", "constraints", "table_constraints", "read_only"].contains(&key.as_str())
        })
    });
    let mut pending: Vec<_> =
        entries.map(|e| &e.name).chain(sources.map(|change| &change.spec.name)).chain(reshaped_seeds).cloned().collect();
    // A rebuild that is given up takes those of its readers with it.
    pending.extend(plan.remove.iter().map(|name| split(name)).filter(|(environment, _)| *environment == NEXT).map(|(_, name)| name));
    let planned = plan.entries.iter().flat_map(|e| e.renamed_from.iter().chain([&e.name]));
    let (mut seen, mut is_added) = (planned.chain(&plan.remove).cloned().collect::<BTreeSet<_>>(), false);
    while let Some(input) = pending.pop() {
        for (_, Artifact { name, .. }) in of(catalog, &input) {
            let is_allowed = caller.require_on(Right::Deploy, &name).and_then(|()| caller.require_inspect(&name)).is_ok();
            if is_allowed
                && seen.insert(name.clone())
                && let Some(reader) = newest(catalog, &name).filter(|reader| reader.spec.is_from_sql())
            {
                project.add_sql_object(&name, &sql_object::from_yaml(&reader.yaml).map_err(|problem| problem.to_error())?);
                is_added = true;
                pending.push(name);
            }
        }
    }
    Ok(is_added)
}

/// The effects of a plan on the deployed readers that it does not compile, as sentences.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Readers that would stop working.
    pub broken: BTreeSet<String>,
    /// Readers that keep the old SQL of a view.
    pub outdated: BTreeSet<String>,
}

/// Finds them for column drops and renames, and for the changes of definitions where `is_foreign` holds for the reader.
pub(super) fn effects(plan: &Plan, catalog: &Catalog, caller: &Caller, is_foreign: impl Fn(&Artifact) -> bool) -> Effects {
    let compiled = plan.entries.iter().filter(|e| !matches!(e.change, Change::Failed | Change::Blocked));
    let mut handled: BTreeSet<_> = plan.remove.iter().cloned().collect();
    handled.extend(compiled.flat_map(|e| [e.name.clone(), name_in(NEXT, &e.name)].into_iter().chain(e.renamed_from.clone())));
    let readers = |input: &str| {
        let found = of(catalog, input).into_iter().filter(|(name, _)| !handled.contains(name));
        found.map(|(name, reader)| (describe(&name, &reader, caller), reader)).collect::<Vec<_>>()
    };
    let mut effects = Effects::default();
    for (table, spec) in plan.change.iter().filter_map(|change| Some((catalog.table(&change.spec.name)?, &change.spec))) {
        for (column, _) in table.spec.column_changes(spec) {
            let broken = readers(&table.name).into_iter().filter(|(_, reader)| reads_column(reader, &table.name, column));
            effects.broken.extend(broken.map(|(who, _)| format!("{who} reads the column '{column}' of {}", table.name)));
        }
    }
    let changed = plan.entries.iter().filter(|e| {
        e.renamed_from.is_some() || matches!(e.change, Change::Removed | Change::Breaking | Change::Additive | Change::Changed)
    });
    for entry in changed {
        let input = entry.renamed_from.as_ref().unwrap_or(&entry.name);
        for (who, reader) in readers(input).into_iter().filter(|(_, reader)| is_foreign(reader)) {
            if entry.renamed_from.is_some() || entry.change == Change::Removed || (entry.view && reader.input(input).is_some()) {
                effects.broken.insert(format!("{who} reads {input}"));
            } else if let Some(column) = entry.columns_lost.iter().find(|column| reads_column(&reader, input, column)) {
                effects.broken.insert(format!("{who} reads the column '{column}' of {input}"));
            } else if reader.views.contains(input) {
                effects.outdated.insert(format!("{who} keeps the old SQL of the view {input} until it is applied or replaced"));
            }
        }
    }
    effects
}

/// A reader in words, without a name that the caller may not see.
#[must_use]
pub fn describe(name: &str, reader: &Artifact, caller: &Caller) -> String {
    match (caller.sees(name), reader.spec.is_from_sql(), reader.spec.is_view()) {
        (false, ..) => "a hidden table".into(),
        (_, false, _) => format!("{name} ({})", reader.file),
        (.., true) => format!("view {}", reader.name),
        (.., false) => format!("materialized view {}", reader.name),
    }
}
