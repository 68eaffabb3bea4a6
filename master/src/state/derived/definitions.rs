//! Applying definitions: creates, replaces, renames and removes derived tables in one atomic change.
//!
//! The resulting dependency graph must be acyclic, and every input must exist. Each derived table gets one cursor per input.

use super::{claims, initial_clone, retirement, seeds};
use crate::state::model::checked_graph::CheckedGraph;
use crate::state::model::graph::{Graph, check_acyclic};
use crate::state::model::names;
use crate::state::tables::{ddl, renames, system};
use crate::state::{ClusterState, Definition, DerivedState};
use common::ids::TableId;
use common::schema::{TableKind, TableSpec};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use protocol::catalog::FollowedInput;
use protocol::environment::{self, NEXT};
use protocol::rpc::master::PutDefinition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The arguments of [`protocol::rpc::master::Command::ApplyDefinitions`].
pub(crate) struct ApplyRequest<'a> {
    pub(crate) sources: &'a [TableSpec],
    pub(crate) put: &'a [PutDefinition],
    pub(crate) remove: &'a [String],
    pub(crate) base: Option<u64>,
    pub(crate) seeds: &'a str,
}

/// Makes a change. One that was planned on a base may come again, as its answer was lost: then there is nothing left to do.
///
/// # Errors
/// `FailedPrecondition` if definitions have changed since the base; as creating tables, placing seeds and [`apply`] fail.
pub(crate) fn change(state: &mut ClusterState, wanted: &ApplyRequest<'_>, at: Micros) -> Result<()> {
    let outdated = check_base(state, wanted.base);
    // What is gone cannot be removed again.
    let is_refused = outdated.is_err() || !wanted.remove.is_empty();
    if wanted.base.is_some() && is_refused && is_applied(state, wanted) {
        return Ok(());
    }
    outdated?;
    wanted.sources.iter().try_for_each(|spec| ddl::declare_raw(state, spec))?;
    if !wanted.seeds.is_empty() {
        let kept = retirement::undo_environment(state);
        seeds::place(state, wanted.seeds, &kept, at)?;
    }
    apply(state, wanted.put, wanted.remove, at)
}

/// Whether the state already matches the request.
fn is_applied(state: &ClusterState, wanted: &ApplyRequest<'_>) -> bool {
    let is_there = |spec: &TableSpec| state.table_named(&spec.name).is_some_and(|t| t.kind == TableKind::Raw && t.spec == *spec);
    let serves = |name: &str, put: &PutDefinition| {
        state.definitions.get(name).is_some_and(|d| d.document == put.document && d.fingerprint == put.fingerprint)
    };
    // What was built beside production may have taken its place meanwhile.
    let is_put = |put: &PutDefinition| serves(&full_name(put), put) || (put.environment == NEXT && serves(&put.spec.name, put));
    let is_gone = |name: &String| !state.definitions.contains_key(name) && seeds::named(state, name).is_none();
    wanted.sources.iter().all(is_there)
        && wanted.put.iter().all(is_put)
        && wanted.remove.iter().all(is_gone)
        && seeds::of(state, wanted.seeds).is_empty()
}

/// Creates, replaces and removes definitions.
///
/// # Errors
/// `InvalidArgument` for names given twice, missing inputs and circles, `AlreadyExists` where a table that no
/// definition makes has the name, `NotFound` for removing what is not there, `FailedPrecondition` for removing what is
/// read, and for removing or replacing a protected table.
fn apply(state: &mut ClusterState, put: &[PutDefinition], remove: &[String], at: Micros) -> Result<()> {
    check_names(state, put, remove)?;
    check_graph(state, put, remove)?;
    let before = state.definitions.clone();
    for name in remove {
        if let Some(old) = state.definitions.get(name) {
            ddl::check_unprotected(state, old.table)?;
            retirement::retire(state, name, &retirement::undo_environment(state), at);
        } else if let Some(seed) = seeds::named(state, name) {
            ddl::check_unprotected(state, seed)?;
            ddl::remove(state, seed, at);
        }
    }
    // Before any put: a definition may be given the name that another one leaves.
    for (old, new) in renamed(state, put) {
        rename_definition(state, &old, &new, at);
    }
    for one in put {
        put_one(state, one, at)?;
    }
    follow_inputs(state, at);
    state.checked_graph = CheckedGraph::of(state);
    system::drop_unused_system_tables(state, at);
    if state.definitions != before {
        state.definitions_version += 1;
    }
    Ok(())
}

