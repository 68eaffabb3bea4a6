//! Environments of derived tables, and what changes have replaced.
//!
//! Environments are told apart by the names of their tables ([`protocol::environment`]), so that putting one in the place of
//! production is renaming: readers keep reading a name, its rows are others from one version of the state to the next.

use super::{claims, definitions, seeds};
use crate::state::tables::{alerts, ddl, system};
use crate::state::{ClusterState, Definition};
use common::schema::TableSpec;
use common::time::Micros;
use common::{Error, Result};
use protocol::environment::{self, NEXT, UNDO, name_in, split};
use protocol::rpc::master::{Cutover, PutDefinition, UNDO_TTL};

/// Refuses a change that was planned on other definitions.
///
/// # Errors
/// `FailedPrecondition`.
pub(crate) fn check_base(state: &ClusterState, base: Option<u64>) -> Result<()> {
    match base.filter(|base| *base != state.definitions_version) {
        None => Ok(()),
        Some(base) => Err(Error::refused(format!(
            "definitions have changed since this was planned (then {base}, now {}): plan again",
            state.definitions_version
        ))),
    }
}

/// Takes a definition out of its environment: one of production is retired to `kept`, others are dropped with their tables.
pub(crate) fn leave(state: &mut ClusterState, name: &str, kept: &str, at: Micros) {
    let Some(mut definition) = state.definitions.remove(name) else { return };
    if !environment::of(name).is_empty() {
        return ddl::remove(state, definition.table, at);
    }
    claims::abort_all(state, definition.table, at);
    alerts::forget(state, definition.table);
    let kept = name_in(kept, name);
    ddl::rename(state, definition.table, &kept);
    if let Some(derived) = state.derived.get_mut(&definition.table) {
        // It follows nothing any more, so that nobody keeps changes for it: put back, it is compared whole.
        derived.inputs.clear();
        derived.forced = derived.forced.union(&derived.windows);
        derived.backfill = None;
    }
    definition.applied_at = at;
    state.retired.insert(kept, definition);
}

/// Where what is replaced now is kept. It has the version that the change makes: all that it replaces is kept together.
pub(crate) fn undo(state: &ClusterState) -> String {
    format!("{UNDO}{}", state.definitions_version + 1)
}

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

/// The names of definitions that others take over, table and all, each with the new one: in an order in which that is free.
pub(crate) fn renamed(state: &ClusterState, put: &[PutDefinition]) -> Vec<(String, String)> {
    let names = |p: &PutDefinition| Some((name_in(&p.environment, p.renamed_from.as_ref()?), name_in(&p.environment, &p.spec.name)));
    let (mut left, mut moves) = (put.iter().filter_map(names).collect::<Vec<_>>(), Vec::<(String, String)>::new());
    loop {
        let serves = |name: &String| state.definitions.contains_key(name) && !moves.iter().any(|(old, _)| old == name);
        let Some(next) = left.iter().position(|(old, new)| serves(old) && !serves(new)) else { return moves };
        moves.push(left.remove(next));
    }
}

/// Lets a definition go on under another name.
pub(crate) fn take_over(state: &mut ClusterState, old: &str, new: &str) {
    let Some(definition) = state.definitions.remove(old) else { return };
    ddl::rename(state, definition.table, new);
    state.definitions.insert(new.to_owned(), definition);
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
        return Err(Error::refused(format!("environment '{environment}' has other definitions than expected: look again")));
    }
    let kept = undo_of(state, environment, &names).filter(|_| completes).unwrap_or_else(|| undo(state));
    for name in &names {
        let Some(definition) = state.definitions.remove(name).or_else(|| state.retired.remove(name)) else { continue };
        match definition.in_place.clone() {
            Some(spec) => put_back(state, &split(name).1, definition, &spec, at)?,
            None => take_place(state, &split(name).1, definition, &kept, at)?,
        }
    }
    seeds::promote(state, environment, &kept, at)?;
    state.definitions_version += 1;
    definitions::check_graph(state, &[], &[])?;
    handovers.iter().for_each(|handover| hand_over(state, handover, at));
    definitions::follow_inputs(state, at);
    system::forget_system(state, at);
    Ok(())
}

fn hand_over(state: &mut ClusterState, Cutover { reader, was, is }: &Cutover, at: Micros) {
    let Some(followed) = state.derived.get_mut(reader).and_then(|d| d.inputs.iter_mut().find(|f| *f == was)) else { return };
    *followed = is.clone();
    claims::abort_all(state, *reader, at);
}

/// Puts a definition with its table in the place of production's.
fn take_place(state: &mut ClusterState, name: &str, mut definition: Definition, kept: &str, at: Micros) -> Result<()> {
    // Protection and pauses are of the name: somebody said so of what it serves.
    let protected = state.definitions.get(name).is_some_and(|old| state.protected.remove(&old.table));
    definition.paused |= state.definitions.get(name).is_some_and(|old| old.paused);
    leave(state, name, kept, at);
    if state.table_named(name).is_some() {
        return Err(Error::already_exists(format!("table '{name}' is there and not made by a definition: none can take its place")));
    }
    ddl::rename(state, definition.table, name);
    if protected {
        state.protected.insert(definition.table);
    }
    state.definitions.insert(name.to_owned(), Definition { applied_at: at, ..definition });
    Ok(())
}

/// Gives a table that was changed in its place the definition that it had.
fn put_back(state: &mut ClusterState, name: &str, definition: Definition, spec: &TableSpec, at: Micros) -> Result<()> {
    let Some(paused) = state.definitions.get(name).filter(|now| now.table == definition.table).map(|now| now.paused) else {
        return Err(Error::refused(format!("table '{name}' was replaced, renamed or retired since: take that back first")));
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
    system::forget_system(state, at);
    Ok(())
}

/// Drops what has been retired for longer than it can be undone.
pub(crate) fn forget_retired(state: &mut ClusterState, at: Micros) {
    for name in overdue(state, at) {
        let table = state.retired.remove(&name).filter(|d| d.in_place.is_none()).map(|d| d.table).or_else(|| seeds::named(state, &name));
        if let Some(table) = table {
            ddl::remove(state, table, at);
        }
    }
}

/// Retired definitions, and seeds kept with them, whose time to be put back is over.
#[must_use]
pub fn overdue(state: &ClusterState, at: Micros) -> Vec<String> {
    let is_over = |d: &&Definition| (d.in_place.is_some() || !state.protected.contains(&d.table)) && d.applied_at <= at.before(UNDO_TTL);
    state.retired.iter().filter(|(_, d)| is_over(d)).map(|(name, _)| name.clone()).chain(seeds::overdue(state, at)).collect()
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
