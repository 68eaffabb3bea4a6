//! Roll-ups of metrics tables: finds one table from the other, and checks names and the targets of copies. It changes no state.

use crate::state::ClusterState;
use common::ids::Seq;
use common::schema::{Resolution, Table};
use common::time::Micros;
use common::{Error, Reason, Result};
use std::sync::Arc;

/// The deployed roll-ups of a metrics table, finest first.
pub(crate) fn rollups_of(state: &ClusterState, table: &Table) -> Vec<Arc<Table>> {
    table.spec.rollup_names().iter().filter_map(|name| deployed(state, table, name)).cloned().collect()
}

/// The table of this name, if its definition reads `source`.
pub(crate) fn deployed<'a>(state: &'a ClusterState, source: &Table, name: &str) -> Option<&'a Arc<Table>> {
    state.tables.get(&state.definitions.get(name).filter(|definition| definition.inputs.contains(&source.name))?.table)
}

/// The metrics table that has a roll-up of this name.
pub(crate) fn source_named<'a>(state: &'a ClusterState, rollup: &str) -> Option<&'a Arc<Table>> {
    let (name, resolution) = Resolution::split_name(rollup)?;
    state.table_named(name).filter(|source| source.spec.rollups().contains_key(&resolution))
}

/// The metrics table of a roll-up.
pub(super) fn source_of<'a>(state: &'a ClusterState, rollup: &Table) -> Option<&'a Arc<Table>> {
    let source = source_named(state, &rollup.name)?;
    (deployed(state, source, &rollup.name)?.id == rollup.id).then_some(source)
}

/// Refuses a direct change of a roll-up.
pub(super) fn check_unmanaged(state: &ClusterState, table: &Table) -> Result<()> {
    let Some(source) = source_of(state, table) else { return Ok(()) };
    Err(Error::refused(format!("table '{}' is the roll-up of '{}': change that table's retention, or drop it", table.name, source.name)))
}

/// Refuses a metrics table whose roll-up would need the name of another table.
pub(crate) fn check_rollup_name(state: &ClusterState, table: &Table) -> Result<()> {
    table.spec.rollup_names().iter().try_for_each(|name| check_free(state, table, name))
}

/// The same for one of its roll-ups.
pub(super) fn check_free(state: &ClusterState, table: &Table, name: &str) -> Result<()> {
    if state.table_named(name).is_none() {
        return Ok(());
    }
    Err(Error::already_exists(format!("table '{}' needs the name '{name}' for its roll-up: use another name for one of them", table.name)))
}

/// The version of a copy whose tablets have these versions; `None` if a run was published between them.
pub(super) fn copy_version(mut parts: impl Iterator<Item = Seq>) -> Option<Seq> {
    let first = parts.next()?;
    parts.all(|version| version == first).then_some(first)
}

/// What the new table of a clone or restore may lack. An older roll-up is accepted, because it may be the only one left.
pub(crate) fn copy_warning(state: &ClusterState, copy: &Table) -> Option<String> {
    if let Some(boundary) = copy.rollup_boundary() {
        let rollup = copy.spec.rollup_names().join("' and '");
        return Some(format!("the hours before {boundary} are missing until the original's roll-up is copied to '{rollup}'"));
    }
    let needed = copy_target(state, copy).ok()?.1.expired_before();
    let from = copy.sample_expiry.map(|expiry| format!("from {} and ", expiry.sealed_before)).unwrap_or_default();
    (copy.sealed_before() < needed).then(|| format!("the roll-up is older than the samples: hours {from}before {needed} may be incomplete"))
}

/// What a roll-up as of `time` may lack. The samples of a table as of that time have expired as far as the present ones.
pub(super) fn history_warning(time: Micros) -> String {
    format!("hours that have expired since {time} lack their native histograms, and the samples that were not rolled up by then")
}

/// The roll-up that `copy` replaces, and its metrics table.
///
/// # Errors
/// `FailedPrecondition` if there is none, or if data would be lost or erased subjects would come back.
pub(super) fn copy_target(state: &ClusterState, copy: &Table) -> Result<(Arc<Table>, Arc<Table>)> {
    let refuse = |reason: &str| Err(Error::refused(format!("cannot copy a roll-up to '{}': {reason}", copy.name)));
    let found = state.table_named(&copy.name).and_then(|rollup| Some((rollup, source_of(state, rollup)?)));
    let Some((rollup, source)) = found.filter(|(rollup, _)| rollup.spec.fits(&copy.spec)) else {
        return refuse("copy its metrics table first, wait for that table's roll-up, and name that as the target");
    };
    let resolution = Resolution::split_name(&copy.name).map(|(_, resolution)| resolution);
    let origin = copy.origins.first().and_then(|name| Resolution::split_name(name));
    let Some((original, _)) = origin.filter(|(_, copied)| Some(*copied) == resolution) else {
        return refuse("it has another resolution: name the roll-up with the same suffix as the target");
    };
    if !source.origins.iter().any(|origin| origin == original) {
        return refuse(&format!("it belongs to '{original}', and '{}' is no copy of that table: copy that one first", source.name));
    }
    if state.derived.get(&rollup.id).is_some_and(|derived| derived.windows.meets(Micros::MIN, source.sealed_before())) {
        let refused = refuse("it has expired hours of its own, which would be lost: copy both tables under a new name");
        return refused.map_err(|e| e.with_reason(Reason::DuplicateObject));
    }
    if rollup.spec.subject.is_some() && state.has_erasures_for(copy) {
        return refuse("it may hold erased subjects: copy it in a cluster without erasures");
    }
    Ok((rollup.clone(), source.clone()))
}