fn check_names(state: &ClusterState, put: &[PutDefinition], remove: &[String]) -> Result<()> {
    let mut seen = BTreeSet::new();
    let full: Vec<_> = put.iter().map(full_name).collect();
    for name in full.iter().chain(remove) {
        if !seen.insert(name) {
            return Err(Error::invalid(format!("definition '{name}' is given twice")));
        }
    }
    for (one, full) in put.iter().zip(&full) {
        let name = &one.spec.name;
        names::check_dataset(name)?;
        if !environment::of(name).is_empty() {
            return Err(Error::invalid(format!(
                "definition '{name}': '__' in a dataset name is reserved for environments; use a single '_'"
            )));
        }
        if state.table_named(full).is_some_and(|t| t.kind != TableKind::Derived) {
            return Err(Error::already_exists(format!("table '{full}' exists already and is not made by a definition")));
        }
    }
    match remove.iter().find(|name| !state.definitions.contains_key(*name) && seeds::named(state, name).is_none()) {
        Some(name) => Err(Error::not_found(format!("definition '{name}' does not exist"))),
        None => Ok(()),
    }
}

fn full_name(put: &PutDefinition) -> String {
    environment::name_in(&put.environment, &put.spec.name)
}

/// Checks the graph of definitions as it will be.
pub(crate) fn check_graph(state: &ClusterState, put: &[PutDefinition], remove: &[String]) -> Result<()> {
    let remove: BTreeSet<_> = remove.iter().cloned().chain(renamed(state, put).into_iter().map(|(old, _)| old)).collect();
    let put: BTreeMap<String, &Vec<String>> = put.iter().map(|p| (full_name(p), &p.inputs)).collect();
    let inputs_of =
        |name: &str| put.get(name).copied().or_else(|| Some(&state.definitions.get(name).filter(|_| !remove.contains(name))?.inputs));
    let exists = |name: &str| {
        inputs_of(name).is_some() || (!remove.contains(name) && state.tables.named(name).any(|t| t.kind != TableKind::Derived))
    };
    let moving = put.keys().filter(|name| !state.definitions.contains_key(*name)).chain(&remove).cloned().collect();
    // A new cycle passes through a suspect, so it lies upstream of one.
    let mut pending = Vec::from_iter(state.checked_graph.suspects(state, moving).into_iter().chain(put.keys().cloned()));
    let mut resolved = BTreeMap::<String, Vec<String>>::new();
    while let Some(name) = pending.pop() {
        let Some(inputs) = inputs_of(&name).filter(|_| !resolved.contains_key(&name)) else { continue };
        let inputs = Vec::from_iter(inputs.iter().map(|input| resolve_input(&name, input, exists)));
        pending.extend(inputs.iter().cloned());
        resolved.insert(name, inputs);
    }
    let graph: Graph<'_> = resolved.iter().map(|(name, inputs)| (name.as_str(), inputs.iter().map(String::as_str).collect())).collect();
    for (name, inputs) in &graph {
        let Some(missing) = inputs.iter().find(|input| !exists(input)) else { continue };
        return Err(if remove.contains(*missing) {
            Error::refused(format!("definition '{missing}' is read by '{name}': remove or change that too"))
        } else {
            Error::invalid(format!("definition '{name}' reads '{missing}', which does not exist: create that table first"))
        });
    }
    check_acyclic(&graph)
}

/// Resolves an input name in the definition of `reader`. A table in the reader's own environment takes precedence.
fn resolve_input(reader: &str, input: &str, exists: impl Fn(&str) -> bool) -> String {
    let own = environment::name_in(environment::of(reader), input);
    if exists(&own) { own } else { input.to_owned() }
}

fn put_one(state: &mut ClusterState, put: &PutDefinition, at: Micros) -> Result<()> {
    let name = full_name(put);
    let spec = TableSpec { name: name.clone(), ..put.spec.clone() };
    let old = state.definitions.get(&name).cloned();
    let table = match &old {
        Some(d) if !put.anew && state.tables.get(&d.table).is_some_and(|t| t.spec.fits(&spec)) => {
            change_in_place(state, &name, &spec, &put.fingerprint, at);
            d.table
        }
        Some(d) => {
            ddl::check_unprotected(state, d.table)?;
            retirement::retire(state, &name, &retirement::undo_environment(state), at);
            new_table(state, put, &spec, at)?
        }
        None => new_table(state, put, &spec, at)?,
    };
    let inputs: Vec<_> = put.inputs.iter().cloned().collect::<BTreeSet<_>>().into_iter().collect();
    let mut new = Definition {
        table,
        document: put.document.clone(),
        fingerprint: put.fingerprint.clone(),
        inputs,
        paused: old.as_ref().is_some_and(|d| d.paused),
        applied_at: old.as_ref().map_or(at, |d| d.applied_at),
        change: old.as_ref().map_or(0, |d| d.change),
        in_place: None,
    };
    if old.as_ref() != Some(&new) {
        (new.applied_at, new.change) = (at, state.definitions_version + 1);
    }
    state.definitions.insert(name, new);
    Ok(())
}

