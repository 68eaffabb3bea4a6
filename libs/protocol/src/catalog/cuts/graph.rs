//! The graph of the nodes: ancestors, descendants, and the tables that share a clock.

use super::{Cuts, Node, Track};
use common::ids::TableId;
use std::collections::{BTreeMap, BTreeSet};

/// The tables that depend directly on each track.
pub(super) struct Readers {
    /// Sorted, with one entry for each reader of a track.
    tracks: Vec<Track>,
    /// The reader of each of those entries.
    tables: Vec<TableId>,
}

impl Readers {
    pub(super) fn of(cuts: &Cuts) -> Self {
        let mut edges: Vec<(Track, TableId)> = Vec::with_capacity(cuts.nodes.len());
        for node in cuts.nodes.values() {
            edges.extend(node.tracks().map(|track| (track, node.table)));
        }
        // The stable sort is linear in the long runs that are already in order.
        edges.sort_by_key(|(track, _)| *track);
        let (tracks, tables) = edges.into_iter().unzip();
        Self { tracks, tables }
    }

    pub(super) fn direct(&self, track: Track) -> &[TableId] {
        &self.tables[self.tracks.partition_point(|other| *other < track)..self.tracks.partition_point(|other| *other <= track)]
    }
}

impl Cuts {
    /// The derived ones among `tables` and their ancestors. The walk does not enter a node that `enters` rejects.
    pub fn lineage(&self, tables: &[TableId], enters: &dyn Fn(&Node) -> bool) -> Vec<&Node> {
        let (mut left, mut seen, mut found) = (tables.to_vec(), BTreeSet::new(), Vec::new());
        while let Some(table) = left.pop() {
            if let Some(node) = self.node(table).filter(|node| seen.insert(table) && enters(node)) {
                left.extend(&node.dependencies.inputs);
                found.push(node);
            }
        }
        found
    }

    /// These tables, and all that a path of dependencies in any direction connects with them.
    #[must_use]
    pub fn connected(&self, mut tables: BTreeSet<TableId>) -> BTreeSet<TableId> {
        loop {
            let before = tables.len();
            for node in self.nodes.values() {
                let members = node.dependencies.inputs.iter().chain([&node.table]);
                if members.clone().any(|table| tables.contains(table)) {
                    tables.extend(members);
                }
            }
            if tables.len() == before {
                return tables;
            }
        }
    }

    /// Gives one clock to all tables on whose `now()` one result depends. Returns the tables whose clock has changed.
    pub(super) fn assign_clocks(&mut self) -> Vec<TableId> {
        let readers = Readers::of(self);
        let with_clock: Vec<TableId> = self.nodes.values().filter(|node| node.dependencies.has_clock).map(|node| node.table).collect();
        let (mut timed, mut left) = (BTreeSet::new(), with_clock.clone());
        while let Some(table) = left.pop() {
            if timed.insert(table) {
                left.extend(readers.direct(Track::Rows(table)));
            }
        }
        // Each connected component of the tables that depend on any clock has one.
        let mut clocks = BTreeMap::new();
        for lowest in with_clock {
            let (mut members, mut left) = (Vec::new(), vec![lowest]);
            while let Some(table) = left.pop() {
                let Some(node) = self.node(table).filter(|_| timed.remove(&table)) else { continue };
                members.extend(node.dependencies.has_clock.then_some(table));
                left.extend(node.dependencies.inputs.iter().chain(readers.direct(Track::Rows(table))));
            }
            clocks.extend(members.iter().map(|table| (*table, (Some(lowest), members.len() > 1))));
        }
        let wanted = |table: TableId| clocks.get(&table).copied().unwrap_or_default();
        let changed = self.nodes.values().filter(|node| (node.clock, node.shares_clock) != wanted(node.table));
        let changed: Vec<TableId> = changed.map(|node| node.table).collect();
        changed.iter().for_each(|table| self.change_node(*table, |node| (node.clock, node.shares_clock) = wanted(*table)));
        changed
    }
}
