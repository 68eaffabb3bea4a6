//! Which windows of a table are looked at, and what makes each of them due.

use super::TableDecider;
use super::walked::WAITS_FOR_EARLIER_WINDOWS;
use crate::artifact::{OutputWindow, Strategy};
use crate::definition::Late;
use crate::due::group::DueRange;
use crate::due::{ADDED_COLUMN, LATE_DATA};
use common::time::Micros;
use common::version::RangeSet;
use std::collections::BTreeMap;

/// Sets of one table's windows, aligned to window boundaries.
pub(super) struct WindowSets {
    /// Those to look at.
    pub(super) candidates: RangeSet,
    /// Frozen windows that something would make due.
    pub(super) late: RangeSet,
    pub(super) dirty: RangeSet,
    pub(super) forced: RangeSet,
    /// See [`TableDecider::lacking`].
    pub(super) lacking: RangeSet,
}

impl TableDecider<'_> {
    pub(super) fn sets(&self, window: &OutputWindow, start: Option<Micros>, frozen: &RangeSet) -> WindowSets {
        // An input that no time bounds is always complete, but what is appended is written once the window is.
        let is_appended = matches!(self.artifact.strategy, Strategy::Append { .. });
        let upto = if is_appended { window.windows.floor(self.inputs.now()) } else { window.windows.next(self.inputs.written_until()) };
        let base = start.map_or_else(RangeSet::empty, |s| RangeSet::of(s, upto));
        let changed = if self.ignores_late() { RangeSet::empty() } else { self.dirty() };
        let dirty = window.windows.align_out(&changed).intersect(&base);
        let forced = window.windows.align_out(&self.published.forced).intersect(&base);
        let unfinished = base.subtract(&self.published.complete);
        let candidates = unfinished.union(&dirty).union(&forced).subtract(frozen);
        let never = base.subtract(&self.published.windows);
        WindowSets { candidates, late: dirty.union(&forced).union(&never).intersect(frozen), dirty, forced, lacking: self.lacking() }
    }

    pub(super) fn ignores_late(&self) -> bool {
        matches!(self.artifact.strategy, Strategy::Append { late: Late::Ignore })
    }
}

impl WindowSets {
    /// Whether and why a window is due; `None`: it is not, or waits for its inputs to be complete.
    pub(super) fn due(
        &self,
        table: &TableDecider<'_>,
        window: &OutputWindow,
        mixed: &BTreeMap<String, RangeSet>,
        s: Micros,
        e: Micros,
    ) -> Option<DueRange> {
        let published = table.published.windows.covers(s, e);
        let was_complete = table.published.complete.covers(s, e);
        let mixed: Vec<_> = mixed.iter().filter(|(_, w)| w.meets(s, e)).map(|(name, _)| name.clone()).collect();
        let inputs = &table.inputs;
        let ready = inputs.incomplete(window, s, e).is_none() && inputs.ingesting().is_none() && inputs.missing().is_none();
        let eager = table.artifact.timing.eager && inputs.missing().is_none();
        if !(ready || eager) {
            return None;
        }
        let reason = match () {
            () if self.lacking.covers(s, e) => ADDED_COLUMN,
            () if self.forced.covers(s, e) && published => table.forced_reason(s, e),
            () if !published && table.published.version.0 == 0 => "first build",
            () if !published => "new data",
            () if self.dirty.covers(s, e) => {
                if was_complete {
                    LATE_DATA
                } else {
                    "new data"
                }
            }
            // Computed early; now its inputs are complete and nothing stale is left in them.
            () if !was_complete && ready && mixed.is_empty() => "new data",
            () => return None,
        };
        Some(DueRange { start: s, end: e, complete: ready && mixed.is_empty(), reason, mixed })
    }

    /// Why a window that is not [`Self::due`] would be, if an input were complete there, or had a version; `None`: it would not.
    pub(super) fn blocked(&self, table: &TableDecider<'_>, window: &OutputWindow, s: Micros, e: Micros) -> Option<String> {
        let stands = table.published.windows.covers(s, e) && !self.forced.covers(s, e) && !self.dirty.covers(s, e);
        if stands {
            return None;
        }
        let incomplete = table.inputs.incomplete(window, s, e).filter(|_| !table.artifact.timing.eager);
        let Some(input) = incomplete else { return table.inputs.missing() };
        if input == table.artifact.name {
            return Some(WAITS_FOR_EARLIER_WINDOWS.into());
        }
        Some(format!("{input} is not complete there; `stele derived status {input}` says why"))
    }
}