fn new_table(state: &mut ClusterState, put: &PutDefinition, spec: &TableSpec, at: Micros) -> Result<TableId> {
    if let Some(clone) = initial_clone::begin(state, put, spec, at)? {
        return Ok(clone);
    }
    let id = ddl::create(state, spec, TableKind::Derived)?.id;
    state.derived.insert(id, DerivedState::default());
    Ok(id)
}

/// Readies a table for the next definition, which it [fits](TableSpec::fits): it takes over what is said for people, and how long rows
/// stay. With another fingerprint all of it is due, and production keeps the definition that it had for a rollback.
pub(crate) fn change_in_place(state: &mut ClusterState, name: &str, spec: &TableSpec, fingerprint: &str, at: Micros) {
    let Some(old) = state.definitions.get(name).cloned() else { return };
    let Some(table) = state.tables.get(&old.table).cloned() else { return };
    if table.spec != *spec {
        state.tables.insert(table.id, Arc::new(table.respecified(spec.clone())));
    }
    if old.fingerprint == fingerprint {
        return;
    }
    recompute(state, table.id, at);
    if environment::of(name).is_empty() {
        let kept = Definition { applied_at: at, in_place: Some(Box::new(table.spec.clone())), ..old };
        state.retired.insert(environment::name_in(&retirement::undo_environment(state), name), kept);
    }
}

/// Marks everything ever published due; the table stays, its rows are served until they are replaced.
fn recompute(state: &mut ClusterState, table: TableId, at: Micros) {
    claims::abort_all(state, table, at);
    if let Some(d) = state.derived.get_mut(&table) {
        d.forced = d.forced.union(&d.windows);
    }
}

/// Gives each derived table one entry an input. Who loses an input (it was replaced, or is not read any
/// more) loses the dirty set with it, so all that it has published is due.
pub(crate) fn follow_inputs(state: &mut ClusterState, at: Micros) {
    let id_of = |name: &str| state.tables.named(name).last().map(|table| table.id);
    let mut lost = Vec::new();
    for name in state.checked_graph.suspects(state, BTreeSet::new()) {
        let Some(definition) = state.definitions.get(&name) else { continue };
        let Some(derived) = state.derived.get_mut(&definition.table) else { continue };
        let wanted: Vec<_> =
            definition.inputs.iter().filter_map(|input| id_of(&resolve_input(&name, input, |own| id_of(own).is_some()))).collect();
        let (kept, gone): (Vec<_>, Vec<_>) = std::mem::take(&mut derived.inputs).into_iter().partition(|f| wanted.contains(&f.input));
        derived.inputs = kept;
        for followed in gone {
            derived.forced = derived.forced.union(&followed.dirty);
            lost.push(definition.table);
        }
        for input in wanted {
            if !derived.inputs.iter().any(|f| f.input == input) {
                derived.inputs.push(FollowedInput { input, cursor: VersionMap::default(), dirty: RangeSet::empty() });
            }
        }
        derived.inputs.sort_by_key(|f| f.input);
    }
    for table in lost {
        recompute(state, table, at);
    }
}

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

/// The names of definitions that others take over, table and all, each with the new one: in an order in which that is free.
fn renamed(state: &ClusterState, put: &[PutDefinition]) -> Vec<(String, String)> {
    let names = |p: &PutDefinition| {
        Some((environment::name_in(&p.environment, p.renamed_from.as_ref()?), environment::name_in(&p.environment, &p.spec.name)))
    };
    let (mut left, mut moves) = (put.iter().filter_map(names).collect::<Vec<_>>(), Vec::<(String, String)>::new());
    loop {
        let serves = |name: &String| state.definitions.contains_key(name) && !moves.iter().any(|(old, _)| old == name);
        let Some(next) = left.iter().position(|(old, new)| serves(old) && !serves(new)) else { return moves };
        moves.push(left.remove(next));
    }
}

/// Renames a definition and its table.
fn rename_definition(state: &mut ClusterState, old: &str, new: &str, at: Micros) {
    let Some(definition) = state.definitions.remove(old) else { return };
    ddl::rename(state, definition.table, new);
    renames::remember(state, (definition.table, old), (definition.table, new), at);
    state.definitions.insert(new.to_owned(), definition);
}
