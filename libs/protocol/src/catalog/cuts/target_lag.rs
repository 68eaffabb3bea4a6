//! Target lags: a table that has one rests until it is nearly that far behind. Its ancestors run whenever any of their readers must.

use super::graph::Readers;
use super::{Cuts, Node, Track};
use common::ids::TableId;
use common::time::Micros;
use std::collections::BTreeSet;

/// This fraction of a target lag is left for the runs themselves.
const RUN_SHARE_DIVISOR: u32 = 4;

impl Cuts {
    /// The tables that may rest, because each of their descendants without readers has a target lag.
    #[must_use]
    pub fn relaxed(&self) -> BTreeSet<TableId> {
        self.relaxed_among(&|_| true)
    }

    /// The [relaxed](Self::relaxed) tables that `is_wanted` accepts. The walk visits only their descendants and the ancestors of those.
    fn relaxed_among(&self, is_wanted: &dyn Fn(&Node) -> bool) -> BTreeSet<TableId> {
        if self.nodes.values().all(|node| node.dependencies.target_lag.is_none()) {
            return BTreeSet::new();
        }
        let wanted: BTreeSet<TableId> = self.nodes.values().filter(|node| is_wanted(node)).map(|node| node.table).collect();
        if wanted.is_empty() {
            return wanted;
        }
        let readers = Readers::of(self);
        let (mut left, mut seen, mut strict) = (Vec::from_iter(wanted.iter().copied()), wanted.clone(), Vec::new());
        while let Some(table) = left.pop() {
            let direct = readers.direct(Track::Rows(table));
            if direct.is_empty() && self.node(table).is_some_and(|node| node.dependencies.target_lag.is_none()) {
                strict.push(table);
            }
            left.extend(direct.iter().copied().filter(|reader| seen.insert(*reader)));
        }
        self.without_lineage(wanted, &strict)
    }

    /// The tables that are behind, and start no run at `now`. `is_urgent` tells those with other work, such as a backfill.
    #[must_use]
    pub fn resting(&self, now: Micros, is_urgent: &dyn Fn(TableId) -> bool) -> BTreeSet<TableId> {
        let idle = self.relaxed_among(&|node| node.pending.is_some() && node.target.is_none());
        let idle: Vec<&Node> = idle.into_iter().filter_map(|table| self.node(table)).collect();
        let due = idle.iter().filter(|node| is_urgent(node.table) || self.must_run(node, now));
        self.without_lineage(idle.iter().map(|node| node.table).collect(), &Vec::from_iter(due.map(|node| node.table)))
    }

    fn must_run(&self, node: &Node, now: Micros) -> bool {
        // A stalled table is never exact, but passes cuts all the same.
        let since = node.exact_at.max(node.pending.and_then(|pending| self.time(pending - 1)));
        let is_overdue = |lag: std::time::Duration| since.is_none_or(|since| since.after(lag - lag / RUN_SHARE_DIVISOR) <= now);
        node.pending <= node.wanted
            || self.last(Track::Rows(node.table)).is_none_or(|span| !span.contents.unsettled.is_empty())
            || node.dependencies.target_lag.is_some_and(is_overdue)
    }

    fn without_lineage(&self, mut tables: BTreeSet<TableId>, of: &[TableId]) -> BTreeSet<TableId> {
        for node in self.lineage(of, &|_| true) {
            tables.remove(&node.table);
        }
        tables
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::cuts::Dependencies;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn a_strict_descendant_counts_even_if_it_is_not_asked_for() {
        let mut cuts = Cuts::default();
        for (table, input, has_lag) in [(1, 0, false), (2, 1, true), (3, 2, false), (4, 0, false), (5, 4, true)] {
            let target_lag = has_lag.then_some(Duration::from_secs(60));
            let dependencies = Dependencies { inputs: vec![TableId(input)], target_lag, ..Dependencies::default() };
            cuts.nodes.insert(TableId(table), Arc::new(Node { table: TableId(table), dependencies, ..Node::default() }));
        }
        assert_eq!(cuts.relaxed(), BTreeSet::from([TableId(4), TableId(5)]));
        assert_eq!(cuts.relaxed_among(&|node| [TableId(1), TableId(4)].contains(&node.table)), BTreeSet::from([TableId(4)]));
    }
}
