//! The cut at which each table reads its inputs next.
//!
//! The [rules](protocol::catalog::cuts) choose the cut. A table may still be unable to run for it, as when a backfill was requested
//! after it. The table then passes the cut as unsettled, so that its descendants do not wait there.

use super::followed::{cursor, dependencies};
use super::input_versions::InputVersions;
use super::polls::Polls;
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use derived::Artifact;
use derived::definition::OnChange;
use derived::due::{AtCut, Decision, TableClock};
use imbl::ordmap::DiffItem;
use protocol::catalog::Catalog;
use protocol::catalog::cuts::{CutId, Cuts, Node, OPEN, Span, Track};
use protocol::connectors::captured;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

const AWAITS_NEW_CUT: &str = "it waits for a newer cut";

/// The tables whose node differs, and those of which a span differs. The readers of the latter may have another target too.
#[must_use]
pub fn moved(before: &Cuts, after: &Cuts) -> (BTreeSet<TableId>, BTreeSet<TableId>) {
    fn key<K: Copy, V>(item: DiffItem<'_, '_, K, V>) -> K {
        match item {
            DiffItem::Add(key, _) | DiffItem::Update { new: (key, _), .. } => *key,
            DiffItem::Remove(key, _) => *key,
        }
    }
    let (mut nodes, mut read) = (BTreeSet::from_iter(before.nodes.diff(&after.nodes).map(key)), BTreeSet::new());
    let mut clocks = BTreeSet::new();
    for (track, _) in before.spans.diff(&after.spans).map(key) {
        match track {
            Track::Rows(table) | Track::Ages(table) => read.insert(table),
            Track::Clock(clock) => clocks.insert(Some(clock)),
        };
    }
    if !clocks.is_empty() {
        nodes.extend(after.nodes.values().filter(|node| clocks.contains(&node.clock)).map(|node| node.table));
    }
    (nodes, read)
}

/// The state of one tick.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    /// The number of the tick.
    pub tick: u64,
    /// Wall clock.
    pub now: Micros,
    /// Cuts, cursors and definitions.
    pub catalog: &'a Catalog,
    /// The polls that the cuts include.
    pub polls: &'a Polls,
    /// The last poll.
    pub versions: &'a InputVersions,
}

/// A change of any of these makes earlier cuts too old for a table.
#[derive(Debug, PartialEq, Eq)]
struct Request {
    fingerprint: String,
    resumed: u64,
    age_rules: u64,
    /// Setting `expired` keeps the fingerprint, but recomputes an undecided table.
    is_undecided: bool,
    /// The inputs that await their snapshot, or a poll.
    unready_inputs: usize,
}

/// The oldest cut for which a table may run.
#[derive(Debug, Default)]
struct Floor {
    /// `None` raises the floor at the next tick.
    request: Option<Request>,
    /// The cut includes the poll of this tick.
    tick: u64,
    /// A run that reads all rows judges ages at this time or later, because tablets may have removed those of an earlier one.
    aged_at: Option<Micros>,
    /// The earliest row of each input. A first build takes its start from those, so its cut must have them.
    earliest: Vec<Option<Micros>>,
    /// The scheduled time that has raised the floor last.
    scheduled: Option<Micros>,
    /// The cut that inputs with `on_change: ignore` must reach before new windows read them.
    unfollowed: CutId,
}

/// The targets of all tables.
#[derive(Debug, Default)]
pub struct Targets {
    cuts: BTreeMap<TableId, AtCut>,
    floors: HashMap<TableId, Floor>,
    /// The tables whose target can change with a poll alone.
    below_floor: BTreeSet<TableId>,
}

impl Targets {
    /// See [`derived::due::Facts::cuts`].
    #[must_use]
    pub fn all(&self) -> &BTreeMap<TableId, AtCut> {
        &self.cuts
    }

    /// The tables that are to be [updated](Self::update) although no cut has changed for them.
    pub fn waiting(&self) -> impl Iterator<Item = TableId> {
        self.below_floor.iter().copied()
    }

    /// Whether a scheduled time has come, before which the table's cut may have been made.
    #[must_use]
    pub fn is_scheduled(&self, table: TableId, artifact: &Artifact, now: Micros) -> bool {
        let scheduled = artifact.timing.schedule.as_ref().and_then(|schedule| schedule.last(now));
        // A floor that rose again before it was reached might never be.
        !self.below_floor.contains(&table) && self.floors.get(&table).is_some_and(|floor| floor.scheduled < scheduled)
    }

    /// The earliest time at which a table's next run may judge ages.
    #[must_use]
    pub fn min_aged_at(&self, table: TableId) -> Option<Micros> {
        self.floors.get(&table)?.aged_at
    }

    /// Makes a table's next run wait for a new cut. A failed one may have lost the versions of its own.
    pub fn renew(&mut self, table: TableId) {
        if let Some(floor) = self.floors.get_mut(&table) {
            floor.request = None;
            self.below_floor.insert(table);
        }
    }

    /// Forgets the other tables.
    pub fn retain(&mut self, keeps: impl Fn(TableId) -> bool) {
        self.cuts.retain(|table, _| keeps(*table));
        self.floors.retain(|table, _| keeps(*table));
        self.below_floor.retain(|table| keeps(*table));
    }

