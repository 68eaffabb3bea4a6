//! The roll-ups of a metrics table that is replaced by its copy.
//!
//! The copy's roll-up tables take over the definitions of the present ones, and the table expires from where the copy had got to.

use crate::state::derived::claims;
use crate::state::tables::{ddl, readers, rollups};
use crate::state::{ClusterState, DerivedState};
use common::ids::TableId;
use common::schema::{Resolution, Table, TableKind};
use common::time::Micros;
use common::{Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Refuses a copy whose expired hours the roll-ups of `old` would lack afterwards.
pub(super) fn check_complete(state: &ClusterState, old: &Table, copy: &Table, at: Micros) -> Result<()> {
    let Some(expiry) = copy.sample_expiry else { return Ok(()) };
    let refuse = |reason: String| Err(Error::refused(format!("{reason}, or keep the present roll-ups with --keep-rollups")));
    let (wanted, starts) = (old.spec.rollups(), copy.rollup_starts(at));
    let oldest_wanted = starts.iter().filter(|(resolution, _)| wanted.contains_key(*resolution)).map(|(_, from)| *from).min();
    for (resolution, from) in starts {
        let (name, first) = (resolution.table_name(&copy.name), from.max(expiry.first_hour));
        if first >= expiry.expired_before {
            continue;
        }
        if !wanted.contains_key(&resolution) {
            if oldest_wanted.is_none_or(|other| first < other) {
                return refuse(format!("only '{name}' has the oldest hours of the copy: add retention.{resolution} to '{}'", old.name));
            }
            continue;
        }
        // The first windows of two resolutions can be a day apart.
        let early = Micros(first.0.saturating_add(Resolution::DAILY.micros())).min(expiry.expired_before);
        let is_computed = |rollup: &Table| state.derived.get(&rollup.id).is_some_and(|derived| derived.windows.meets(Micros::MIN, early));
        if !rollups::deployed(state, copy, &name).is_some_and(|rollup| !rollup.origins.is_empty() || is_computed(rollup)) {
            let original = resolution.table_name(&old.name);
            return refuse(format!("the copy lacks the hours before {}: restore '{original}' as '{name}' first", expiry.expired_before));
        }
    }
    Ok(())
}

/// [`Table::rollups_from`] of the copy, once it has the retention of `old`.
pub(super) fn starts(old: &Table, copy: &Table, at: Micros) -> BTreeMap<String, Micros> {
    let (had, mut starts) = (copy.spec.rollups(), BTreeMap::new());
    for (resolution, age) in old.spec.rollups() {
        let known = copy.rollups_from.get(&resolution.to_string()).copied().unwrap_or(Micros::MIN);
        let from = had.get(&resolution).map_or(Micros::MAX, |was| if *was < age { known.max(at.before(*was)) } else { known });
        starts.insert(resolution.to_string(), from.min(resolution.window().ceil(copy.expired_before())));
    }
    starts.retain(|_, from| *from != Micros::MIN);
    starts
}

/// The table that follows the retired roll-up `former`: the copy's of that resolution, or else an empty one. It has no definition yet.
pub(super) fn successor(state: &mut ClusterState, former: &Table, copy: &Table, at: Micros) -> Result<TableId> {
    let name = Resolution::split_name(&former.name).map(|(_, resolution)| resolution.table_name(&copy.name));
    let Some(rollup) = name.and_then(|name| rollups::deployed(state, copy, &name).cloned()) else {
        let id = ddl::create(state, &former.spec, TableKind::Derived)?.id;
        state.derived.insert(id, DerivedState::default());
        return Ok(id);
    };
    ddl::check_unprotected(state, rollup.id)?;
    readers::check_unread(state, &rollup)?;
    claims::abort_all(state, rollup.id, at);
    // It reads the copy again once that has its new name.
    if let Some(derived) = state.derived.get_mut(&rollup.id) {
        derived.inputs.clear();
    }
    state.definitions.remove(&rollup.name);
    state.tables.insert(rollup.id, Arc::new(Table { name: former.name.clone(), ..rollup.respecified(former.spec.clone()) }));
    Ok(rollup.id)
}
