//! Secondary index from a table to its tablets and to the derived tables that read it. An update costs O(changes).

use crate::state::{ClusterState, DerivedState, Tablet, differences};
use common::ids::{TableId, TabletId};
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};

/// The tablets and the followers of each table.
#[derive(Clone, Debug, Default)]
pub struct ByTable {
    /// Of the state that it follows.
    at: (OrdMap<TabletId, Tablet>, OrdMap<TableId, DerivedState>),
    tablets: BTreeMap<TableId, BTreeSet<TabletId>>,
    followers: BTreeMap<TableId, BTreeSet<TableId>>,
}

impl ByTable {
    /// Those of a state.
    #[must_use]
    pub fn of(state: &ClusterState) -> Self {
        let mut new = Self::default();
        new.follow(state);
        new
    }

    /// Goes on to a state, whatever it followed before.
    pub fn follow(&mut self, state: &ClusterState) {
        let (tablets, derived) = std::mem::replace(&mut self.at, (state.tablets.clone(), state.derived.clone()));
        for (id, now) in differences(&tablets, &state.tablets) {
            let table = |tablet: Option<&Tablet>| -> BTreeSet<TableId> { tablet.map(|t| t.table).into_iter().collect() };
            change(&mut self.tablets, *id, &table(tablets.get(id)), &table(now));
        }
        for (id, now) in differences(&derived, &state.derived) {
            let inputs = |derived: Option<&DerivedState>| -> BTreeSet<TableId> {
                derived.into_iter().flat_map(|d| &d.inputs).map(|f| f.input).collect()
            };
            change(&mut self.followers, *id, &inputs(derived.get(id)), &inputs(now));
        }
    }

    /// The tablets of a table.
    pub fn tablets(&self, table: TableId) -> impl Iterator<Item = TabletId> {
        self.tablets.get(&table).into_iter().flatten().copied()
    }

    /// The derived tables that follow a table.
    pub fn followers(&self, table: TableId) -> impl Iterator<Item = TableId> {
        self.followers.get(&table).into_iter().flatten().copied()
    }
}

/// Lists an id under other tables than before.
fn change<T: Ord + Copy>(all: &mut BTreeMap<TableId, BTreeSet<T>>, id: T, was: &BTreeSet<TableId>, is: &BTreeSet<TableId>) {
    for table in was.difference(is) {
        if let Some(ids) = all.get_mut(table) {
            ids.remove(&id);
            if ids.is_empty() {
                all.remove(table);
            }
        }
    }
    for table in is.difference(was) {
        all.entry(*table).or_default().insert(id);
    }
}
