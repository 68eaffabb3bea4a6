//! The inputs of a table at its cut. They may have moved on since, so their present states do not describe what a run reads.

use super::{Facts, TableState};
use crate::artifact::{Artifact, Input};
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::cuts::{Contents, CutId, OPEN, Span};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What loaders had declared before the raw tables were polled. No more counts as complete, because the polled versions may lack rows
/// that came in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loads {
    /// The wall clock of the poll.
    pub time: Micros,
    /// The [`watermark`](super::watermark) of each raw table.
    pub watermarks: BTreeMap<TableId, Micros>,
    /// The tables with an open bulk ingest.
    pub ingesting: BTreeSet<TableId>,
}

/// What the next run of one table reads.
#[derive(Clone, Debug, Default)]
pub struct AtCut {
    /// `None` while its inputs share no cut that it has yet to reach.
    pub cut: Option<CutId>,
    /// When the masters made the cut. That follows its polls, so it has rows up to this time.
    pub made_at: Option<Micros>,
    /// Whether no later cut concerns the table.
    pub is_newest: bool,
    /// Why it must not run.
    pub wait: Option<String>,
    /// The inputs whose changes it follows.
    pub inputs: BTreeMap<TableId, Arc<Span>>,
    /// The windows that count as unsettled in its other derived inputs, which are read at their newest or at a fixed version.
    pub unfollowed: BTreeMap<TableId, RangeSet>,
    /// Those of its cut, unless that is the newest.
    pub loads: Option<Arc<Loads>>,
    /// The value of `now()`.
    pub clock: Option<Micros>,
    /// See [`protocol::catalog::cuts::Node::shares_clock`].
    pub shares_clock: bool,
    /// The time at which the ages of input rows are judged.
    pub aged_at: Option<Micros>,
}

impl AtCut {
    /// The states of the derived inputs, by name.
    pub(super) fn states(
        &self,
        facts: &Facts<'_>,
        artifact: &Artifact,
        present: &BTreeMap<String, TableState>,
    ) -> BTreeMap<String, TableState> {
        let one = |input: &Input| {
            let (present, id) = (present.get(&input.name)?, facts.catalog.table(&input.name)?.id);
            let state = match self.inputs.get(&id) {
                Some(span) => state_in(span, present, &facts.catalog.published(id)?.complete),
                None => TableState { unsettled: self.unfollowed.get(&id)?.clone(), ..present.clone() },
            };
            Some((input.name.clone(), state))
        };
        artifact.inputs.iter().filter_map(one).collect()
    }

    /// Whether an input has computed windows that its newest span calls unsettled. The next cut releases the readers of those.
    pub(super) fn has_outdated_input(&self, facts: &Facts<'_>, present: &BTreeMap<String, TableState>) -> bool {
        let mut waiting = self.inputs.iter().filter(|(_, span)| span.until == OPEN && !span.contents.unsettled.is_empty());
        waiting.any(|(id, span)| {
            let state = facts.catalog.table_by_id(*id).and_then(|table| present.get(&table.name));
            state.is_some_and(|state| !span.contents.unsettled.subtract(&state.unsettled).is_empty())
        })
    }
}

fn state_in(span: &Span, present: &TableState, complete_now: &RangeSet) -> TableState {
    let Contents { version, complete, unsettled, stalled } = &span.contents;
    // An ancestor that was stalled, and is moving again, is waited for.
    let resumed = stalled.iter().filter(|(ancestor, _)| !present.mixed.contains_key(*ancestor));
    let (mut unsettled, mut mixed) = (resumed.fold(unsettled.clone(), |all, (_, windows)| all.union(windows)), stalled.clone());
    if span.until == OPEN {
        // What has just become due there gets its cut a moment later.
        unsettled = unsettled.union(&present.unsettled);
        mixed.extend(present.mixed.clone());
    }
    let complete = present.complete.subtract(complete_now).union(complete);
    TableState { unsettled, mixed, complete, published: version.single() != Some(Seq::ZERO), ..present.clone() }
}
