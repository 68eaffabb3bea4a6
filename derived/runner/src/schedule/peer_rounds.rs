//! Frontiers of tables that another process runs, inferred from the cursors in the catalog.
//!
//! A runner advances a frontier when its own runs publish. It sees no runs of a table that a peer or another gateway runs, which is
//! always due under continuous ingest.
//!
//! A round of such a table therefore records the input versions at its start. A window of the round is done once the table's
//! cursors have passed those versions and the window is not dirty.

use crate::detect::input_tracker::InputTracker;
use common::ids::TableId;
use common::version::{RangeSet, VersionMap};
use derived::due::{Decider, Progress};
use protocol::catalog::{Catalog, RefreshState};
use std::collections::{BTreeSet, HashMap};

/// One input at the start of a round.
#[derive(Debug)]
struct RoundInput {
    table: TableId,
    version: VersionMap,
    /// Windows that stay dirty after a run, because they read only the complete part of this input.
    unread: RangeSet,
}

/// The tables that other processes run, and their open rounds.
#[derive(Debug, Default)]
pub struct PeerRounds {
    tables: BTreeSet<String>,
    /// By table name.
    rounds: HashMap<String, Vec<RoundInput>>,
}

impl PeerRounds {
    /// Infers the frontier of a table from now on.
    pub fn follow(&mut self, name: &str) {
        self.tables.insert(name.to_owned());
    }

    /// Leaves the frontier of a table to this runner's own runs.
    pub fn unfollow(&mut self, name: &str) {
        self.tables.remove(name);
    }

    /// Begins a round for each table that has due work and no open round. A round that an own run has left open is taken over.
    pub fn begin(&mut self, catalog: &Catalog, tracker: &InputTracker, decider: &Decider, to: &mut Progress) {
        self.tables.retain(|name| catalog.definitions.contains_key(name));
        for name in &self.tables {
            let is_open = to.has_round(name) && self.rounds.contains_key(name);
            let Some(decision) = decider.of(name).filter(|d| !d.soon.routine.is_empty() && !is_open) else { continue };
            let (Some(artifact), Some(own)) = (tracker.artifacts().get(name), catalog.table(name)) else { continue };
            // A table that reads itself is always ahead of its cursor on itself.
            let inputs = artifact.inputs.iter().filter(|input| input.name != *name).map(|input| {
                let table = catalog.table(&input.name)?.id;
                let unread = decision.read_until.get(&input.name).map_or_else(RangeSet::empty, |until| artifact.unread(input, *until));
                Some(RoundInput { table, version: tracker.pin(own.id, table)?.clone(), unread })
            });
            let Some(inputs) = inputs.collect::<Option<Vec<_>>>() else { continue };
            to.begun(decision);
            self.rounds.insert(name.clone(), inputs);
        }
    }

    /// Removes the windows that peers have computed from the open rounds.
    pub fn advance(&mut self, catalog: &Catalog, progress: &mut Progress) {
        self.rounds.retain(|name, inputs| {
            let published = catalog.definition(name).and_then(|definition| catalog.published(definition.table));
            let Some(published) = published.filter(|_| self.tables.contains(name)) else { return false };
            progress.published(name, &computed(published, inputs));
            progress.has_round(name)
        });
    }
}

/// The windows that reflect all changes up to the versions of `inputs`.
fn computed(published: &RefreshState, inputs: &[RoundInput]) -> RangeSet {
    let mut windows = published.windows.subtract(&published.forced);
    for input in inputs {
        // An input that was replaced since the round began has no cursor.
        let Some(followed) = published.inputs.iter().find(|followed| followed.input == input.table) else { continue };
        if followed.cursor.is_empty() || followed.cursor.is_behind(&input.version) {
            return RangeSet::empty();
        }
        windows = windows.subtract(&followed.dirty.subtract(&input.unread));
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Seq;
    use common::time::Micros;
    use protocol::catalog::FollowedInput;

    #[test]
    fn a_window_is_done_once_the_cursor_has_passed_the_round_and_it_is_clean() {
        let windows = |from, to| RangeSet::of(Micros(from), Micros(to));
        let round = [RoundInput { table: TableId(1), version: VersionMap::whole(Seq(5)), unread: windows(8, 9) }];
        let done = |cursor, dirty| {
            let inputs = vec![FollowedInput { input: TableId(1), cursor: VersionMap::whole(Seq(cursor)), dirty }];
            computed(&RefreshState { windows: windows(0, 9), forced: windows(0, 1), inputs, ..RefreshState::default() }, &round)
        };
        assert_eq!(done(4, RangeSet::empty()), RangeSet::empty());
        assert_eq!(done(5, RangeSet::empty()), windows(1, 9));
        assert_eq!(done(7, windows(1, 3)), windows(3, 9));
        assert_eq!(done(7, windows(8, 9)), windows(1, 9));
    }
}
