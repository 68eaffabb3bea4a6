//! Progress tracking with frontiers: how far each table has caught up with its inputs under continuous writes.
//!
//! Under a steady stream, a table is due again after every run. A dependent that waited for it to finish would starve. Work is
//! therefore counted in *rounds*. A round consists of the windows that are due when a run begins. Once they are all published,
//! the table's *frontier* advances to where its inputs' frontiers were at the start of the round.
//!
//! A dependent *overtakes* its inputs when their frontiers have passed its own: the data that it began to wait for is published.
//!
//! Frontiers follow Murray et al., "Naiad", SOSP 2013. The timestamps here are the times at which changes were observed.

use super::Decision;
use super::decider::Decider;
use super::runnable::RunnableWindows;
use crate::artifact::Artifact;
use common::version::RangeSet;
use protocol::catalog::Catalog;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a dependent lags before it overtakes. Waiting out a short burst lets it read all inputs at a consistent point.
const OVERTAKE_DELAY: Duration = Duration::from_millis(300);

/// The inputs of one [`Progress`] update. Times are monotonic.
pub struct ProgressInputs<'a> {
    /// The clock.
    pub now: Duration,
    /// The decisions know of every change that was visible by then.
    pub as_of: Duration,
    /// What they were made from.
    pub catalog: &'a Arc<Catalog>,
    /// Compiled definitions by name.
    pub artifacts: &'a BTreeMap<String, Arc<Artifact>>,
    /// On all tables.
    pub decisions: &'a Decider,
    /// Whether a run of a table has begun and not ended.
    pub is_running: &'a dyn Fn(&str) -> bool,
}

/// Monotonic times before which changes have been followed.
#[derive(Clone, Copy, Debug)]
struct Frontier {
    /// In [routine](RunnableWindows::routine) windows.
    routine: Duration,
    /// In all windows; `None`: that is not known to have been so since definitions last changed.
    all: Option<Duration>,
}

impl Frontier {
    fn advance(&mut self, to: Self) {
        *self = Self { routine: self.routine.max(to.routine), all: self.all.max(to.all) };
    }

    /// Where a table is once its routine windows are computed from inputs that have come so far.
    fn after(self, decision: &Decision) -> Self {
        let is_all = decision.blocked.is_empty() && decision.due == decision.soon.routine;
        Self { all: self.all.filter(|_| is_all), ..self }
    }
}

/// What was due when a run began.
#[derive(Debug)]
struct Round {
    left: RangeSet,
    leads_to: Frontier,
}

/// The progress of a table that has due or upcoming work.
#[derive(Debug)]
struct LaggingTable {
    own: Frontier,
    /// The earliest of its inputs, when last looked at.
    inputs: Frontier,
    round: Option<Round>,
    /// [Lasting](RunnableWindows::lasting) windows, with a time at which they were due.
    lasting: (RangeSet, Duration),
    /// Readers wait for it.
    moves: bool,
    /// It goes on after a rest.
    rests: bool,
}

impl LaggingTable {
    fn new(own: Frontier) -> Self {
        Self { own, inputs: own, round: None, lasting: (RangeSet::empty(), own.routine), moves: false, rests: false }
    }

    /// Ends its round if nothing is left of that.
    fn shrink(&mut self, to: impl FnOnce(&RangeSet) -> RangeSet) {
        if let Some(round) = &mut self.round {
            round.left = to(&round.left);
        }
        if let Some(round) = self.round.take_if(|round| round.left.is_empty()) {
            self.own.advance(round.leads_to);
        }
    }

    /// Takes in how it stands now, and how its inputs do.
    fn follow(&mut self, decision: &Decision, inputs: Frontier, is_running: bool, now: Duration) {
        let soon = &decision.soon;
        (self.inputs, self.rests) = (inputs, decision.rests);
        self.moves = is_running || !soon.all.is_empty() || !decision.awaited.is_empty();
        let still = self.lasting.0.intersect(&soon.lasting);
        self.lasting = if still.is_empty() { (soon.lasting.clone(), now) } else { (still, self.lasting.1) };
        if is_running {
            return;
        }
        // What is left of a round may have been computed by others, or have failed for good.
        if let Some(round) = self.round.as_mut().filter(|round| !round.left.subtract(&soon.routine).intersect(&decision.due).is_empty()) {
            round.leads_to.all = None;
        }
        self.shrink(|left| left.intersect(&soon.routine));
        if soon.routine.is_empty() {
            self.own.advance(inputs.after(decision));
        }
    }

    /// The windows for which its inputs have published what they began to wait for.
    fn overtaking(&self, soon: &RunnableWindows, now: Duration) -> RangeSet {
        let is_passed = |since: Duration| since < self.inputs.routine && since + OVERTAKE_DELAY <= now;
        let waiting = [(&soon.routine, self.own.routine), (&self.lasting.0, self.lasting.1)];
        waiting.into_iter().filter(|(_, since)| is_passed(*since)).fold(RangeSet::empty(), |all, (windows, _)| all.union(windows))
    }

    /// Forgets the frontier over all windows, because the table's rows may stem from an ancestor's old definition or version.
    fn invalidate_frontier(&mut self) {
        self.own.all = None;
        self.round.iter_mut().for_each(|round| round.leads_to.all = None);
    }
}

