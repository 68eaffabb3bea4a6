//! Cuts: the moments at which derived tables are computed and read together. See `docs/design/cuts.md`.
//!
//! A cut fixes a version of each raw input, and the clock. A derived table *reaches* a cut once a version of it equals its SQL over
//! the versions that its inputs have there. All rules are pure functions of [`Cuts`], which the masters replicate.
//!
//! - `advance`: new cuts, and the tables that reach them.
//! - `targets`: the cut for which a table runs next, and the holds that make its ancestors meet there.
//! - `reads`: the cut at which several tables are read.
//! - `target_lag`: the tables that may stay behind for now.
//! - `graph`: ancestors, descendants and shared clocks.

mod advance;
mod graph;
mod reads;
#[cfg(test)]
mod simulation;
mod target_lag;
mod targets;

pub use advance::{Proposal, Reached};
pub use reads::{MAX_READ_LOSS, ReadBounds, ReadCut};

use common::delta_sync::Keyed;
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The catalog version at which a cut was made. A number between two cuts stands for the earlier one.
pub type CutId = u64;

/// The end of a span that includes the newest cut.
pub const OPEN: CutId = CutId::MAX;

/// The cuts that are still needed, and where each table stands among them. Needs log format 7.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cuts {
    /// By id.
    #[serde(with = "common::delta_sync::as_list")]
    pub list: OrdMap<CutId, Arc<Cut>>,
    /// The derived tables.
    #[serde(with = "common::delta_sync::as_list")]
    pub nodes: OrdMap<TableId, Arc<Node>>,
    /// By track and first cut. The spans of a track do not overlap.
    #[serde(with = "common::delta_sync::as_list")]
    pub spans: OrdMap<(Track, CutId), Arc<Span>>,
}

/// One cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// Its id.
    pub id: CutId,
    /// When it was made, by the leader's clock.
    pub time: Micros,
}

/// Something that has a value at each cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Track {
    /// The rows of a table.
    Rows(TableId),
    /// `now()` in the tables that share a clock. The lowest of their ids names it.
    Clock(TableId),
    /// The time at which readers judge the ages of a table's rows.
    Ages(TableId),
}

/// The value of a track over consecutive cuts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its track.
    pub track: Track,
    /// The first cut.
    pub from: CutId,
    /// The first cut after it, or [`OPEN`].
    pub until: CutId,
    /// The value of a table.
    #[serde(default)]
    pub contents: Contents,
    /// The value of the other tracks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Micros>,
    /// When the track got a newer version or time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_at: Option<Micros>,
}

/// A version of a table, and the windows in which it does not stand for its cut.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contents {
    /// The version.
    pub version: VersionMap,
    /// The windows that were computed from complete inputs. Empty for a table without windows.
    #[serde(skip_serializing_if = "RangeSet::is_empty")]
    pub complete: RangeSet,
    /// The windows that are yet to be computed, as in a backfill. Readers wait for them.
    #[serde(skip_serializing_if = "RangeSet::is_empty")]
    pub unsettled: RangeSet,
    /// The windows with older results, by the paused, failed, scheduled or throttled table that causes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stalled: BTreeMap<String, RangeSet>,
}

impl Contents {
    /// Whether all windows stand for the cut.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        self.unsettled.is_empty() && self.stalled.is_empty()
    }
}

/// What the result of a derived table depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependencies {
    /// The other tables whose changes it follows.
    pub inputs: Vec<TableId>,
    /// Those whose expiry it follows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expiring: Vec<TableId>,
    /// Whether it follows the clock.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_clock: bool,
    /// How far it may stay behind them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_lag: Option<Duration>,
}

/// A derived table among the cuts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// The table.
    pub table: TableId,
    /// As its runner has declared them.
    pub dependencies: Dependencies,
    /// The name of its [`Track::Clock`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<TableId>,
    /// Whether another table has the same clock, because one result depends on both.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_clock: bool,
    /// The first cut that it has neither reached nor skipped. `None` if it has reached the newest one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<CutId>,
    /// The cut for which it has begun to run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<CutId>,
    /// The cut at which it expects all its inputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<CutId>,
    /// The cuts that it must not skip, because descendants or reads hold them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub stops: BTreeSet<CutId>,
    /// The time for which it last was exact. See [`Cuts::stands_for`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_at: Option<Micros>,
    /// The cut that a client waits for, whatever the table's target lag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wanted: Option<CutId>,
    /// No read takes an earlier version.
    pub read_floor: Seq,
}

impl Node {
    /// All that its result depends on.
    pub fn tracks(&self) -> impl Iterator<Item = Track> + Clone {
        let Dependencies { inputs, expiring, .. } = &self.dependencies;
        inputs.iter().copied().map(Track::Rows).chain(expiring.iter().copied().map(Track::Ages)).chain(self.clock.map(Track::Clock))
    }
}

