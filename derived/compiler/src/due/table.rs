//! The decision on one table.

mod sets;
mod walked;
mod whole;

use super::group::{self, DueRange};
use super::inputs::Inputs;
use super::{Decision, Facts, Failure, LATE_DATA, TableClock, TableState, Wait, stretch, why_frozen};
use crate::artifact::{Artifact, Input, OutputWindow, Strategy};
use crate::definition::{Consistency, Need};
use common::backoff::exponential_delay;
use common::ids::TableId;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use protocol::catalog::RefreshState;
use protocol::environment::{self, is_user_defined};
use sets::WindowSets;
use std::collections::BTreeMap;
use std::time::Duration;
use walked::{WaitReason, WindowScan};

/// The delay before the first retry of a failed run.
const BASE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The cap on the delay between retries.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

pub(super) fn decide(facts: &Facts<'_>, artifact: &Artifact, states: &BTreeMap<String, TableState>) -> Option<(Decision, TableState)> {
    let id = facts.catalog.table(&artifact.name)?.id;
    let blank = RefreshState { table: id, ..RefreshState::default() };
    let published = facts.catalog.published(id).unwrap_or(&blank);
    let cut = facts.cuts.get(&id);
    let at_cut = cut.map(|cut| cut.states(facts, artifact, states)).unwrap_or_default();
    let inputs = Inputs { facts, artifact, states, cut, at_cut, own: None };
    let inputs = Inputs { own: itself(&inputs, published), ..inputs };
    let table = TableDecider { facts, artifact, published, backfills: inputs.held(), inputs };
    let (decision, state) = match &artifact.window {
        Some(window) => table.windowed(window),
        None => table.whole(),
    };
    let awaits_cut = cut.is_some_and(|cut| cut.wait.is_some());
    let is_behind =
        awaits_cut || cut.is_some_and(|cut| !cut.is_newest || (!decision.due.is_empty() && cut.has_outdated_input(facts, states)));
    Some((Decision { unsettled: state.unsettled.clone(), stalled: state.mixed.clone(), is_behind, awaits_cut, ..decision }, state))
}

/// The times around now at which [`decide`] says the same unless something else changes; empty if it may say another thing at any moment.
pub(super) fn holds(facts: &Facts<'_>, artifact: &Artifact) -> TimeRange {
    let (now, timing) = (facts.now, &artifact.timing);
    let has_failed = facts.catalog.table(&artifact.name).is_some_and(|t| facts.failures.contains_key(&t.id));
    let waits = timing.schedule.is_some() || timing.min_interval.is_some() || timing.repair_interval.is_some();
    let by_clock = |input: &Input| {
        let ages = facts.catalog.table(&input.name).is_some_and(|t| t.max_age().is_some());
        // How far tables that others write are complete the clock says.
        ages || (input.need != Need::Latest && !facts.artifacts.contains_key(&input.name))
    };
    match &artifact.window {
        _ if has_failed || waits || artifact.uses_run_time || artifact.inputs.iter().any(by_clock) => TimeRange { start: now, end: now },
        Some(window) if window.keep.is_some() => TimeRange { start: now, end: now },
        Some(window) => TimeRange { start: window.windows.floor(now), end: window.windows.next(now) },
        None => TimeRange::ALL,
    }
}

/// What a table that reads itself may expect of its own earlier windows.
fn itself(inputs: &Inputs<'_>, published: &RefreshState) -> Option<TableState> {
    let window = inputs.artifact.window.as_ref().filter(|_| inputs.artifact.reads_itself())?;
    let (start, frozen) = (inputs.start(window), inputs.frozen(&published.windows));
    let before = start.map_or_else(RangeSet::empty, |s| RangeSet::of(Micros::MIN, s));
    Some(TableState { complete: published.complete.union(&before).union(&frozen), published: true, begin: start, ..TableState::default() })
}

/// The context for deciding on one table.
struct TableDecider<'a> {
    facts: &'a Facts<'a>,
    artifact: &'a Artifact,
    published: &'a RefreshState,
    /// See [`Inputs::held`].
    backfills: BTreeMap<String, RangeSet>,
    inputs: Inputs<'a>,
}