/// The inputs of the previous update.
#[derive(Debug, Default)]
struct LastUpdate {
    catalog: Arc<Catalog>,
    /// How many tables could be decided on.
    tables: usize,
    as_of: Option<Duration>,
    /// The tables whose changes an ancestor held up.
    held: HashSet<String>,
}

/// The frontiers of all tables that are behind, by the runs of one runner.
#[derive(Debug, Default)]
pub struct Progress {
    tables: HashMap<String, LaggingTable>,
    overtaking: BTreeMap<String, RangeSet>,
    before: LastUpdate,
}

impl Progress {
    /// By table, the due windows that now wait only for backfills and changed definitions of their ancestors.
    #[must_use]
    pub fn overtaking(&self) -> &BTreeMap<String, RangeSet> {
        &self.overtaking
    }

    /// Of tables that are behind, the monotonic time before which they have all changes, where there is one.
    pub fn followed(&self) -> impl Iterator<Item = (&String, Duration)> {
        self.tables.iter().filter_map(|(name, table)| Some((name, table.own.all?)))
    }

    /// A run begins, of this decision.
    pub fn begun(&mut self, decision: &Decision) {
        let Some(table) = self.tables.get_mut(&decision.table) else { return };
        let leads_to = table.inputs.after(decision);
        table.round.get_or_insert_with(|| Round { left: decision.soon.routine.clone(), leads_to });
    }

    /// Whether a round of the table has begun and not ended.
    #[must_use]
    pub fn has_round(&self, name: &str) -> bool {
        self.tables.get(name).is_some_and(|table| table.round.is_some())
    }

    /// A run has published these windows. The table is to be decided on anew.
    pub fn published(&mut self, name: &str, windows: &RangeSet) {
        if let Some(table) = self.tables.get_mut(name) {
            table.shrink(|left| left.subtract(windows));
            table.lasting.0 = table.lasting.0.subtract(windows);
        }
        if let Some(overtaking) = self.overtaking.get_mut(name) {
            *overtaking = overtaking.subtract(windows);
        }
    }

    /// Moves frontiers on; the tables that overtake with other windows than before, which are to be decided on anew.
    pub fn look(&mut self, at: &ProgressInputs<'_>) -> Vec<String> {
        let (mut known, overtook) = (std::mem::take(&mut self.tables), std::mem::take(&mut self.overtaking));
        let held = at.decisions.decisions().filter(|d| !d.held_by.is_empty()).map(|d| d.table.clone()).collect();
        let looked = LastUpdate { catalog: at.catalog.clone(), tables: at.artifacts.len(), as_of: Some(at.as_of), held };
        let mut before = std::mem::replace(&mut self.before, looked);
        if (before.catalog.definitions_version, before.tables) != (at.catalog.definitions_version, at.artifacts.len()) {
            let applied = |catalog: &Catalog, name: &str| catalog.definition(name).map(|d| (d.table, d.applied_at));
            known.retain(|name, _| applied(&before.catalog, name) == applied(at.catalog, name));
            known.values_mut().for_each(LaggingTable::invalidate_frontier);
            before.as_of = None;
        }
        let is_behind = |d: &Decision| !(d.due.is_empty() && d.blocked.is_empty() && d.awaited.is_empty()) || (at.is_running)(&d.table);
        for decision in at.decisions.ancestors_first(is_behind) {
            let name = &decision.table;
            // One that was not behind at the last look had all there was then.
            let mut table = known.remove(name).unwrap_or_else(|| LaggingTable::new(Frontier { routine: at.now, all: before.as_of }));
            // Its frontier has passed over the ancestor that was stuck, whose changes arrive only now.
            if decision.held_by.is_empty() && before.held.contains(name) {
                table.invalidate_frontier();
            }
            table.follow(decision, self.earliest_input(at, name), (at.is_running)(name), at.now);
            let overtaking = table.overtaking(&decision.soon, at.now);
            if !overtaking.is_empty() && self.inputs(at, name).any(|input| input.moves) {
                self.overtaking.insert(name.clone(), overtaking);
            }
            self.tables.insert(name.clone(), table);
        }
        let names = overtook.keys().chain(self.overtaking.keys());
        names.filter(|name| overtook.get(*name) != self.overtaking.get(*name)).cloned().collect()
    }

    /// The inputs of a table that are behind.
    fn inputs<'a>(&'a self, at: &'a ProgressInputs<'_>, name: &str) -> impl Iterator<Item = &'a LaggingTable> + use<'a> {
        at.artifacts.get(name).into_iter().flat_map(|artifact| &artifact.inputs).filter_map(|input| self.tables.get(&input.name))
    }

    /// The earliest frontier among them. Those that are stuck have no say: nobody waits for them.
    fn earliest_input(&self, at: &ProgressInputs<'_>, name: &str) -> Frontier {
        let routine = self.inputs(at, name).filter(|input| input.moves).map(|input| input.own.routine).fold(at.now, Ord::min);
        let going_on = self.inputs(at, name).filter(|input| input.moves || input.rests);
        Frontier { routine, all: going_on.map(|input| input.own.all).fold(Some(at.as_of), Ord::min) }
    }
}
