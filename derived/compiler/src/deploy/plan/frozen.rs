//! Frozen windows and forward-only changes: decides which windows a changed definition does not recompute.
//!
//! A window is frozen when an input no longer holds the rows that it reads. The author must choose to keep or drop such windows.
//! A forward-only change keeps all windows before a given time.

use super::{Change, Entry, PlanBuilder};
use crate::artifact::Artifact;
use crate::artifact::retained_history::{Frozen, RetainedHistory};
use crate::definition::problem::Problem;
use crate::due;
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::{Definition, RefreshState};

/// What happens to the existing windows of one changed definition.
#[derive(Default)]
pub(super) struct Retention {
    /// Windows that keep their rows.
    pub earlier: Option<RetainedHistory>,
    /// The table is built beside the one that serves, where windows lose their rows.
    pub dropped: bool,
}

impl PlanBuilder<'_> {
    /// Decides which windows of the serving table are retained. A choice that the author has yet to make is added to `problems`.
    pub(super) fn retention(
        &self,
        artifact: &Artifact,
        (serving, built): (Option<&Definition>, Option<&Definition>),
        entry: &mut Entry,
        problems: &mut Vec<Problem>,
    ) -> Retention {
        // What was once decided for a definition stays so.
        let same = |d: &&Definition| d.fingerprint == artifact.fingerprint;
        if let Some(serving) = serving.filter(same) {
            return Retention { earlier: earlier_of(serving), dropped: false };
        }
        // An environment asks nobody before it is promoted, so it may be told later.
        let is_dev = !self.options.environment.is_empty();
        let keeps = self.options.frozen == Some(Frozen::Keep);
        if let Some(built) = built.filter(same).filter(|_| !(is_dev && keeps)) {
            return Retention { earlier: earlier_of(built), dropped: true };
        }
        let is_other = matches!(entry.change, Change::Changed | Change::Additive | Change::Breaking);
        let (Some(serving), true, true) = (serving, is_other, !is_dev || keeps) else { return Retention::default() };
        let (frozen, later) = self.left(artifact, serving);
        entry.frozen = count(artifact, &frozen);
        let undecided = frozen.subtract(&later);
        let mut refuse = |why: String| {
            problems.push(Problem::in_file(&artifact.file, format!("{}: {why}", artifact.name)));
            Retention::default()
        };
        if !undecided.is_empty() && self.options.frozen.is_none() {
            let n = if has_no_start(&undecided) { "the oldest".to_owned() } else { count(artifact, &undecided).to_string() };
            return refuse(format!(
                "{n} windows cannot be recomputed, because an input no longer holds all the rows that they read: choose --keep-frozen (their rows stay, new columns are null) or --drop-frozen"
            ));
        }
        let kept = if keeps { frozen.union(&later) } else { later };
        let dropped = self.options.frozen == Some(Frozen::Drop) && !undecided.is_empty();
        let table = self.catalog.table_by_id(serving.table).filter(|_| !kept.is_empty());
        // An environment's table of the same form begins as a clone, with all rows.
        let beside = if is_dev { entry.change != Change::Changed } else { self.is_beside(artifact, entry, dropped) };
        if beside && has_no_start(&kept) {
            return refuse(
                "cannot keep the rows of earlier windows: the serving table has no windows, so set `start` to the first one".into(),
            );
        }
        let columns: Vec<&str> = artifact.columns.iter().map(|c| c.name.as_str()).collect();
        match table.map(|old| RetainedHistory::of(&artifact.spec, &columns, old, kept, beside)).transpose() {
            Ok(earlier) => Retention { earlier, dropped },
            Err(why) => refuse(format!("cannot keep the rows of earlier windows: {why}")),
        }
    }

    /// What the author of a new table should know of windows that it never gets, although it is to begin with them.
    pub(super) fn never_built(&self, artifact: &Artifact) -> Vec<String> {
        let start = artifact.window.as_ref().and_then(|w| Some(w.windows.floor(w.start?)));
        let declared = start.map_or_else(RangeSet::empty, |start| RangeSet::of(start, self.options.now));
        let never = due::why_frozen(artifact, self.catalog, self.options.now, &declared);
        never.iter().filter_map(|(why, windows)| Some(format!("windows before {}: {why}", windows.ranges().last()?.1))).collect()
    }

    /// Published windows that cannot be computed anew, and those that nobody wants anew; whole ones.
    pub(super) fn left(&self, artifact: &Artifact, serving: &Definition) -> (RangeSet, RangeSet) {
        let (Some(window), Some(published)) = (&artifact.window, self.catalog.published(serving.table)) else { return Default::default() };
        let whole = |set: RangeSet| RangeSet::all().subtract(&window.windows.align_out(&RangeSet::all().subtract(&set)));
        let before = |at: Micros| RangeSet::of(Micros::MIN, window.windows.floor(at));
        let served = self.served(artifact, published);
        let frozen = due::frozen(artifact, self.catalog, self.options.now).intersect(&served);
        let later = self.options.forward_only.map_or_else(RangeSet::empty, before).intersect(&served);
        (whole(frozen), whole(later))
    }

    /// The times that the serving table has. One without windows has all, of which those from the new `start` until now count.
    pub(super) fn served(&self, artifact: &Artifact, published: &RefreshState) -> RangeSet {
        let Some(window) = artifact.window.as_ref().filter(|_| has_no_start(&published.windows)) else { return published.windows.clone() };
        RangeSet::of(window.start.map_or(Micros::MIN, |start| window.windows.floor(start)), window.windows.next(self.options.now))
    }
}

fn has_no_start(windows: &RangeSet) -> bool {
    windows.ranges().first().is_some_and(|range| range.0 == Micros::MIN)
}

fn earlier_of(definition: &Definition) -> Option<RetainedHistory> {
    // Few have any, and reading a document takes its time.
    if !definition.document.contains("\"earlier\":") {
        return None;
    }
    Artifact::from_document(&definition.document).ok()?.earlier
}

/// A range without a start counts as one window, like the table without windows that it comes from.
pub(super) fn count(artifact: &Artifact, windows: &RangeSet) -> u64 {
    let Some(window) = &artifact.window else { return 0 };
    windows.ranges().iter().map(|&(start, end)| if start == Micros::MIN { 1 } else { window.windows.count(start, end) }).sum()
}
