//! How far tables have followed their inputs while rows keep coming.
//!
//! Under a steady stream a table is due again whenever it has run, and readers that waited for it to be done would never run. So its work
//! is counted in *rounds*: what is due when a run begins is one, and once all of that is published, the table's *frontier* is where those
//! of its inputs were then. A reader *overtakes* its inputs when their frontiers have passed its own: what it began to wait for is there.
//! (Frontiers as in Murray et al., "Naiad", SOSP 2013, over the time at which changes were seen.)

use super::{Decider, Decision};
use crate::document::Artifact;
use common::catalog::Catalog;
use common::version::RangeSet;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// How far behind a reader may fall before it overtakes: a short burst is waited out, and then all its inputs are of one moment.
const PATIENCE: Duration = Duration::from_millis(300);

/// What is known when progress is looked at. Times are monotonic.
pub struct Moment<'a> {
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
    /// In [routine](Decision::routine) windows.
    routine: Duration,
    /// In all windows; `None`: that was never so, as far as is known.
    all: Option<Duration>,
}

impl Frontier {
    fn advance(&mut self, to: Self) {
        *self = Self { routine: self.routine.max(to.routine), all: self.all.max(to.all) };
    }
}

/// What was due when a run began.
#[derive(Debug)]
struct Round {
    left: RangeSet,
    leads_to: Frontier,
}

/// A table that has work to do, or will have.
#[derive(Debug)]
struct Behind {
    own: Frontier,
    /// The earliest of its inputs, when last looked at.
    inputs: Frontier,
    round: Option<Round>,
    /// Readers wait for it.
    moves: bool,
    /// It goes on after a rest.
    rests: bool,
}

impl Behind {
    /// Ends its round if nothing is left of that; whether it has.
    fn shrink(&mut self, to: impl FnOnce(&RangeSet) -> RangeSet) -> bool {
        if let Some(round) = &mut self.round {
            round.left = to(&round.left);
        }
        self.round.take_if(|round| round.left.is_empty()).map(|round| self.own.advance(round.leads_to)).is_some()
    }
}

/// The frontiers of all tables that are behind, by the runs of one runner.
#[derive(Debug, Default)]
pub struct Progress {
    tables: HashMap<String, Behind>,
    overtaking: BTreeSet<String>,
    /// Of the last look.
    before: Option<(Arc<Catalog>, Duration)>,
}

impl Progress {
    /// The tables whose due windows now wait only for backfills and changed definitions of their ancestors.
    #[must_use]
    pub fn overtaking(&self) -> &BTreeSet<String> {
        &self.overtaking
    }

    /// Of tables that are behind, the monotonic time before which they have all changes, where there is one.
    pub fn followed(&self) -> impl Iterator<Item = (&String, Duration)> {
        self.tables.iter().filter_map(|(name, table)| Some((name, table.own.all?)))
    }

    /// A run begins, of this decision.
    pub fn begun(&mut self, decision: &Decision) {
        let Some(table) = self.tables.get_mut(&decision.table) else { return };
        let leads_to = leads_to(decision, table.inputs);
        table.round.get_or_insert_with(|| Round { left: decision.routine.clone(), leads_to });
    }

    /// A run has published these windows. The table is to be decided on anew.
    pub fn published(&mut self, table: &str, windows: &RangeSet) {
        if self.tables.get_mut(table).is_some_and(|table| table.shrink(|left| left.subtract(windows))) {
            self.overtaking.remove(table);
        }
    }

    /// Moves frontiers on; the tables that begin or cease to overtake, which are to be decided on anew.
    pub fn look(&mut self, at: &Moment<'_>) -> Vec<String> {
        let (mut known, overtook) = (std::mem::take(&mut self.tables), std::mem::take(&mut self.overtaking));
        let is_behind = |d: &Decision| !(d.due.is_empty() && d.blocked.is_empty() && d.awaited.is_empty()) || (at.is_running)(&d.table);
        for decision in at.decisions.ancestors_first(is_behind) {
            let (name, inputs) = (&decision.table, self.inputs(at, &decision.table));
            let was_fresh = self.unchanged_since(at, name);
            let mut table = known.remove(name).filter(|_| was_fresh.is_some()).unwrap_or(Behind {
                own: Frontier { routine: at.now, all: was_fresh.min(inputs.all) },
                inputs,
                round: None,
                moves: false,
                rests: false,
            });
            let is_running = (at.is_running)(name);
            if !is_running {
                // Others may have computed it, or it has failed for good.
                table.round.iter_mut().for_each(|round| round.leads_to = leads_to(decision, round.leads_to));
                table.shrink(|left| left.intersect(&decision.routine));
                if decision.routine.is_empty() {
                    table.own.advance(leads_to(decision, inputs));
                }
            }
            if !decision.routine.is_empty() && self.reads_what_moves(at, name) && is_passed(&table, inputs, at.now) {
                self.overtaking.insert(name.clone());
            }
            let moves = is_running || !(decision.routine.is_empty() && decision.awaited.is_empty() && decision.runs.is_empty());
            self.tables.insert(name.clone(), Behind { inputs, moves, rests: decision.rests, ..table });
        }
        self.before = Some((at.catalog.clone(), at.as_of));
        overtook.symmetric_difference(&self.overtaking).cloned().collect()
    }

    /// The time of the last look, if a table had then the definition that it has now.
    fn unchanged_since(&self, at: &Moment<'_>, name: &str) -> Option<Duration> {
        let (before, as_of) = self.before.as_ref()?;
        let applied = |catalog: &Catalog| catalog.definition(name).map(|d| (d.table, d.applied_at));
        (applied(before) == applied(at.catalog)).then_some(*as_of)
    }

    /// The inputs of a table that are behind.
    fn behind<'a>(&'a self, at: &'a Moment<'_>, name: &str) -> impl Iterator<Item = &'a Behind> + use<'a> {
        at.artifacts.get(name).into_iter().flat_map(|artifact| &artifact.inputs).filter_map(|input| self.tables.get(&input.name))
    }

    fn reads_what_moves(&self, at: &Moment<'_>, name: &str) -> bool {
        self.behind(at, name).any(|input| input.moves)
    }

    /// The earliest frontier among the inputs of a table. Those that are stuck have no say: nobody waits for them.
    fn inputs(&self, at: &Moment<'_>, name: &str) -> Frontier {
        let routine = self.behind(at, name).filter(|input| input.moves).map(|input| input.own.routine).fold(at.now, Ord::min);
        let all =
            self.behind(at, name).filter(|input| input.moves || input.rests).map(|input| input.own.all).fold(Some(at.as_of), Ord::min);
        Frontier { routine, all }
    }
}

/// Where a table is once its routine windows are computed from inputs that have come so far.
fn leads_to(decision: &Decision, inputs: Frontier) -> Frontier {
    let is_all = decision.blocked.is_empty() && decision.due == decision.routine;
    Frontier { all: inputs.all.filter(|_| is_all), ..inputs }
}

fn is_passed(table: &Behind, inputs: Frontier, now: Duration) -> bool {
    table.own.routine < inputs.routine && table.own.routine + PATIENCE <= now
}
