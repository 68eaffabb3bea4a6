//! Input cursor checkpoints: builds the commands that advance the cursors of idle tables, which have no run to do it.

use super::input_tracker::InputTracker;
use common::ids::TableId;
use common::time::Micros;
use common::version::RangeSet;
use derived::Artifact;
use derived::artifact::{RefreshMode, Strategy};
use derived::due::{self, Decision};
use protocol::catalog::{Catalog, Definition, FollowedInput, RefreshState};
use protocol::rpc::master::{Command, InputProgress};
use std::collections::HashMap;
use std::time::Duration;

/// How far the cursor of an idle table may lag. A restart scans that much again, and tablets keep old row images for it.
const MAX_CURSOR_LAG: Duration = Duration::from_secs(30);

/// When the cursors of each table were moved last, or found to be where they should, on the monotonic clock.
#[derive(Debug, Default)]
pub struct Cursors(HashMap<TableId, Duration>);

impl Cursors {
    /// A run has moved those of its table.
    pub fn moved(&mut self, table: TableId, now: Duration) {
        self.0.insert(table, now);
    }

    /// Moves those of tables at rest that have lagged for long. `now` is of the monotonic clock, and `time` of the wall clock.
    pub fn overdue<'a>(
        &mut self,
        catalog: &Catalog,
        tracker: &InputTracker,
        resting: impl Iterator<Item = &'a Decision>,
        (now, time): (Duration, Micros),
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        for decision in resting {
            let Some(definition) = catalog.definition(&decision.table) else { continue };
            let moved = *self.0.entry(definition.table).or_insert(now);
            if now < moved + MAX_CURSOR_LAG {
                continue;
            }
            let mut inputs = lagging(catalog, tracker, definition, time);
            if tracker.artifacts().get(&decision.table).is_some_and(|a| needs_changed_rows(a)) {
                // Which rows are new or touched is known only as long as their changes are ahead of the cursor.
                inputs.retain(|i| i.newly_dirty.is_empty());
            }
            // A delta reads all inputs from cursors at which its windows were right, so these move together.
            let awaits_delta = catalog.published(definition.table).map(ready_for_deltas).unwrap_or_default().intersect(&decision.due);
            let has_windows = tracker.artifacts().get(&decision.table).is_some_and(|artifact| artifact.window.is_some());
            if has_windows && inputs.iter().any(|input| !input.newly_dirty.intersect(&awaits_delta).is_empty()) {
                inputs.clear();
            }
            // Where nothing lags, the next look is as far away.
            self.moved(definition.table, now);
            if inputs.is_empty() {
                continue;
            }
            let version = catalog.published(definition.table).map(|published| published.version);
            commands.push(Command::MoveCursors { table: definition.table, fingerprint: definition.fingerprint.clone(), inputs, version });
        }
        commands
    }
}

/// The windows that equal the SQL at the table's cursors.
#[must_use]
pub fn clean_windows(published: &RefreshState) -> RangeSet {
    published.inputs.iter().fold(published.windows.subtract(&published.forced), |clean, input| clean.subtract(&input.dirty))
}

/// The clean windows that also have valid state.
#[must_use]
pub fn ready_for_deltas(published: &RefreshState) -> RangeSet {
    let has_cursors = published.inputs.iter().all(|input| !input.cursor.is_empty());
    let valid = published.delta.as_ref().filter(|delta| delta.stamp != 0 && has_cursors);
    valid.map_or_else(RangeSet::empty, |delta| delta.windows.intersect(&clean_windows(published)))
}

/// Whether a table without windows may be refreshed from the changed rows of its inputs: by delta, by key, or by appending.
fn needs_changed_rows(artifact: &Artifact) -> bool {
    let is_recomputed = artifact.refresh == RefreshMode::Full || matches!(artifact.strategy, Strategy::Scd2(_));
    artifact.window.is_none() && (artifact.driver.is_some() || !is_recomputed)
}

/// The inputs of a table that were followed further than the catalog says.
fn lagging(catalog: &Catalog, tracker: &InputTracker, definition: &Definition, now: Micros) -> Vec<InputProgress> {
    let (table, artifact) = (definition.table, tracker.artifacts().get(&definition.name));
    let followed = catalog.published(table).map(|p| p.inputs.as_slice()).unwrap_or_default();
    let one = |f: &FollowedInput| {
        let pin = tracker.pin(table, f.input).filter(|pin| !f.cursor.is_empty() && **pin != f.cursor)?;
        let newly_dirty: RangeSet = tracker.pending().get(&(table, f.input)).cloned().unwrap_or_default();
        let missed = artifact.map(|artifact| due::missed(artifact, catalog, (pin, &newly_dirty), now)).unwrap_or_default();
        Some(InputProgress { input: f.input, cursor: pin.clone(), newly_dirty, late_rows: tracker.late_rows(table, f.input), missed })
    };
    followed.iter().filter_map(one).collect()
}
