use super::{claims, commands, environments, seeds};
use crate::state::model::graph::{Graph, check_acyclic};
use crate::state::model::names;
use crate::state::tables::{ddl, environment_clones, system};
use crate::state::{ClusterState, Definition, Derived};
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

/// A change of definitions with what comes along, as [`protocol::rpc::master::Command::ApplyDefinitions`] has it.
pub(crate) struct Wanted<'a> {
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
pub(crate) fn change(state: &mut ClusterState, wanted: &Wanted<'_>, at: Micros) -> Result<()> {
    let outdated = environments::check_base(state, wanted.base);
    // What is gone cannot be removed again.
    let is_refused = outdated.is_err() || !wanted.remove.is_empty();
    if wanted.base.is_some() && is_refused && is_made(state, wanted) {
        return Ok(());
    }
    outdated?;
    wanted.sources.iter().try_for_each(|spec| ddl::declare_raw(state, spec))?;
    if !wanted.seeds.is_empty() {
        let kept = environments::undo(state);
        seeds::place(state, wanted.seeds, &kept, at)?;
    }
    apply(state, wanted.put, wanted.remove, at)
}

/// Whether all that a change asks for is as it asks for it.
fn is_made(state: &ClusterState, wanted: &Wanted<'_>) -> bool {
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
            environments::leave(state, name, &environments::undo(state), at);
        } else if let Some(seed) = seeds::named(state, name) {
            ddl::check_unprotected(state, seed)?;
            ddl::remove(state, seed, at);
        }
    }
    // Before any put: a definition may be given the name that another one leaves.
    for (old, new) in environments::renamed(state, put) {
        environments::take_over(state, &old, &new);
    }
    for one in put {
        put_one(state, one, at)?;
    }
    follow_inputs(state, at);
    system::forget_system(state, at);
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
            return Err(Error::invalid(format!("definition '{name}': two _ in a dataset stand before an environment's name; write one")));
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
    let remove: Vec<_> = remove.iter().cloned().chain(environments::renamed(state, put).into_iter().map(|(old, _)| old)).collect();
    let kept = state.definitions.iter().filter(|(name, _)| !remove.contains(name)).map(|(name, d)| (name.clone(), d.inputs.clone()));
    let read: BTreeMap<String, Vec<String>> = kept.chain(put.iter().map(|p| (full_name(p), p.inputs.clone()))).collect();
    let others = state.tables.values().filter(|t| t.kind != TableKind::Derived && !remove.contains(&t.name));
    let others: BTreeSet<_> = others.map(|t| t.name.as_str()).collect();
    let exists = |own: &str| read.contains_key(own) || others.contains(own);
    let resolved: BTreeMap<String, Vec<String>> =
        (read.iter()).map(|(name, inputs)| (name.clone(), inputs.iter().map(|input| meant(name, input, exists)).collect())).collect();
    let graph: Graph<'_> = resolved.iter().map(|(name, inputs)| (name.as_str(), inputs.iter().map(String::as_str).collect())).collect();
    for (name, inputs) in &graph {
        let Some(missing) = inputs.iter().find(|i| !others.contains(**i) && !graph.contains_key(**i)) else { continue };
        return Err(if remove.iter().any(|r| r == missing) {
            Error::refused(format!("definition '{missing}' is read by '{name}': remove or change that too"))
        } else {
            Error::invalid(format!("definition '{name}' reads '{missing}', which does not exist: create that table first"))
        });
    }
    check_acyclic(&graph)
}

/// The table that the definition of `reader` means by the name of an input: one of its own environment, if there is.
fn meant(reader: &str, input: &str, exists: impl Fn(&str) -> bool) -> String {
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
            environments::leave(state, &name, &environments::undo(state), at);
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
    if let Some(clone) = environment_clones::begin(state, put, spec, at)? {
        return Ok(clone);
    }
    let id = ddl::create(state, spec, TableKind::Derived)?.id;
    state.derived.insert(id, Derived::default());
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
        state.retired.insert(environment::name_in(&environments::undo(state), name), kept);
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
    let ids: BTreeMap<_, _> = state.tables.values().map(|t| (t.name.clone(), t.id)).collect();
    let mut lost = Vec::new();
    for (name, definition) in &state.definitions {
        let Some(derived) = state.derived.get_mut(&definition.table) else { continue };
        let wanted: Vec<_> =
            (definition.inputs.iter()).filter_map(|input| ids.get(&meant(name, input, |own| ids.contains_key(own))).copied()).collect();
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

pub(crate) fn of_name<'a>(state: &'a mut ClusterState, name: &str) -> Result<&'a mut Definition> {
    state.definitions.get_mut(name).ok_or_else(|| Error::not_found(format!("no definition makes a table '{name}'")))
}

/// Pauses or resumes a table's runs; one under way goes on.
///
/// # Errors
/// `NotFound`.
pub(crate) fn pause(state: &mut ClusterState, name: &str, paused: bool) -> Result<()> {
    let definition = of_name(state, name)?;
    definition.paused = paused;
    let table = definition.table;
    if let Some(derived) = state.derived.get_mut(&table).filter(|_| !paused) {
        derived.resumed += 1;
    }
    Ok(())
}

/// Marks windows due by force.
///
/// # Errors
/// `NotFound`.
pub(crate) fn mark_dirty(state: &mut ClusterState, name: &str, windows: &RangeSet) -> Result<()> {
    let table = of_name(state, name)?.table;
    if let Some(d) = state.derived.get_mut(&table) {
        commands::force(d, windows);
    }
    Ok(())
}