impl Cuts {
    /// Whether no cut has been made.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The newest cut, or 0.
    #[must_use]
    pub fn newest(&self) -> CutId {
        self.list.get_max().map_or(0, |(id, _)| *id)
    }

    /// The time of a cut that is still needed.
    #[must_use]
    pub fn time(&self, cut: CutId) -> Option<Micros> {
        self.list.range(..=cut).next_back().map(|(_, cut)| cut.time)
    }

    /// The node of a derived table.
    #[must_use]
    pub fn node(&self, table: TableId) -> Option<&Node> {
        self.nodes.get(&table).map(AsRef::as_ref)
    }

    /// The spans of a track that begin at `cut` or before, newest first.
    pub fn history(&self, track: Track, cut: CutId) -> impl Iterator<Item = &Arc<Span>> {
        self.spans.range((track, 0)..=(track, cut)).rev().map(|(_, span)| span)
    }

    /// The newest span of a track.
    #[must_use]
    pub fn last(&self, track: Track) -> Option<&Arc<Span>> {
        self.history(track, OPEN).next()
    }

    /// The span of a track at a cut. `None` if its table has skipped the cut, or has yet to reach it.
    #[must_use]
    pub fn at(&self, track: Track, cut: CutId) -> Option<&Arc<Span>> {
        self.history(track, cut).next().filter(|span| cut < span.until)
    }

    /// The cuts around `cut` at which all dependencies of a table are the same as there.
    #[must_use]
    pub fn equivalent(&self, node: &Node, cut: CutId) -> Option<Range<CutId>> {
        node.tracks().try_fold(0..OPEN, |all, track| self.at(track, cut).map(|span| all.start.max(span.from)..all.end.min(span.until)))
    }

    /// Whether the newest cut includes this version of a raw table.
    #[must_use]
    pub fn includes(&self, table: TableId, version: &VersionMap) -> bool {
        self.last(Track::Rows(table)).is_some_and(|span| span.includes(version))
    }

    /// Removes the versions that the newest cut [includes](Self::includes), with one pass over the spans for all tables.
    pub fn remove_included(&self, versions: &mut Vec<(TableId, VersionMap)>) {
        let spans: Vec<(Track, &Arc<Span>)> = self.spans.iter().map(|((track, _), span)| (*track, span)).collect();
        versions.retain(|(table, version)| {
            let rows = Track::Rows(*table);
            let last = spans[..spans.partition_point(|(track, _)| *track <= rows)].last();
            !last.is_some_and(|(track, span)| *track == rows && span.includes(version))
        });
    }

    /// The latest time at which a derived table equalled its SQL. That is `now` if no change is on its way to it.
    #[must_use]
    pub fn stands_for(&self, table: TableId, now: Micros) -> Option<Micros> {
        let is_current = self.last(Track::Rows(table)).is_some_and(|span| span.until == OPEN && span.contents.is_exact());
        if is_current { Some(now) } else { self.node(table)?.exact_at }
    }

    fn change_node(&mut self, table: TableId, change: impl FnOnce(&mut Node)) {
        if let Some(node) = self.nodes.get_mut(&table) {
            change(Arc::make_mut(node));
        }
    }

    fn put(&mut self, span: Span) {
        self.spans.insert(span.key(), Arc::new(span));
    }
}

impl Span {
    fn includes(&self, version: &VersionMap) -> bool {
        let known = &self.contents.version;
        // A captured table has the empty version until its first snapshot is published.
        known == version || !(known.is_empty() || known.is_behind(version))
    }
}

impl Keyed for Span {
    type Key = (Track, CutId);

    fn key(&self) -> Self::Key {
        (self.track, self.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_included_by_the_last_span_of_its_own_table() {
        let (mut cuts, version) = (Cuts::default(), |seq| VersionMap::whole(Seq(seq)));
        for (table, from, until, seq) in [(2, 1, 2, 3), (2, 2, OPEN, 5), (4, 1, OPEN, 9)] {
            let contents = Contents { version: version(seq), ..Contents::default() };
            cuts.put(Span { track: Track::Rows(TableId(table)), from, until, contents, time: None, replaced_at: None });
        }
        let mut versions = Vec::from([(4, 9), (1, 1), (2, 4), (2, 6), (3, 1), (5, 1)].map(|(table, seq)| (TableId(table), version(seq))));
        cuts.remove_included(&mut versions);
        assert_eq!(versions, [(1, 1), (2, 6), (3, 1), (5, 1)].map(|(table, seq)| (TableId(table), version(seq))));
    }
}
