//! Column backfill: decides whether a table that gains columns can keep its rows, so that only the new columns are computed.

use super::PlanBuilder;
use crate::artifact::{Artifact, Input, Strategy};
use crate::definition::{Late, OnChange};
use common::version::RangeSet;
use protocol::catalog::Definition;

impl PlanBuilder<'_> {
    /// Whether the rows that `serving` has made are those that a definition with more columns would make, if its query of the others
    /// is the same.
    pub(super) fn may_widen(&self, new: &Artifact, serving: &Definition) -> bool {
        let Ok(old) = Artifact::from_document(&serving.document) else { return false };
        // A clone has all windows: those that no run computes must be meant to stay.
        let (frozen, _) = self.left(new, serving);
        // Unless it is eager, the new table would not fill in the incomplete windows either.
        let stay = frozen.subtract(&new.kept(&RangeSet::all())).is_empty() && (new.timing.eager || !old.timing.eager);
        // What is read decides the rows where the author has narrowed it.
        let same_reads = old.inputs.iter().all(|input| new.input(&input.name).is_some_and(|same| same.reach == input.reach));
        stay && same_reads && old.earlier.is_none() && self.is_repeatable(&old) && self.is_repeatable(new)
    }

    /// Whether a window in which no input has changed, computed once more, has the same rows under the same keys.
    fn is_repeatable(&self, artifact: &Artifact) -> bool {
        let tells_changes = |input: &Input| {
            // Rows that go by their age are no change.
            let ages = self.catalog.table(&input.name).is_some_and(|table| table.max_age().is_some());
            input.on_change == OnChange::Exact && (!ages || input.reach.is_bounded())
        };
        // A hidden part of the key is made of all columns.
        artifact.key_positions().is_some()
            && matches!(artifact.strategy, Strategy::Replace | Strategy::Append { late: Late::Repair })
            && artifact.driver.is_none()
            && !artifact.uses_run_time
            && !artifact.reads_itself()
            && artifact.inputs.iter().all(tells_changes)
            // Such as of rows that may come in any order.
            && artifact.warnings.is_empty()
    }
}
