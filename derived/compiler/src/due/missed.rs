//! Missed rows: the windows of lifetime totals that froze while the table was behind its input.

use super::frozen::{by_input, oldest_row};
use crate::artifact::Artifact;
use crate::definition::Expired;
use crate::time::window::Windows;
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use protocol::catalog::{Catalog, FollowedInput};
use std::time::Duration;

/// Even a table that keeps up is behind its input for a moment.
pub const NORMAL_LAG: Duration = Duration::from_secs(10);

/// How far lifetime totals are behind the retention of their input.
struct Backlog<'a> {
    windows: &'a Windows,
    followed: &'a FollowedInput,
    /// The start of the window in which the table last ran.
    last_run: Micros,
    /// All frozen windows.
    frozen: RangeSet,
    /// Those that froze after the window of the last run.
    newly_frozen: RangeSet,
}

impl<'a> Backlog<'a> {
    /// `None` for other tables, and before the first run.
    fn of(artifact: &'a Artifact, catalog: &'a Catalog, now: Micros) -> Option<Self> {
        let windows = &artifact.window.as_ref().filter(|_| artifact.expired == Some(Expired::Keep))?.windows;
        let definition = catalog.definition(&artifact.name)?;
        let published = catalog.published(definition.table)?;
        let followed = published.inputs.first().filter(|followed| !followed.cursor.is_empty())?;
        // A table that keeps up publishes each window as it begins.
        let newest = Micros(published.windows.ranges().last()?.1.0.saturating_sub(1));
        let last_run = windows.floor(newest.max(published.published_at).max(definition.applied_at).min(now));
        let frozen_at = |time| by_input(artifact, catalog, time).fold(RangeSet::empty(), |all, (_, frozen)| all.union(&frozen));
        let frozen = frozen_at(now);
        let newly_frozen = frozen.subtract(&frozen_at(windows.next(last_run)));
        Some(Self { windows, followed, last_run, frozen, newly_frozen })
    }
}

/// The windows in which lifetime totals may lack rows, because they froze while the table was behind.
///
/// `cursor` is the version that the table is about to reach of its input, and `pending` has the windows that changed up to it.
#[must_use]
pub fn missed(artifact: &Artifact, catalog: &Catalog, (cursor, pending): (&VersionMap, &RangeSet), now: Micros) -> RangeSet {
    let Some(Backlog { windows, followed, last_run, frozen, newly_frozen }) = Backlog::of(artifact, catalog, now) else {
        return RangeSet::empty();
    };
    let changed = newly_frozen.intersect(&followed.dirty.union(pending));
    // No change scan shows the rows that were written since, and have expired.
    let unseen = if followed.cursor == *cursor { RangeSet::empty() } else { frozen.intersect(&RangeSet::of(last_run, Micros::MAX)) };
    windows.align_out(&changed.union(&unseen))
}

/// The event times at which late rows may have expired while lifetime totals were behind. They count as changed, though no scan shows them.
///
/// `reported` covers the times of all changes, and often more. If the tablets cannot tell them, the windows that have wholly expired count.
#[must_use]
pub fn expired_changes(artifact: &Artifact, catalog: &Catalog, reported: Option<&RangeSet>, now: Micros) -> RangeSet {
    let find = || {
        let is_behind = |backlog: &Backlog<'_>| backlog.windows.next(backlog.last_run) < now.before(NORMAL_LAG);
        let Backlog { windows, newly_frozen, .. } = Backlog::of(artifact, catalog, now).filter(is_behind)?;
        let input = artifact.inputs.first().filter(|input| !input.derived)?;
        // Without a time in its key, a row ages from its write.
        let table = catalog.table(&input.name).filter(|table| table.key_schema().has_time())?;
        let expired = newly_frozen.intersect(&RangeSet::of(Micros::MIN, oldest_row(artifact, table, now)?));
        Some(reported.map_or_else(|| windows.align_in(&expired), |reported| expired.intersect(reported)))
    };
    find().unwrap_or_default()
}
