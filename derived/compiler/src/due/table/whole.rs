//! The decision on a table without windows: it is due as a whole, or not at all.

use super::TableDecider;
use super::walked::WaitReason;
use crate::due::clock::TableClock;
use crate::due::group::DueRange;
use crate::due::{ADDED_COLUMN, Decision, PlannedRun, TableState, Wait};
use common::time::Micros;
use common::version::RangeSet;

impl TableDecider<'_> {
    pub(super) fn whole(&self) -> (Decision, TableState) {
        let dirty = self.dirty().union(&self.published.forced);
        let never = self.published.version.0 == 0;
        let mixed = self.inputs.mixed();
        let reached: Vec<_> = self.inputs.unsettled().collect();
        let waiting = self.inputs.waiting(self.published);
        let (mut runs, mut waits) = (Vec::new(), Vec::new());
        let mut state = TableState { published: !never, held: self.backfills.clone(), ..TableState::default() };
        let coming = reached.iter().any(|(_, w)| !w.is_empty());
        let (clock, now, mut rests) = (TableClock::of(self.artifact, self.facts.catalog).at(self.inputs.cut), self.facts.now, false);
        let (run_time, has_ticked) = (clock.run_time(now), clock.has_ticked(now));
        let is_due = never || !dirty.is_empty() || has_ticked || clock.has_expired(now);
        if is_due {
            let mut mark = DueRange {
                start: Micros::MIN,
                end: Micros::MAX,
                complete: mixed.is_empty(),
                reason: self.reason(never, &dirty, has_ticked),
                mixed: Vec::new(),
            };
            mark.mixed = mixed.keys().cloned().collect();
            let held = self.inputs.missing().map(WaitReason::Soon).or_else(|| self.held(&mark, &waiting, Micros::MIN, Micros::MAX));
            rests = matches!(held, Some(WaitReason::Throttled(_)));
            match held {
                None if self.published.claimed.is_empty() => {
                    let (complete, reason, mixed_with) = (mark.complete, mark.reason, mark.mixed);
                    runs.push(PlannedRun { range: None, whole: true, complete, reason, mixed_with, run_time })
                }
                None => {}
                Some(WaitReason::Soon(why)) => waits.push(Wait { windows: RangeSet::all(), why }),
                Some(WaitReason::Stuck(why) | WaitReason::Throttled(why)) => {
                    waits.push(Wait { windows: RangeSet::all(), why });
                    state.mixed.insert(self.artifact.name.clone(), RangeSet::all());
                }
            }
        }
        let soon = if is_due && state.mixed.is_empty() { RangeSet::all() } else { RangeSet::empty() };
        state.unsettled = if coming { RangeSet::all() } else { soon.clone() };
        let awaited = self.awaited();
        // What waits for an input is expected only as far as that is.
        let goes_on = !soon.is_empty() && !coming && self.inputs.missing().is_none();
        state.expected = if rests || goes_on { RangeSet::all() } else { awaited.clone() };
        state.outdated = self.inputs.outdated();
        let held_by = state.outdated.keys().cloned().collect();
        if is_due && ((soon.is_empty() && !rests) || !self.failures().is_empty()) {
            state.outdated.insert(self.artifact.name.clone(), RangeSet::all());
        }
        state.mixed.extend(mixed);
        let decision = Decision {
            table: self.artifact.name.clone(),
            due: if is_due { RangeSet::all() } else { RangeSet::empty() },
            soon,
            coming: self.coming(&reached),
            awaited,
            held_by,
            failed: self.failed(),
            runs,
            waits,
            rests,
            ..Decision::default()
        };
        (decision, state)
    }

    fn reason(&self, never: bool, dirty: &RangeSet, has_ticked: bool) -> &'static str {
        match () {
            () if never => "first build",
            () if self.published.backfill.is_some() => "backfill",
            () if self.lacking().covers(Micros::MIN, Micros::MAX) => ADDED_COLUMN,
            () if !self.published.forced.is_empty() => "changed definition",
            () if dirty.is_empty() && has_ticked => "schedule",
            () if dirty.is_empty() => "expiry",
            () => "new data",
        }
    }
}
