//! Environment seeds: lookup tables that an environment has its own copy of, because its project's rows differ from
//! production's.
//!
//! A seed is a raw table named within its environment, and it shares the lifecycle of that environment's definitions. It is
//! promoted with them, kept for rollback as long as they are, and dropped with them.
//!
//! A seed whose schema changes, or whose changed rows exceed one write, is first loaded in a separate environment. Readers
//! therefore never see a partly loaded seed.

use crate::state::ClusterState;
use crate::state::tables::{ddl, snapshots, table_procedures};
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::{Error, Result};
use protocol::environment::{self, NEXT, name_in, split};
use protocol::rpc::master::UNDO_TTL;
use std::sync::Arc;

/// Creates one, or answers with the one that has this form already; one of another form makes way for it. Definitions are then to
/// follow it.
///
/// # Errors
/// `InvalidArgument` for production and for a bad spec, `AlreadyExists` for a table of this name that is none of these.
pub(crate) fn create(state: &mut ClusterState, environment: &str, spec: &TableSpec, at: Micros) -> Result<Arc<Table>> {
    if environment.is_empty() {
        return Err(Error::invalid("a seed needs an environment: in production, create it as an ordinary table"));
    }
    if !environment::of(&spec.name).is_empty() {
        return Err(Error::invalid(format!("seed '{}': '__' in a dataset name is reserved for environments; use a single '_'", spec.name)));
    }
    let spec = TableSpec { name: name_in(environment, &spec.name), ..spec.clone() };
    let other = named(state, &spec.name).filter(|id| state.tables.get(id).is_some_and(|t| t.spec != spec));
    if let Some(other) = other {
        ddl::check_unprotected(state, other)?;
        ddl::remove(state, other, at);
    }
    let table = ddl::create_raw(state, &spec)?;
    if !state.seeds.contains_key(&table.id) {
        state.seeds.insert(table.id, at);
    }
    Ok(table)
}

/// Moves the ones that lie in the environment `loaded` to where they [belong](environment::loaded_for), in the place of those that are
/// there: production's are kept in the environment `kept`, or stay until definitions fit those that wait in [`NEXT`]. Definitions are
/// then to follow them.
///
/// # Errors
/// `FailedPrecondition` if there are none, or one that is replaced is protected; `AlreadyExists` where a definition makes a table of that name.
pub(crate) fn place(state: &mut ClusterState, loaded: &str, kept: &str, at: Micros) -> Result<()> {
    let seeds = of(state, loaded);
    if seeds.is_empty() {
        return Err(Error::refused(format!("no seeds are loaded in environment '{loaded}': apply again")));
    }
    for seed in seeds {
        match environment::loaded_for(loaded) {
            Some("") if fits(state, seed) => replace(state, seed, kept, at)?,
            None | Some("") => move_to(state, seed, NEXT, at)?,
            Some(environment) => move_to(state, seed, environment, at)?,
        }
    }
    state.definitions_version += 1;
    Ok(())
}

/// Whether all that reads production's table of a seed's name can read the seed as well.
fn fits(state: &ClusterState, seed: TableId) -> bool {
    let Some(new) = state.tables.get(&seed) else { return false };
    let old = state.table_named(&split(&new.name).1);
    old.is_none_or(|old| old.kind == TableKind::Raw && old.spec.key == new.spec.key && old.spec.columns == new.spec.columns)
}

/// Moves a seed from the environment that it was loaded in to `environment`.
fn move_to(state: &mut ClusterState, seed: TableId, environment: &str, at: Micros) -> Result<()> {
    let Some(name) = state.tables.get(&seed).map(|t| name_in(environment, &split(&t.name).1)) else { return Ok(()) };
    table_procedures::check_free(state, &name)?;
    if let Some(old) = named(state, &name) {
        ddl::check_unprotected(state, old)?;
        ddl::remove(state, old, at);
    }
    if state.table_named(&name).is_some() {
        return Err(Error::already_exists(format!("table '{name}' is made by a definition: a seed cannot replace it")));
    }
    ddl::rename(state, seed, &name);
    state.seeds.insert(seed, at);
    Ok(())
}

/// The one of this name, its environment's mark included.
pub(crate) fn named(state: &ClusterState, name: &str) -> Option<TableId> {
    state.seeds.keys().copied().find(|id| state.tables.get(id).is_some_and(|t| t.name == name))
}

/// Those of an environment.
pub(crate) fn of(state: &ClusterState, environment: &str) -> Vec<TableId> {
    let is_there = |id: &TableId| state.tables.get(id).is_some_and(|t| environment::of(&t.name) == environment);
    state.seeds.keys().copied().filter(is_there).collect()
}

/// Puts those of an environment in the place of production's, which are kept in the environment `kept`.
///
/// # Errors
/// `AlreadyExists` where production has something else under the name of one.
pub(crate) fn promote(state: &mut ClusterState, environment: &str, kept: &str, at: Micros) -> Result<()> {
    of(state, environment).into_iter().try_for_each(|seed| replace(state, seed, kept, at))
}

/// Puts one in the place of production's.
fn replace(state: &mut ClusterState, seed: TableId, kept: &str, at: Micros) -> Result<()> {
    let Some(name) = state.tables.get(&seed).map(|t| split(&t.name).1) else { return Ok(()) };
    table_procedures::check_free(state, &name)?;
    if let Some(old) = state.table_named(&name).cloned() {
        if old.kind != TableKind::Raw {
            return Err(Error::already_exists(format!("table '{name}' is made by a definition: a seed cannot replace it")));
        }
        ddl::rename(state, old.id, &name_in(kept, &name));
        state.seeds.insert(old.id, at);
        transfer_settings(state, old.id, seed, at);
    }
    ddl::rename(state, seed, &name);
    state.seeds.remove(&seed);
    Ok(())
}

/// Moves protection, the watermark and the snapshot schedule to the table that now has the name.
fn transfer_settings(state: &mut ClusterState, old: TableId, new: TableId, at: Micros) {
    if state.protected.remove(&old) {
        state.protected.insert(new);
    }
    if let Some(watermark) = state.watermarks.remove(&old) {
        state.watermarks.insert(new, watermark);
    }
    if let Some(schedule) = state.schedules.get(&old).copied() {
        snapshots::table_dropped(state, old, at);
        state.schedules.insert(new, schedule);
    }
}

/// Names of replaced ones whose time to be put back is over, and of those that were loaded for a change that never came.
pub(crate) fn overdue(state: &ClusterState, at: Micros) -> impl Iterator<Item = String> {
    let over = state.seeds.iter().filter(move |&(id, since)| !state.protected.contains(id) && *since <= at.before(UNDO_TTL));
    let names = over.filter_map(|(id, _)| state.tables.get(id).map(|t| t.name.clone()));
    names.filter(|name| environment::expires(environment::of(name)))
}
