//! Environment promotion and removal. A rollback promotes the environment that holds the retired definitions.
//!
//! A table's name includes its environment ([`protocol::environment`]), so promotion is a rename. Readers keep using the same
//! name, and its rows switch atomically from one state version to the next.

use super::{claims, definitions, retirement, seeds};
use crate::state::tables::{ddl, system};
use crate::state::{ClusterState, Definition};
use common::schema::TableSpec;
use common::time::Micros;
use common::{Error, Result};
use protocol::environment::{self, NEXT, UNDO, name_in, split};
use protocol::rpc::master::Cutover;

/// Where the change that applied these definitions keeps what it has replaced so far. `None` if they are of several, or a later one has
/// replaced something too: changes are taken back in their order.
fn undo_of(state: &ClusterState, environment: &str, names: &[String]) -> Option<String> {
    let mut changes = names.iter().filter_map(|name| state.definitions.get(name)).map(|d| d.change);
    let change = changes.next().filter(|first| *first > 0 && changes.all(|other| other == *first))?;
    let kept = format!("{UNDO}{change}");
    let is_later = |name: &String| environment::of(name).strip_prefix(UNDO).and_then(|n| n.parse::<u64>().ok()) > Some(change);
    let seeds = seeds::of(state, environment).into_iter().filter_map(|seed| Some(&state.tables.get(&seed)?.name));
    let mut needed = names.iter().chain(seeds).map(|name| name_in(&kept, &split(name).1));
    let is_taken = needed.any(|name| state.retired.contains_key(&name) || state.table_named(&name).is_some());
    (!is_taken && !state.retired.keys().any(is_later)).then_some(kept)
}

/// Puts an environment's definitions and seeds in the place of production's.
///
/// # Errors
/// `InvalidArgument` for production, `NotFound` for an environment without tables, `FailedPrecondition` if its definitions are not those
/// that are expected, or if the tables they read are not there any more, `AlreadyExists` where production has another kind of table
/// under one of its names.
pub(crate) fn promote(
    state: &mut ClusterState,
    environment: &str,
    expected: &[(String, String)],
    handovers: &[Cutover],
    completes: bool,
    at: Micros,
) -> Result<()> {
    let mut names = members(state, environment)?;
    if environment == NEXT && !expected.is_empty() && seeds::of(state, NEXT).is_empty() {
        names.retain(|name| expected.iter().any(|(wanted, _)| wanted == name));
    }
    let found: Vec<_> = (names.iter())
        .filter_map(|name| state.definitions.get(name).or_else(|| state.retired.get(name)).map(|d| (name.clone(), d.fingerprint.clone())))
        .collect();
    let mut expected = expected.to_vec();
    expected.sort();
    if found != expected {
        return Err(Error::refused(format!("environment '{environment}' has other definitions than expected: review it and retry")));
    }
    let kept = undo_of(state, environment, &names).filter(|_| completes).unwrap_or_else(|| retirement::undo_environment(state));
    for name in &names {
        let Some(definition) = state.definitions.remove(name).or_else(|| state.retired.remove(name)) else { continue };
        match definition.in_place.clone() {
            Some(spec) => revert_in_place(state, &split(name).1, definition, &spec, at)?,
            None => replace_production(state, &split(name).1, definition, &kept, at)?,
        }
    }
    seeds::promote(state, environment, &kept, at)?;
    state.definitions_version += 1;
    definitions::check_graph(state, &[], &[])?;
    handovers.iter().for_each(|handover| hand_over(state, handover, at));
    definitions::follow_inputs(state, at);
    system::drop_unused_system_tables(state, at);
    Ok(())
}

fn hand_over(state: &mut ClusterState, Cutover { reader, was, is }: &Cutover, at: Micros) {
    let Some(followed) = state.derived.get_mut(reader).and_then(|d| d.inputs.iter_mut().find(|f| *f == was)) else { return };
    *followed = is.clone();
    claims::abort_all(state, *reader, at);
}

/// Replaces a production definition and its table.
fn replace_production(state: &mut ClusterState, name: &str, mut definition: Definition, kept: &str, at: Micros) -> Result<()> {
    // Protection and pauses are of the name: somebody said so of what it serves.
    let protected = state.definitions.get(name).is_some_and(|old| state.protected.remove(&old.table));
    definition.paused |= state.definitions.get(name).is_some_and(|old| old.paused);
    retirement::retire(state, name, kept, at);
    if state.table_named(name).is_some() {
        return Err(Error::already_exists(format!(
            "table '{name}' exists and is not made by a definition, so a definition cannot replace it"
        )));
    }
    ddl::rename(state, definition.table, name);
    if protected {
        state.protected.insert(definition.table);
    }
    state.definitions.insert(name.to_owned(), Definition { applied_at: at, ..definition });
    Ok(())
}

/// Restores the earlier definition of a table that was changed in place.
fn revert_in_place(state: &mut ClusterState, name: &str, definition: Definition, spec: &TableSpec, at: Micros) -> Result<()> {
    let Some(paused) = state.definitions.get(name).filter(|now| now.table == definition.table).map(|now| now.paused) else {
        return Err(Error::refused(format!("table '{name}' was replaced, renamed or retired since: roll that change back first")));
    };
    definitions::change_in_place(state, name, spec, &definition.fingerprint, at);
    state.definitions.insert(name.to_owned(), Definition { paused, applied_at: at, in_place: None, ..definition });
    Ok(())
}

/// Drops an environment, or what a change has replaced.
///
/// # Errors
/// `InvalidArgument` for production, `NotFound` for an environment without tables, `FailedPrecondition` if one of them is protected.
pub(crate) fn drop(state: &mut ClusterState, environment: &str, at: Micros) -> Result<()> {
    for name in members(state, environment)? {
        let Some(definition) = state.definitions.remove(&name).or_else(|| state.retired.remove(&name)) else { continue };
        if definition.in_place.is_none() {
            ddl::check_unprotected(state, definition.table)?;
            ddl::remove(state, definition.table, at);
        }
    }
    for seed in seeds::of(state, environment) {
        ddl::check_unprotected(state, seed)?;
        ddl::remove(state, seed, at);
    }
    state.definitions_version += 1;
    definitions::follow_inputs(state, at);
    system::drop_unused_system_tables(state, at);
    Ok(())
}

/// The names of an environment's definitions, in order.
fn members(state: &ClusterState, environment: &str) -> Result<Vec<String>> {
    if environment.is_empty() {
        return Err(Error::invalid("production is not an environment that can be promoted or dropped"));
    }
    let names = state.definitions.keys().chain(state.retired.keys());
    let names: Vec<_> = names.filter(|name| environment::of(name) == environment).cloned().collect();
    match names.is_empty() && seeds::of(state, environment).is_empty() {
        false => Ok(names),
        true if environment == NEXT => Err(Error::not_found("no change is being built")),
        true => Err(Error::not_found(format!("there is no environment '{environment}'"))),
    }
}
