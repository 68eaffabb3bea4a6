//! Windows that a changed definition does not compute anew: because an input no longer holds what they read, which somebody must
//! decide on, or because only later ones are wanted.

use super::{Change, Entry, Placing};
use crate::artifact::Artifact;
use crate::artifact::retained_history::{Frozen, RetainedHistory};
use crate::definition::problem::Problem;
use crate::due;
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::Definition;

/// What was found of one changed definition.
#[derive(Default)]
pub(super) struct Stay {
    /// Windows that keep their rows.
    pub earlier: Option<RetainedHistory>,
    /// The table is built beside the one that serves, where windows lose their rows.
    pub dropped: bool,
}

impl Placing<'_> {
    /// What is to stay of the table that a definition serves; a question to its author is a problem of the plan.
    pub(super) fn staying(
        &self,
        artifact: &Artifact,
        (serving, built): (Option<&Definition>, Option<&Definition>),
        entry: &mut Entry,
        problems: &mut Vec<Problem>,
    ) -> Stay {
        // What was once decided for a definition stays so.
        let same = |d: &&Definition| d.fingerprint == artifact.fingerprint;
        if let Some(serving) = serving.filter(same) {
            return Stay { earlier: earlier_of(serving), dropped: false };
        }
        // An environment asks nobody before it is promoted, so it may be told later.
        let is_trial = !self.wanted.environment.is_empty();
        let keeps = self.wanted.frozen == Some(Frozen::Keep);
        if let Some(built) = built.filter(same).filter(|_| !(is_trial && keeps)) {
            return Stay { earlier: earlier_of(built), dropped: true };
        }
        let is_other = matches!(entry.change, Change::Changed | Change::Additive | Change::Breaking);
        let (Some(serving), true, true) = (serving, is_other, !is_trial || keeps) else { return Stay::default() };
        let (frozen, later) = self.left(artifact, serving);
        entry.frozen = count(artifact, &frozen);
        let undecided = frozen.subtract(&later);
        let mut refuse = |why: String| {
            problems.push(Problem::in_file(&artifact.file, format!("{}: {why}", artifact.name)));
            Stay::default()
        };
        if !undecided.is_empty() && self.wanted.frozen.is_none() {
            let n = count(artifact, &undecided);
            return refuse(format!(
                "{n} windows cannot be computed anew, as an input no longer holds all that they read: choose --keep-frozen (their rows stay, new columns are null) or --drop-frozen"
            ));
        }
        let kept = if keeps { frozen.union(&later) } else { later };
        let dropped = self.wanted.frozen == Some(Frozen::Drop) && !undecided.is_empty();
        let table = self.catalog.table_by_id(serving.table).filter(|_| !kept.is_empty());
        // An environment's table of the same form begins as a clone, with all rows.
        let beside = if is_trial { entry.change != Change::Changed } else { self.is_beside(artifact, entry, dropped) };
        match table.map(|old| RetainedHistory::of(artifact, old, kept, beside)).transpose() {
            Ok(earlier) => Stay { earlier, dropped },
            Err(why) => refuse(format!("rows of earlier windows cannot stay: {why}")),
        }
    }

    /// What the author of a new table should know of windows that it never gets, although it is to begin with them.
    pub(super) fn never_built(&self, artifact: &Artifact) -> Vec<String> {
        let start = artifact.window.as_ref().and_then(|w| Some(w.windows.floor(w.start?)));
        let wanted = start.map_or_else(RangeSet::empty, |start| RangeSet::of(start, self.wanted.now));
        let never = due::why_frozen(artifact, self.catalog, self.wanted.now, &wanted);
        never.iter().filter_map(|(why, windows)| Some(format!("windows before {}: {why}", windows.ranges().last()?.1))).collect()
    }

    /// Published windows that cannot be computed anew, and those that nobody wants anew; whole ones.
    pub(super) fn left(&self, artifact: &Artifact, serving: &Definition) -> (RangeSet, RangeSet) {
        let (Some(window), Some(published)) = (&artifact.window, self.catalog.published(serving.table)) else { return Default::default() };
        let whole = |set: RangeSet| RangeSet::all().subtract(&window.windows.align_out(&RangeSet::all().subtract(&set)));
        let before = |at: Micros| RangeSet::of(Micros::MIN, window.windows.floor(at));
        let frozen = due::frozen(artifact, self.catalog, self.wanted.now).intersect(&published.windows);
        let later = self.wanted.forward_only.map_or_else(RangeSet::empty, before).intersect(&published.windows);
        (whole(frozen), whole(later))
    }
}

fn earlier_of(definition: &Definition) -> Option<RetainedHistory> {
    // Few have any, and reading a document takes its time.
    if !definition.document.contains("\"earlier\":") {
        return None;
    }
    Artifact::from_document(&definition.document).ok()?.earlier
}

fn count(artifact: &Artifact, windows: &RangeSet) -> u64 {
    let Some(window) = &artifact.window else { return 0 };
    windows.ranges().iter().map(|(start, end)| window.windows.count(*start, *end)).sum()
}
