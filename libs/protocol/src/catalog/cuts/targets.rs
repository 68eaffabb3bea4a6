//! Which cut a table runs for.
//!
//! 1. A table takes the newest cut at which all its inputs have a version. It skips those before.
//! 2. Two inputs that skip different cuts would never meet. Their reader therefore holds a cut.
//! 3. No ancestor skips a held cut.

use super::{CutId, Cuts, Node, Span, Track};
use common::ids::TableId;
use std::collections::BTreeSet;

impl Cuts {
    /// The cut for which a table runs next. `None` while it waits for an input.
    #[must_use]
    pub fn target(&self, node: &Node) -> Option<CutId> {
        let Some(pending) = node.pending else { return self.equivalent(node, self.newest()).map(|_| self.newest()) };
        if let Some(begun) = node.target.filter(|cut| self.equivalent(node, *cut).is_some_and(|cuts| pending < cuts.end)) {
            return Some(begun.max(pending));
        }
        let last = node.stops.first().copied().unwrap_or_else(|| self.newest());
        self.common(node, pending, last, |span| span.contents.is_exact()).or_else(|| self.common(node, pending, last, |_| true))
    }

    /// The ancestor whose run a table without a [target](Self::target) waits for.
    #[must_use]
    pub fn awaited(&self, node: &Node) -> Option<TableId> {
        let slowest = |node: &&Node| {
            let inputs = node.dependencies.inputs.iter().filter_map(|input| self.node(*input)).filter(|input| input.pending.is_some());
            inputs.min_by_key(|input| input.pending).filter(|_| self.target(node).is_none())
        };
        std::iter::successors(slowest(&node), slowest).take(self.nodes.len()).last().map(|ancestor| ancestor.table)
    }

    /// The newest cut from `first` to `last` at which each dependency has a span that `accepts`.
    fn common(&self, node: &Node, first: CutId, last: CutId, accepts: fn(&Span) -> bool) -> Option<CutId> {
        let mut cut = last;
        while cut >= first {
            let lower = |cut: CutId, track: Track| Some(cut.min(self.history(track, cut).find(|span| accepts(span))?.until - 1));
            match node.tracks().try_fold(cut, lower)? {
                same if same == cut => return Some(cut),
                earlier => cut = earlier,
            }
        }
        None
    }

    /// Places the holds that tables need, and ends those that an input has skipped. It follows every other transition.
    pub fn place_holds(&mut self) {
        let idle: Vec<_> = self.nodes.values().filter(|node| node.pending.is_some() && node.target.is_none()).cloned().collect();
        for node in idle {
            // A runner may have chosen a later cut before it saw the hold.
            let is_possible = |cut: &CutId| node.tracks().all(|track| self.can_reach(track, *cut));
            let skipped: Vec<CutId> = node.stops.iter().copied().filter(|cut| !is_possible(cut)).collect();
            let has_branches = node.dependencies.inputs.iter().filter(|input| self.nodes.contains_key(*input)).nth(1).is_some();
            if has_branches && !node.hold.as_ref().is_some_and(is_possible) {
                let cut = self.cut_to_hold(&node);
                self.add_stops(&node.dependencies.inputs, cut);
                self.change_node(node.table, |node| node.hold = Some(cut));
            }
            if !skipped.is_empty() {
                self.change_node(node.table, |node| node.stops.retain(|cut| !skipped.contains(cut)));
            }
        }
    }

    /// Holds the newest cut for a read. Tables that all head for one cut get no further one, so that many reads cost as much as one.
    pub(super) fn hold_for_read(&mut self, tables: &[TableId]) {
        let behind: Vec<&Node> = tables.iter().filter_map(|table| self.node(*table)).filter(|node| node.pending.is_some()).collect();
        let meets = |node: &Node, cut: CutId| node.stops.contains(&cut) || self.at(Track::Rows(node.table), cut).is_some();
        if !behind.iter().flat_map(|node| &node.stops).any(|cut| behind.iter().all(|node| meets(node, *cut))) {
            self.add_stops(tables, self.newest());
        }
    }

    /// Each held cut can cost an ancestor a run. So this is the first cut that one of them heads for anyway, if no other has skipped it.
    fn cut_to_hold(&self, node: &Node) -> CutId {
        let inputs = &node.dependencies.inputs;
        let planned = || {
            let behind = self.lineage(inputs, &|ancestor| ancestor.pending.is_some());
            let cuts: BTreeSet<CutId> = behind.iter().flat_map(|ancestor| ancestor.stops.iter().copied().chain(ancestor.target)).collect();
            cuts.into_iter().filter(|cut| Some(*cut) >= node.pending).find(|cut| {
                self.before(inputs, *cut).into_iter().chain([node]).flat_map(Node::tracks).all(|track| self.can_reach(track, *cut))
            })
        };
        self.target(node).or_else(planned).unwrap_or_else(|| self.newest())
    }

    /// Those of `tables` and their ancestors that must still reach a cut for `tables` to do so.
    fn before(&self, tables: &[TableId], cut: CutId) -> Vec<&Node> {
        self.lineage(tables, &|node| node.pending.is_some_and(|pending| pending <= cut))
    }

    fn add_stops(&mut self, tables: &[TableId], cut: CutId) {
        for table in self.before(tables, cut).iter().map(|node| node.table).collect::<Vec<_>>() {
            self.change_node(table, |node| node.stops.extend([cut]));
        }
    }

    /// Whether a track has a value at a cut, or its table has not yet decided to skip that cut.
    fn can_reach(&self, track: Track, cut: CutId) -> bool {
        let is_before = |node: &Node| {
            let includes = |target: CutId| target <= cut || self.equivalent(node, target).is_some_and(|cuts| cuts.contains(&cut));
            node.pending.is_some_and(|pending| pending <= cut) && node.target.is_none_or(includes)
        };
        self.at(track, cut).is_some() || matches!(track, Track::Rows(table) if self.node(table).is_some_and(is_before))
    }
}