    /// Finds the target of a table. `decision` is that of the tick before.
    pub fn update(&mut self, at: Moment<'_>, table: TableId, artifact: &Artifact, decision: &Decision) {
        self.raise_floor(at, table, artifact, decision);
        let (cuts, floor) = (&at.catalog.cuts, &self.floors[&table]);
        let node = cuts.node(table).filter(|node| node.dependencies == dependencies(artifact, at.catalog));
        let target = match node.and_then(|node| Some((node, cuts.target(node)?))) {
            Some((node, cut)) => floor.at_cut(at, artifact, node, cut),
            None => {
                let ancestor = node.and_then(|node| at.catalog.table_by_id(cuts.awaited(node)?));
                let wait = ancestor.map_or_else(|| AWAITS_NEW_CUT.into(), |table| format!("{} has yet to reach the next cut", table.name));
                AtCut { wait: Some(wait), ..AtCut::default() }
            }
        };
        if target.wait.is_none() {
            self.below_floor.remove(&table);
        } else if target.cut.is_some() {
            self.below_floor.insert(table);
        }
        self.cuts.insert(table, AtCut { unfollowed: floor.unfollowed(at.catalog, artifact), ..target });
    }

    fn raise_floor(&mut self, at: Moment<'_>, table: TableId, artifact: &Artifact, decision: &Decision) {
        let (published, clock) = (at.catalog.published(table), TableClock::of(artifact, at.catalog));
        let inputs = artifact.inputs.iter().filter_map(|input| at.catalog.table(&input.name));
        let is_first_build = artifact.window.is_some() && published.is_none_or(|state| state.version == Seq::ZERO);
        let earliest: Vec<_> = inputs.clone().filter(|_| is_first_build).map(|input| at.versions.earliest_of(input.id)).collect();
        let unready = inputs.filter(|input| at.versions.is_expired(input.id) || captured::awaits_snapshot(at.catalog, &input.name));
        let (fingerprint, resumed) = (artifact.fingerprint.clone(), published.map_or(0, |published| published.resumed));
        let (age_rules, is_undecided) = (clock.age_rules(), clock.is_undecided());
        let request = Some(Request { fingerprint, resumed, age_rules, is_undecided, unready_inputs: unready.count() });
        let (is_known, is_scheduled) = (self.floors.contains_key(&table), self.is_scheduled(table, artifact, at.now));
        let floor = self.floors.entry(table).or_default();
        if floor.request != request || is_scheduled || (is_first_build && floor.earliest != earliest) {
            let reads_all = clock.has_new_rules() || published.is_none_or(|state| state.version == Seq::ZERO || !state.forced.is_empty());
            let scheduled = artifact.timing.schedule.as_ref().and_then(|schedule| schedule.last(at.now));
            *floor =
                Floor { request, tick: at.tick, aged_at: (is_known || reads_all).then_some(at.now), earliest, scheduled, unfollowed: 0 };
            self.below_floor.insert(table);
        }
        let has_new_windows = published.is_some_and(|state| !decision.soon.subtract(&state.windows.subtract(&state.forced)).is_empty());
        if !has_new_windows || self.below_floor.contains(&table) {
            floor.unfollowed = at.catalog.cuts.newest();
        }
    }
}

impl Floor {
    fn at_cut(&self, at: Moment<'_>, artifact: &Artifact, node: &Node, cut: CutId) -> AtCut {
        let (cuts, dependencies) = (&at.catalog.cuts, &node.dependencies);
        let span = |input: &TableId| Some((*input, cuts.at(Track::Rows(*input), cut)?.clone()));
        let inputs: BTreeMap<_, _> = dependencies.inputs.iter().filter_map(span).collect();
        let time = |track: Track| cuts.at(track, cut)?.time;
        let aged_at = dependencies.expiring.iter().filter_map(|input| time(Track::Ages(*input))).max();
        let until = cuts.equivalent(node, cut).map_or(OPEN, |cuts| cuts.end);
        let poll = at.polls.at(until - 1);
        // A runner without cuts may have read further.
        let is_passed = |(input, span): (&TableId, &Arc<Span>)| {
            let (version, followed) = (&span.contents.version, cursor(at.catalog, &artifact.name, *input));
            followed.is_some_and(|followed| !version.is_empty() && version.is_behind(&followed.cursor)) && span.until != OPEN
        };
        let is_too_old = poll.is_none_or(|poll| poll.tick < self.tick)
            || inputs.iter().any(is_passed)
            || (aged_at.is_some() && aged_at < self.aged_at.max(TableClock::of(artifact, at.catalog).min_aged_at()));
        AtCut {
            cut: Some(cut),
            made_at: cuts.time(cut),
            is_newest: until == OPEN,
            wait: is_too_old.then(|| AWAITS_NEW_CUT.into()),
            inputs,
            unfollowed: BTreeMap::new(),
            loads: poll.filter(|_| until != OPEN).map(|poll| poll.loads.clone()),
            clock: node.clock.map(Track::Clock).and_then(time),
            shares_clock: node.shares_clock,
            aged_at,
        }
    }

    /// See [`AtCut::unfollowed`].
    fn unfollowed(&self, catalog: &Catalog, artifact: &Artifact) -> BTreeMap<TableId, RangeSet> {
        let mut unsettled = BTreeMap::new();
        for input in artifact.inputs.iter().filter(|input| input.name != artifact.name) {
            let Some(node) = catalog.table(&input.name).and_then(|table| catalog.cuts.node(table.id)) else { continue };
            if artifact.fixed(node.table).is_some() {
                unsettled.insert(node.table, RangeSet::empty());
            } else if let Some(pending) = node.pending.filter(|_| input.on_change == OnChange::Ignore) {
                let reached = catalog.cuts.last(Track::Rows(node.table)).filter(|_| self.unfollowed < pending);
                unsettled.insert(node.table, reached.map_or_else(RangeSet::all, |span| span.contents.unsettled.clone()));
            }
        }
        unsettled
    }
}
