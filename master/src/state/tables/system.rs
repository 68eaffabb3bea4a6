//! System tables, which only Stele writes: creates them, adds missing columns, and drops unused ones.
//!
//! Production always has system tables. A user-named environment has its own while it has definitions.

use super::ddl::{create, remove};
use crate::state::ClusterState;
use common::Result;
use common::schema::{ColumnSpec, Table, TableKind, TableSpec};
use common::time::Micros;
use protocol::catalog::{COMMITS_ENABLED, audit_table, commits_table, system_tables, system_tables_of};
use protocol::environment;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The user-named environments that have definitions.
#[must_use]
pub fn named_environments(state: &ClusterState) -> BTreeSet<String> {
    state.definitions.keys().map(|name| environment::of(name)).filter(|e| environment::is_user_defined(e)).map(str::to_owned).collect()
}

/// Creates the first system tables, as they were when entries did not say how they are: a log gives the same state whatever build
/// reads it.
///
/// # Errors
/// As [`create`].
pub(crate) fn create_first_system(state: &mut ClusterState) -> Result<()> {
    let columns = [19, 7, 7];
    for (mut spec, columns) in system_tables().into_iter().zip(columns) {
        if state.table_named(&spec.name).is_none() {
            spec.columns.truncate(columns);
            create(state, &spec, TableKind::System)?;
        }
    }
    Ok(())
}

/// The system tables of this build that are missing from the state or lack columns. `environments` must be the state's
/// [`named_environments`].
#[must_use]
pub fn outdated_system_tables(state: &ClusterState, environments: &BTreeSet<String>) -> Vec<TableSpec> {
    let lacks = |spec: &TableSpec| state.table_named(&spec.name).is_none_or(|table| !lacking_columns(table, spec).is_empty());
    let audit = state.records.contains_key("auth/enabled").then(audit_table);
    let commits = state.records.contains_key(COMMITS_ENABLED).then(commits_table);
    system_tables()
        .into_iter()
        .chain(audit)
        .chain(commits)
        .chain(environments.iter().flat_map(|e| system_tables_of(e)))
        .filter(lacks)
        .collect()
}

fn lacking_columns(table: &Table, spec: &TableSpec) -> Vec<ColumnSpec> {
    spec.columns.iter().filter(|c| table.column(&c.name).is_none()).cloned().collect()
}

/// Creates missing system tables and adds missing columns. Extra columns come from a newer build and are kept.
///
/// # Errors
/// As [`create`] and [`Table::redeclared`].
pub(crate) fn upgrade_system_tables(state: &mut ClusterState, specs: &[TableSpec]) -> Result<()> {
    // One may have been dropped since the leader looked.
    let environments = named_environments(state);
    for spec in specs.iter().filter(|spec| is_wanted(&spec.name, &environments)) {
        let Some(table) = state.table_named(&spec.name) else {
            create(state, spec, TableKind::System)?;
            continue;
        };
        let lacking = lacking_columns(table, spec);
        if !lacking.is_empty() {
            let mut wanted = table.spec.clone();
            wanted.columns.extend(lacking);
            let table = Arc::new(table.redeclared(&wanted)?);
            state.tables.insert(table.id, table);
        }
    }
    Ok(())
}

/// Drops the system tables of environments that no longer exist.
pub(crate) fn drop_unused_system_tables(state: &mut ClusterState, at: Micros) {
    const PREFIX: &str = "system__";
    let own = Vec::from_iter(state.tables.starting_at(PREFIX).take_while(|table| table.name.starts_with(PREFIX)));
    let environments = if own.is_empty() { BTreeSet::new() } else { named_environments(state) };
    let is_left = |table: &&Arc<Table>| table.kind == TableKind::System && !is_wanted(&table.name, &environments);
    for table in own.into_iter().filter(is_left).map(|table| table.id).collect::<BTreeSet<_>>() {
        remove(state, table, at);
    }
}

fn is_wanted(name: &str, environments: &BTreeSet<String>) -> bool {
    environment::of(name).is_empty() || environments.contains(environment::of(name))
}
