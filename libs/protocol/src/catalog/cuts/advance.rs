//! The transitions of [`Cuts`]. Each takes the cut that it makes if it needs a new one, so one Raft entry makes at most one.

use super::graph::Readers;
use super::reads::MAX_READ_LOSS;
use super::{Contents, Cut, CutId, Cuts, Dependencies, Node, OPEN, Span, Track};
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::VersionMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a cut that nothing names stays after the next one was made. A runner has this long to claim it.
const RECENT: Duration = Duration::from_secs(2);
/// Cuts are pruned once in this many microseconds.
const PRUNE_INTERVAL: i64 = 500_000;

/// What a runner or a read has found. Repeating a proposal does no harm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Proposal {
    /// The definitions for which `declared` and `reached` hold.
    pub definitions_version: u64,
    /// New derived tables, and those with other dependencies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<(TableId, Dependencies)>,
    /// Versions of raw tables. They merge by maximum, so cuts only rise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<(TableId, VersionMap)>,
    /// Times of clocks and ages, which merge likewise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub times: Vec<(Track, Micros)>,
    /// Tables whose open span no longer describes them, as after a backfill request or a new watermark.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outdated: Vec<TableId>,
    /// Tables that have no more to compute for a cut.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reached: Vec<Reached>,
    /// Tables that a read needs at one cut.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<TableId>,
    /// Tables for which a client [wants](Node::wanted) the newest cut.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wanted: Vec<TableId>,
    /// See [`Node::read_floor`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub read_floors: Vec<(TableId, Seq)>,
}

/// A table at a cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reached {
    /// The derived table.
    pub table: TableId,
    /// The cut.
    pub cut: CutId,
    /// What it has there.
    pub contents: Contents,
}

impl Proposal {
    /// Whether it says nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self { definitions_version: self.definitions_version, ..Self::default() }
    }
}

impl Cuts {
    /// Applies a proposal.
    pub fn propose(&mut self, proposal: &Proposal, next: Cut) {
        proposal.reached.iter().for_each(|reached| self.reach(reached));
        let mut affected = self.declare(&proposal.declared, next);
        affected.extend(proposal.outdated.iter().filter(|table| self.node(**table).is_some_and(|node| node.pending.is_none())));
        if !(affected.is_empty() && proposal.versions.is_empty() && proposal.times.is_empty()) {
            let readers = Readers::of(self);
            let is_read = |track: Track| !readers.direct(track).is_empty();
            for (table, version) in &proposal.versions {
                if is_read(Track::Rows(*table)) && self.raise_version(*table, version, next) {
                    affected.extend(readers.direct(Track::Rows(*table)));
                }
            }
            for &(track, time) in &proposal.times {
                if is_read(track) && self.raise_time(track, time, next) {
                    affected.extend(readers.direct(track));
                }
            }
            self.make_cut(affected, &readers, next);
        }
        for &(table, floor) in &proposal.read_floors {
            self.change_node(table, |node| node.read_floor = node.read_floor.max(floor));
        }
        let newest = self.newest();
        proposal.wanted.iter().for_each(|table| self.change_node(*table, |node| node.wanted = Some(newest)));
        self.hold_for_read(&proposal.read);
    }

    /// A run for `target` has been claimed. `None`: it has ended without a publish.
    pub fn aim(&mut self, table: TableId, target: Option<CutId>) {
        self.change_node(table, |node| (node.target, node.hold) = (target, None));
    }

    /// A table has a new version. No cut changes its meaning, so a table that had reached the newest one needs another.
    pub fn publish(&mut self, table: TableId, next: Cut) {
        let current = self.history(Track::Rows(table), OPEN).take_while(|span| span.replaced_at.is_none());
        for span in current.map(|span| Span::clone(span)).collect::<Vec<_>>() {
            self.put(Span { replaced_at: Some(next.time), ..span });
        }
        if self.node(table).is_some_and(|node| node.pending.is_none()) {
            self.make_cut(vec![table], &Readers::of(self), next);
        }
    }

    /// Gives a table a span over all pending cuts that are equivalent to the one that it has reached.
    pub fn reach(&mut self, Reached { table, cut, contents }: &Reached) {
        self.change_node(*table, |node| node.target = None);
        let Some(node) = self.node(*table) else { return };
        let Some((cuts, pending)) = self.equivalent(node, *cut).zip(node.pending).filter(|(cuts, pending)| *pending < cuts.end) else {
            return;
        };
        let (track, from, until) = (Track::Rows(*table), cuts.start.max(pending), cuts.end);
        let exact_at = self.time(from.max(*cut)).filter(|_| contents.is_exact());
        let continued = self.last(track).filter(|last| last.until == from && last.contents == *contents);
        let from = continued.map_or(from, |last| last.from);
        self.put(Span { track, from, until, contents: contents.clone(), time: None, replaced_at: None });
        self.change_node(*table, |node| {
            (node.pending, node.exact_at) = ((until != OPEN).then_some(until), exact_at.or(node.exact_at));
            node.hold = node.hold.filter(|hold| *hold >= until);
            node.stops.retain(|stop| *stop >= until);
        });
    }

    /// Removes the nodes of tables that have no definition any more.
    pub fn remove(&mut self, tables: &[TableId], next: Cut) {
        for table in tables {
            self.nodes.remove(table);
        }
        let changed = self.assign_clocks();
        self.restart(&changed, next);
        let readers = Readers::of(self);
        self.make_cut(changed, &readers, next);
        self.prune(&readers, next.time);
    }

