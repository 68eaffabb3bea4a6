//! What a runner tells the masters of cuts: new versions and times, and the tables that have reached a cut or need a new one.
//!
//! All of it follows from the catalog and the tablets, so any runner may say it of any table.

use crate::detect::followed::dependencies;
use crate::detect::input_tracker::{InputTracker, Tick};
use common::ids::TableId;
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::Artifact;
use derived::due::{Decider, Decision, TableClock};
use protocol::catalog::RefreshState;
use protocol::catalog::cuts::{Contents, Node, Proposal, Reached, Track};
use std::collections::{BTreeMap, BTreeSet};

/// The state from which a proposal is made.
pub struct Findings<'a> {
    /// The catalog and the clock.
    pub tick: &'a Tick,
    /// Definitions, polls and targets.
    pub tracker: &'a InputTracker,
    /// Of all tables.
    pub decisions: &'a Decider,
    /// Whether this runner has a run of a table in progress.
    pub is_running: &'a dyn Fn(&str) -> bool,
}

impl Findings<'_> {
    /// The proposal for these tables. With `moves_clocks`, all clocks that are due move in one cut, so that they stay equal.
    #[must_use]
    pub fn proposal(&self, names: &BTreeSet<String>, moves_clocks: bool) -> Proposal {
        let (definitions_version, versions) = (self.tick.catalog.definitions_version, self.tracker.polls.news().to_vec());
        let mut proposal = Proposal { definitions_version, versions, ..Proposal::default() };
        names.iter().for_each(|name| self.add_table(name, &mut proposal));
        if moves_clocks {
            proposal.times = self.clocks();
        }
        // A table that waits for later ages does so at once.
        if moves_clocks || self.tracker.targets.waiting().any(|table| self.lacks_ages(table)) || !proposal.declared.is_empty() {
            proposal.times.extend(self.ages());
        }
        proposal
    }

    fn add_table(&self, name: &str, proposal: &mut Proposal) {
        let (catalog, artifact) = (&self.tick.catalog, self.tracker.compiled(name).map(|compiled| &compiled.artifact));
        let Some(published) = catalog.definition(name).and_then(|definition| catalog.published(definition.table)) else { return };
        let (table, wanted) = (published.table, artifact.map(|artifact| dependencies(artifact, catalog)));
        let Some(node) = catalog.cuts.node(table).filter(|node| wanted.as_ref().is_none_or(|wanted| *wanted == node.dependencies)) else {
            return proposal.declared.push((table, wanted.unwrap_or_default()));
        };
        let decision = self.decisions.of(name);
        // A poll or a tick is about to make the newest cut usable.
        let is_early = self.tracker.targets.all().get(&table).is_some_and(|target| target.is_newest && target.wait.is_some());
        if (self.is_running)(name) && published.claimed.is_empty() {
            return;
        }
        let contents = contents(name, published, artifact.is_some_and(|artifact| artifact.window.is_some()), decision);
        if node.pending.is_none() {
            let is_outdated = catalog.cuts.last(Track::Rows(table)).is_some_and(|span| span.contents != contents);
            proposal.outdated.extend(is_outdated.then_some(table));
        } else if published.claimed.is_empty() && !is_early && decision.is_none_or(|decision| is_done(decision, published, node)) {
            let unsettled = if decision.is_some_and(|decision| decision.awaits_cut) { RangeSet::all() } else { contents.unsettled };
            proposal.reached.extend(catalog.cuts.target(node).map(|cut| Reached {
                table,
                cut,
                contents: Contents { unsettled, ..contents },
            }));
        }
    }

    fn nodes(&self) -> impl Iterator<Item = (&Node, &Artifact)> {
        let catalog = &self.tick.catalog;
        let with_clock = catalog.cuts.nodes.values().filter(|node| node.clock.is_some());
        with_clock
            .filter_map(|node| Some((node.as_ref(), self.tracker.compiled(&catalog.table_by_id(node.table)?.name)?.artifact.as_ref())))
    }

    fn time(&self, track: Track) -> Option<Micros> {
        self.tick.catalog.cuts.last(track)?.time
    }

    /// The clocks that make a table due. One that any of its tables rests from moves only on request.
    fn clocks(&self) -> Vec<(Track, Micros)> {
        let (now, mut due, mut resting, mut requested) = (self.tick.now, BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (node, artifact) in self.nodes() {
            let (clock, Some(track)) = (TableClock::of(artifact, &self.tick.catalog), node.clock.map(Track::Clock)) else { continue };
            let is_stuck = self.decisions.of(&artifact.name).is_none_or(|decision| decision.due != decision.soon);
            due.extend((clock.has_ticked(now) && !is_stuck).then_some(track));
            resting.extend(clock.rests(now).then_some(track));
            requested.extend((clock.requested() > self.time(track)).then_some(track));
        }
        due.difference(&resting).chain(&requested).map(|track| (*track, now)).collect()
    }

    fn lacks_ages(&self, table: TableId) -> bool {
        self.tick.catalog.cuts.node(table).is_some_and(|node| !node.dependencies.expiring.is_empty())
    }

    /// The ages that must move. A table judges all its inputs at one time, so inputs with a common reader move together.
    fn ages(&self) -> Vec<(Track, Micros)> {
        let (catalog, mut readers) = (&self.tick.catalog, Vec::new());
        let expiring: BTreeSet<&String> = catalog.tables.all().filter(|table| table.max_age().is_some()).map(|table| &table.name).collect();
        if expiring.is_empty() {
            return Vec::new();
        }
        for (name, compiled) in &self.tracker.definitions().compiled {
            if !compiled.artifact.inputs.iter().any(|input| expiring.contains(&input.name)) {
                continue;
            }
            let clock = TableClock::of(&compiled.artifact, catalog);
            let tracks: Vec<Track> = clock.followed_ages().into_iter().map(Track::Ages).collect();
            if let Some(table) = catalog.table(name).filter(|_| !tracks.is_empty()) {
                readers.push((tracks, clock.aged_at(self.tick.now).max(self.tracker.targets.min_aged_at(table.id))));
            }
        }
        let mut times: BTreeMap<Track, Option<Micros>> =
            readers.iter().flat_map(|(tracks, _)| tracks).map(|track| (*track, self.time(*track))).collect();
        let mut before = BTreeMap::new();
        while before != times {
            before.clone_from(&times);
            for (tracks, wanted) in &readers {
                let latest = tracks.iter().map(|track| times[track]).fold(*wanted, Ord::max);
                times.extend(tracks.iter().map(|track| (*track, latest)));
            }
        }
        times.into_iter().filter(|(track, time)| *time > self.time(*track)).filter_map(|(track, time)| Some((track, time?))).collect()
    }
}

/// What the newest version of a table is worth at its cut. Without a decision, its definition or its inputs cannot be read.
fn contents(name: &str, published: &RefreshState, has_windows: bool, decision: Option<&Decision>) -> Contents {
    Contents {
        version: VersionMap::whole(published.version),
        complete: if has_windows { published.complete.clone() } else { RangeSet::empty() },
        unsettled: decision.map(|decision| decision.unsettled.clone()).unwrap_or_default(),
        stalled: decision.map_or_else(|| [(name.to_owned(), RangeSet::all())].into(), |decision| decision.stalled.clone()),
    }
}

/// Whether a table goes on to the next cut. A backfill or a first build gets one run at each cut, so that new data need not wait for it.
fn is_done(decision: &Decision, published: &RefreshState, node: &Node) -> bool {
    let later = RangeSet::of(published.windows.ranges().last().map_or(Micros::MIN, |last| last.1), Micros::MAX);
    let routine = published.windows.subtract(&published.forced).union(&later);
    decision.runs.iter().all(|run| node.target.is_some() && !run.range.is_none_or(|(start, end)| routine.meets(start, end)))
}