impl TableDecider<'_> {
    fn windowed(&self, window: &OutputWindow) -> (Decision, TableState) {
        let start = self.inputs.start(window);
        let reached: Vec<_> = self.inputs.unsettled().collect();
        let mut mixed = self.inputs.mixed();
        let frozen = self.inputs.frozen(&self.published.windows);
        let sets = self.sets(window, start, &frozen);
        let mut walked = self.walk(window, &sets, &self.inputs.waiting(self.published), &mixed);
        let kept = self.artifact.kept(&self.published.windows);
        let (earlier, lost) = (sets.late.intersect(&kept), sets.late.subtract(&kept));
        walked.waits.extend(why_frozen(self.artifact, self.facts.catalog, self.facts.now, &lost));
        if !earlier.is_empty() {
            walked.waits.insert("they keep the rows of an earlier definition".into(), earlier);
        }
        if start.is_none() {
            walked
                .waits
                .insert("no input has a row yet, so the first window is unknown: ingest rows, or set `start`".into(), RangeSet::empty());
        }
        if self.artifact.reads_itself() {
            walked.in_order(&window.windows);
        }
        let before = start.map_or_else(RangeSet::empty, |s| RangeSet::of(Micros::MIN, s));
        // Nothing more will become of frozen windows.
        let complete = self.published.complete.union(&before).union(&frozen);
        let watermark = start.and_then(|first| complete.ranges().iter().find(|(s, e)| *s <= first && first <= *e)).map(|r| r.1);
        if !walked.stuck.is_empty() {
            mixed.insert(self.artifact.name.clone(), walked.stuck.clone());
        }
        let (own, mut held) = (self.holds(window, &sets, &mixed, &walked.soon), self.backfills.clone());
        if !own.is_empty() {
            held.insert(self.artifact.name.clone(), own.clone());
        }
        // What an ancestor is about to change here is not settled either, due or not yet.
        let coming = reached.iter().fold(RangeSet::empty(), |all, (_, w)| all.union(w)).intersect(&self.published.windows);
        let computable = self.computable(window).subtract(&frozen);
        let awaited = self.awaited().intersect(&computable);
        let expected = walked.soon.union(&walked.resting).union(&awaited);
        let whole = matches!(self.artifact.strategy, Strategy::Merge(_));
        let mut outdated = self.inputs.outdated();
        outdated.retain(|_, windows| {
            *windows = windows.intersect(&computable).subtract(&before);
            !windows.is_empty()
        });
        let held_by = outdated.keys().cloned().collect();
        let held_here = walked.stuck.subtract(&walked.resting).union(&walked.soon.intersect(&self.failed()));
        if !held_here.is_empty() {
            outdated.insert(self.artifact.name.clone(), held_here);
        }
        let decision = Decision {
            table: self.artifact.name.clone(),
            due: walked.due(),
            soon: walked.soon.clone(),
            blocked: walked.blocked,
            coming: self.coming(&reached).intersect(&computable),
            awaited,
            held_by,
            failed: self.failed(),
            runs: group::runs(&window.windows, walked.marks, self.facts.max_windows, whole),
            waits: walked.waits.into_iter().map(|(why, windows)| Wait { windows, why }).collect(),
            rests: !walked.resting.is_empty(),
            start,
            open: Some(self.open(window)),
            beyond_watermark: walked.beyond_watermark,
            watermark,
            closed: if self.ignores_late() { frozen.union(&self.published.windows) } else { frozen.clone() },
            frozen,
            read_until: self.inputs.read_until(),
            ..Decision::default()
        };
        let published = self.published.version.0 > 0;
        let soon = match walked.soon.ranges().first() {
            // Each window may change all later ones.
            Some(&(first, _)) if self.artifact.reads_itself() => RangeSet::of(first, Micros::MAX),
            _ => walked.soon,
        };
        let begin = self.inputs.begin(window, start, &self.published.windows);
        let unsettled = soon.union(&coming).union(&own);
        (decision, TableState { unsettled, expected, mixed, outdated, held, complete, published, begin })
    }

    /// The windows of a backfill whose readers wait until all of it is published; none once it is, or what is left of it does not run
    /// by itself. `mixed`: windows that wait for what is stuck, here or in an ancestor; `soon`: those that run all the same.
    fn holds(&self, window: &OutputWindow, sets: &WindowSets, mixed: &BTreeMap<String, RangeSet>, soon: &RangeSet) -> RangeSet {
        let backfill = self.published.backfill.as_ref().filter(|b| b.hold && !self.is_paused());
        let Some(backfill) = backfill else { return RangeSet::empty() };
        let asked = window.windows.align_out(&backfill.windows);
        let stuck = mixed.values().fold(RangeSet::empty(), |all, w| all.union(w)).subtract(soon);
        let left = sets.forced.intersect(&sets.candidates).intersect(&asked).subtract(&stuck);
        if left.is_empty() { left } else { asked }
    }

    /// Looks at all windows that may be due, one for each row of them that stand alike.
    fn walk(
        &self,
        window: &OutputWindow,
        sets: &WindowSets,
        waiting: &[(&str, RangeSet)],
        mixed: &BTreeMap<String, RangeSet>,
    ) -> WindowScan {
        let mut walked = WindowScan::default();
        for &(from, to) in sets.candidates.ranges() {
            let mut next = window.windows.floor(from);
            while next < to {
                let (s, e) = (next, window.windows.next(next));
                if !self.artifact.timing.eager && self.inputs.end_before(window, s, e) {
                    // This window says it for all that follow.
                    if let Some(input) = self.inputs.incomplete(window, s, e) {
                        walked.waits.entry(format!("{input} is not complete up to its end yet")).or_default().insert(s, e);
                    }
                    walked.beyond_watermark = Some(TimeRange { start: s, end: e });
                    return walked;
                }
                next = self.alike(window, sets, waiting, mixed, (s, e), to);
                if let Some(due) = sets.due(self, window, mixed, s, e) {
                    let held = self.held(&due, waiting, s, e);
                    walked.add(DueRange { end: next, ..due }, held, self.published.claimed.meets(s, e));
                } else if let Some(why) = sets.blocked(self, window, s, e) {
                    walked.block(why, s, next);
                }
            }
        }
        walked
    }

    /// The end of the windows, from this one on, that [`Self::walk`] would find to stand like it.
    fn alike(
        &self,
        window: &OutputWindow,
        sets: &WindowSets,
        waiting: &[(&str, RangeSet)],
        mixed: &BTreeMap<String, RangeSet>,
        (s, e): (Micros, Micros),
        limit: Micros,
    ) -> Micros {
        let (published, failures) = (self.published, self.failures().iter());
        let own = [&sets.forced, &sets.lacking, &sets.dirty, &published.windows, &published.complete, &published.claimed];
        let backfill = published.backfill.iter().map(|b| &b.windows);
        let all = own
            .into_iter()
            .chain(backfill)
            .chain(waiting.iter().map(|(_, w)| w))
            .chain(mixed.values())
            .chain(self.backfills.values())
            .chain(failures.map(|f| &f.windows));
        let limit = stretch::beside(&window.windows, (s, e), limit, all);
        self.inputs.alike(window, (s, e), limit)
    }

    /// Windows that could run now if they were due. Ancestors may be busy for ever with later ones.
    fn computable(&self, window: &OutputWindow) -> RangeSet {
        self.published.windows.union(&RangeSet::of(Micros::MIN, self.open(window)))
    }

    /// See [`Decision::open`].
    fn open(&self, window: &OutputWindow) -> Micros {
        if self.artifact.timing.eager { window.windows.next(self.facts.now) } else { window.windows.floor(self.facts.now) }
    }

    /// See [`Decision::awaited`]; nothing gets through a table that rests.
    fn awaited(&self) -> RangeSet {
        if self.is_paused() { RangeSet::empty() } else { self.inputs.expected() }
    }

    /// See [`Decision::failed`].
    fn failed(&self) -> RangeSet {
        self.failures().iter().fold(RangeSet::empty(), |all, failure| all.union(&failure.windows))
    }

    /// See [`Decision::coming`].
    fn coming(&self, reached: &[(&str, RangeSet)]) -> RangeSet {
        let scheduled = reached.iter().filter(|_| self.artifact.timing.schedule.is_some());
        scheduled.fold(RangeSet::empty(), |all, (_, windows)| all.union(windows))
    }

    /// Until when its schedule keeps due work waiting: once all that was due is computed, up to the next scheduled time.
    /// [`Micros::MAX`] if there is none.
    fn unscheduled(&self) -> Option<Micros> {
        let schedule = self.artifact.timing.schedule.as_ref()?;
        let idle = self.facts.idle.get(&self.published.table)?;
        // Who applies a definition to an environment, or completes its sample, is waiting for it.
        let applied = self.facts.catalog.definition(&self.artifact.name).filter(|_| self.is_in_dev_environment()).map(|d| d.applied_at);
        // So is an erasure.
        let requested = TableClock::of(self.artifact, self.facts.catalog).requested();
        let opened = schedule.last(self.facts.now).max(applied).max(requested).is_some_and(|at| at > *idle);
        (!opened).then(|| schedule.next(self.facts.now).unwrap_or(Micros::MAX))
    }

    /// Whether the table belongs to a development environment.
    fn is_in_dev_environment(&self) -> bool {
        is_user_defined(environment::of(&self.artifact.name))
    }

    /// A changed definition marks all that is published; what is altered in the store is marked window by window.
    fn forced_reason(&self, s: Micros, e: Micros) -> &'static str {
        if self.published.backfill.as_ref().is_some_and(|b| b.windows.meets(s, e)) {
            return "backfill";
        }
        let all = self.published.windows.subtract(&self.published.forced).is_empty();
        if all { "changed definition" } else { "backfill" }
    }

    /// Windows with changes that no run has computed, and those for which more of an input is complete now.
    fn dirty(&self) -> RangeSet {
        let table = self.published.table;
        let pending = self.facts.pending.range((table, TableId(0))..=(table, TableId(u64::MAX))).map(|(_, w)| w);
        let all = pending.fold(RangeSet::empty(), |all, w| all.union(w));
        self.published.inputs.iter().fold(all, |all, i| all.union(&i.dirty.subtract(&self.inputs.unread(i.input))))
    }

    /// Windows that are due for added columns and nothing else.
    fn lacking(&self) -> RangeSet {
        self.published.lacking.as_ref().map_or_else(RangeSet::empty, |lacking| lacking.windows.subtract(&self.dirty()))
    }

    fn is_paused(&self) -> bool {
        self.facts.catalog.definition(&self.artifact.name).is_some_and(|d| d.paused)
    }

    /// Why a due window does not run now.
    fn held(&self, due: &DueRange, waiting: &[(&str, RangeSet)], s: Micros, e: Micros) -> Option<WaitReason> {
        if self.is_paused() {
            return Some(WaitReason::Stuck("the table is paused".into()));
        }
        let failure = self.failures().iter().filter(|f| f.windows.meets(s, e)).max_by_key(|f| f.attempts);
        if let Some(held) = failure.and_then(|f| self.after_failure(f)) {
            return Some(held);
        }
        if let Some((name, _)) = waiting.iter().find(|(_, w)| w.meets(s, e)) {
            return Some(WaitReason::Soon(match self.backfills.iter().find(|(_, w)| w.meets(s, e)) {
                Some((table, _)) => format!("a backfill of {table} holds it; `stele derived backfill {table} --release` ends that"),
                None => format!("{name} has due windows that reach it"),
            }));
        }
        // A wish of a person is no matter of schedule, and neither is the retry of a run that has started.
        if let Some(until) = self.unscheduled().filter(|_| due.reason != "backfill" && failure.is_none()) {
            return Some(WaitReason::Stuck(match until {
                Micros::MAX => "its schedule has no further time: correct it".into(),
                until => format!("its schedule starts it at {until}"),
            }));
        }
        if let Some(ancestor) = due.mixed.first().filter(|_| self.artifact.timing.consistency == Consistency::Strict) {
            return Some(WaitReason::Stuck(format!("{ancestor} is behind, and `consistency: strict` waits for it")));
        }
        let resting = self.resting(due).map(|until| WaitReason::Throttled(format!("it rests until {until}")));
        resting.or_else(|| self.inputs.cut?.wait.clone().map(WaitReason::Soon))
    }

    fn failures(&self) -> &[Failure] {
        self.facts.failures.get(&self.published.table).map(Vec::as_slice).unwrap_or_default()
    }

    fn after_failure(&self, failure: &Failure) -> Option<WaitReason> {
        if failure.lacks_runner() {
            return Some(WaitReason::Stuck(failure.error.clone()));
        }
        if failure.attempts > self.artifact.timing.retries {
            return Some(WaitReason::Stuck(format!("{} attempts failed, the last with: {}", failure.attempts, failure.error)));
        }
        let again = failure.at.after(backoff(failure.attempts));
        (self.facts.now < again).then(|| WaitReason::Soon(format!("it failed and is tried again at {again}: {}", failure.error)))
    }

    /// The end of the interval that keeps such a window from running again.
    fn resting(&self, due: &DueRange) -> Option<Micros> {
        let (timing, last) = (&self.artifact.timing, self.facts.last_run.get(&self.published.table)?);
        let until = match due.reason {
            // Somebody waits to promote it, and what completes a sample comes to its readers as late data.
            LATE_DATA if self.is_in_dev_environment() => return None,
            LATE_DATA => last.repair.after(timing.repair_interval?),
            "new data" if !due.complete || self.artifact.window.is_none() => last.other.after(timing.min_interval?),
            _ => return None,
        };
        (self.facts.now < until).then_some(until)
    }
}

/// The delay before the next attempt, after `attempts` consecutive failures.
fn backoff(attempts: u32) -> Duration {
    exponential_delay(BASE_RETRY_DELAY, MAX_RETRY_DELAY, attempts.saturating_sub(1))
}