    /// Returns the tables whose dependencies have changed.
    fn declare(&mut self, declared: &[(TableId, Dependencies)], next: Cut) -> Vec<TableId> {
        let mut changed = Vec::new();
        for (table, dependencies) in declared {
            let known = self.node(*table);
            if known.is_none_or(|node| node.dependencies != *dependencies) {
                let node = Node { table: *table, dependencies: dependencies.clone(), ..known.cloned().unwrap_or_default() };
                self.nodes.insert(*table, Arc::new(node));
                changed.push(*table);
            }
        }
        if !changed.is_empty() {
            changed.extend(self.assign_clocks());
        }
        self.restart(&changed, next);
        changed
    }

    /// Makes tables skip all cuts before `next`, at which their new dependencies may have no value.
    fn restart(&mut self, tables: &[TableId], next: Cut) {
        for table in tables {
            self.close(*table, next);
            self.change_node(*table, |node| {
                (node.pending, node.target, node.hold, node.stops) = (Some(next.id), None, None, BTreeSet::new())
            });
        }
    }

    fn raise_version(&mut self, table: TableId, version: &VersionMap, next: Cut) -> bool {
        if self.nodes.contains_key(&table) || self.includes(table, version) {
            return false;
        }
        let ahead = self.last(Track::Rows(table)).map(|span| &span.contents.version).filter(|known| version.is_behind(known));
        let version = ahead.map_or_else(|| version.clone(), |known| known.max(version));
        self.append(Track::Rows(table), Contents { version, ..Contents::default() }, None, next);
        true
    }

    fn raise_time(&mut self, track: Track, time: Micros, next: Cut) -> bool {
        let is_later = self.last(track).and_then(|span| span.time) < Some(time);
        if is_later {
            self.append(track, Contents::default(), Some(time), next);
        }
        is_later
    }

    fn append(&mut self, track: Track, contents: Contents, time: Option<Micros>, next: Cut) {
        if let Some(last) = self.last(track) {
            self.put(Span { until: next.id, replaced_at: Some(next.time), ..Span::clone(last) });
        }
        self.put(Span { track, from: next.id, until: OPEN, contents, time, replaced_at: None });
    }

    /// Makes the cut, which the `affected` tables and their descendants must reach. Their clocks move to its time.
    fn make_cut(&mut self, mut affected: Vec<TableId>, readers: &Readers, next: Cut) {
        if affected.is_empty() {
            return;
        }
        let mut seen = BTreeSet::new();
        while let Some(table) = affected.pop() {
            if !seen.insert(table) {
                continue;
            }
            self.close(table, next);
            affected.extend(readers.direct(Track::Rows(table)));
            if let Some(clock) = self.node(table).and_then(|node| node.clock).map(Track::Clock)
                && self.raise_time(clock, next.time, next)
            {
                affected.extend(readers.direct(clock));
            }
        }
        let is_pruned = self.time(OPEN).is_some_and(|last| last.0 / PRUNE_INTERVAL == next.time.0 / PRUNE_INTERVAL);
        self.list.insert(next.id, Arc::new(next));
        if !is_pruned {
            self.prune(readers, next.time);
        }
    }

    /// Ends the open span of a derived table.
    fn close(&mut self, table: TableId, next: Cut) {
        let Some(span) = self.last(Track::Rows(table)).filter(|span| span.until == OPEN).cloned() else { return };
        let exact_at = span.contents.is_exact().then_some(next.time);
        self.put(Span { until: next.id, ..Span::clone(&span) });
        self.change_node(table, |node| (node.pending, node.exact_at) = (Some(next.id), exact_at.or(node.exact_at)));
    }

    /// Keeps the recent cuts and those that a node names, with their spans, and the spans that reads may still take.
    fn prune(&mut self, readers: &Readers, now: Micros) {
        let is_within = |time: Micros, limit: Duration| now.before(limit) < time && time <= now.after(limit);
        let recent = self.list.values().rev().skip(1).find(|cut| !is_within(cut.time, RECENT)).map_or(0, |cut| cut.id);
        let mut named = BTreeSet::new();
        for node in self.nodes.values() {
            named.extend(node.stops.iter().copied().chain(node.hold).chain(node.target).chain(node.pending.map(|cut| cut - 1)));
        }
        let is_needed = |from: CutId, until: CutId| until > recent || named.range(from..until).next().is_some();
        let stays = |span: &Span| match span.track {
            Track::Rows(table) if self.nodes.contains_key(&table) => {
                is_needed(span.from, span.until) || span.replaced_at.is_some_and(|at| is_within(at, MAX_READ_LOSS))
            }
            track => !readers.direct(track).is_empty() && is_needed(span.from, span.until),
        };
        let spans: Vec<_> = self.spans.iter().filter(|(_, span)| !stays(span)).map(|(key, _)| *key).collect();
        let pairs = self.list.keys().zip(self.list.keys().skip(1));
        let cuts: Vec<CutId> = pairs.filter(|(cut, next)| !is_needed(**cut, **next)).map(|(cut, _)| *cut).collect();
        spans.iter().for_each(|key| drop(self.spans.remove(key)));
        cuts.iter().for_each(|cut| drop(self.list.remove(cut)));
    }
}
