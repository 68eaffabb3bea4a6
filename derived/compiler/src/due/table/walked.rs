//! What a walk over the windows of one table finds.

use crate::due::group::DueRange;
use crate::time::window::Windows;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use std::collections::BTreeMap;

/// The wait reason of a self-referencing table's later windows.
pub(super) const WAITS_FOR_EARLIER_WINDOWS: &str = "earlier windows of the table itself come first";

/// Why due windows do not run now.
pub(super) enum WaitReason {
    /// The windows will run soon, so descendants wait for them.
    Soon(String),
    /// Descendants do not wait for the windows.
    Stuck(String),
    /// The windows run after `min_interval` or `repair_interval` has passed. Descendants do not wait for them.
    Throttled(String),
}

/// The due windows of one table, classified by when they run.
#[derive(Default)]
pub(super) struct WindowScan {
    /// Those that run now.
    pub(super) marks: Vec<DueRange>,
    /// Those that run now or soon.
    pub(super) soon: RangeSet,
    /// Those that nobody waits for.
    pub(super) stuck: RangeSet,
    /// Those of them that run by themselves once their table has rested.
    pub(super) resting: RangeSet,
    /// See [`Decision::blocked`](crate::due::Decision::blocked).
    pub(super) blocked: RangeSet,
    /// See [`Decision::beyond_watermark`](crate::due::Decision::beyond_watermark).
    pub(super) beyond_watermark: Option<TimeRange>,
    pub(super) waits: BTreeMap<String, RangeSet>,
}

impl WindowScan {
    pub(super) fn due(&self) -> RangeSet {
        self.soon.union(&self.stuck)
    }

    pub(super) fn add(&mut self, due: DueRange, held: Option<WaitReason>, claimed: bool) {
        let (set, why) = match held {
            None => (&mut self.soon, None),
            Some(WaitReason::Soon(why)) => (&mut self.soon, Some(why)),
            Some(WaitReason::Stuck(why)) => (&mut self.stuck, Some(why)),
            Some(WaitReason::Throttled(why)) => {
                self.resting.insert(due.start, due.end);
                (&mut self.stuck, Some(why))
            }
        };
        set.insert(due.start, due.end);
        match why {
            Some(why) => self.waits.entry(why).or_default().insert(due.start, due.end),
            None if claimed => {}
            None => self.marks.push(due),
        }
    }

    /// Adds windows that an input keeps from being due.
    pub(super) fn block(&mut self, why: String, start: Micros, end: Micros) {
        self.blocked.insert(start, end);
        self.waits.entry(why).or_default().insert(start, end);
    }

    /// Leaves only the first due window to run: what comes after it may read it.
    pub(super) fn in_order(&mut self, windows: &Windows) {
        let due = self.due();
        let Some(&(first, _)) = due.ranges().first() else { return };
        self.marks.retain(|m| m.start == first);
        self.marks.iter_mut().for_each(|m| m.end = windows.next(first));
        if !self.resting.meets(first, windows.next(first)) {
            self.resting = RangeSet::empty();
        }
        let stuck = self.stuck.ranges().first().is_some_and(|r| r.0 == first);
        if stuck {
            // What waits for a window that nobody waits for, nobody waits for either.
            (self.stuck, self.soon) = (due.clone(), RangeSet::empty());
        }
        let said = self.waits.values().fold(RangeSet::empty(), |all, w| all.union(w));
        let running = self.marks.first().map_or_else(RangeSet::empty, |m| RangeSet::of(m.start, m.end));
        let waiting = due.subtract(&said).subtract(&running);
        if !waiting.is_empty() {
            let earlier = self.waits.entry(WAITS_FOR_EARLIER_WINDOWS.into()).or_default();
            *earlier = earlier.union(&waiting);
        }
    }
}
