//! A cache that limits the checks of the dependency graph to the definitions that a change can affect.

use crate::state::{ClusterState, Definition, DerivedState, differences};
use common::ids::TableId;
use common::schema::Table;
use imbl::OrdMap;
use protocol::environment::split;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An earlier state in which the graph was valid and every derived table followed its inputs.
///
/// It is not stored. An empty one makes every definition a suspect, with the same outcome.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckedGraph {
    tables: OrdMap<TableId, Arc<Table>>,
    definitions: OrdMap<String, Definition>,
    derived: OrdMap<TableId, DerivedState>,
}

/// A cache makes no two states differ.
impl PartialEq for CheckedGraph {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl CheckedGraph {
    pub(crate) fn of(state: &ClusterState) -> Self {
        Self { tables: OrdMap::clone(&state.tables), definitions: state.definitions.clone(), derived: state.derived.clone() }
    }

    /// The names of the definitions that have changed since, or that read a name which has come or gone. `moving` are about to.
    pub(crate) fn suspects(&self, state: &ClusterState, mut moving: BTreeSet<String>) -> BTreeSet<String> {
        for (id, new) in differences(&self.tables, &state.tables) {
            let [old, new] = [self.tables.get(id), new].map(|table| table.map(|table| (&table.name, table.kind)));
            if old != new {
                moving.extend(old.into_iter().chain(new).map(|(name, _)| name.clone()));
            }
        }
        let mut suspects: BTreeSet<String> = differences(&self.definitions, &state.definitions).map(|(name, _)| name.clone()).collect();
        moving
            .extend(suspects.iter().filter(|name| self.definitions.contains_key(*name) != state.definitions.contains_key(*name)).cloned());
        suspects.extend(differences(&self.derived, &state.derived).filter_map(|(id, _)| Some(state.tables.get(id)?.name.clone())));
        if !moving.is_empty() {
            moving.extend(Vec::from_iter(moving.iter().map(|name| split(name).1)));
            let readers = state.definitions.iter().filter(|(_, reader)| reader.inputs.iter().any(|input| moving.contains(input)));
            suspects.extend(readers.map(|(name, _)| name.clone()));
        }
        suspects
    }
}
