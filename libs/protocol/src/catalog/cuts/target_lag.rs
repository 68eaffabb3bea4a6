//! Target lags: a table that has one rests until it is nearly that far behind. Its ancestors run whenever any of their readers must.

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
        if self.nodes.values().all(|node| node.dependencies.target_lag.is_none()) {
            return BTreeSet::new();
        }
        let read: BTreeSet<&TableId> = self.nodes.values().flat_map(|node| &node.dependencies.inputs).collect();
        let strict = self.nodes.values().filter(|node| node.dependencies.target_lag.is_none() && !read.contains(&node.table));
        self.without_lineage(self.nodes.keys().copied().collect(), &Vec::from_iter(strict.map(|node| node.table)))
    }

    /// The tables that are behind, and start no run at `now`. `is_urgent` tells those with other work, such as a backfill.
    #[must_use]
    pub fn resting(&self, now: Micros, is_urgent: &dyn Fn(TableId) -> bool) -> BTreeSet<TableId> {
        let idle = self.relaxed().into_iter().filter_map(|table| self.node(table));
        let idle: Vec<&Node> = idle.filter(|node| node.pending.is_some() && node.target.is_none()).collect();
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
