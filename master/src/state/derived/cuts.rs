//! Cuts: checks proposals against the state, and tells the [rules](protocol::catalog::cuts) of claims, publishes and removed definitions.

use crate::entry::{Entry, Operation};
use crate::state::{ClusterState, differences};
use common::ids::TableId;
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use protocol::catalog::cuts::{Contents, Cut, Proposal, Reached, Track};
use protocol::rpc::master::{Command, Publish};
use std::collections::BTreeSet;

fn next_cut(state: &ClusterState, time: Micros) -> Cut {
    Cut { id: state.version + 1, time }
}

/// Applies those parts of a proposal that still hold. Its runner finds the others again.
pub(crate) fn propose(state: &mut ClusterState, proposal: &Proposal, at: Micros) {
    let (mut proposal, next) = (proposal.clone(), next_cut(state, at));
    if proposal.definitions_version != state.definitions_version {
        (proposal.declared, proposal.reached) = (Vec::new(), Vec::new());
    }
    proposal.reached.retain(|Reached { table, contents, .. }| {
        let is_newest = state.derived.get(table).is_some_and(|derived| contents.version.single() == Some(derived.version));
        is_newest && state.claims.values().all(|claim| claim.table != *table)
    });
    state.cuts.propose(&proposal, next);
}

/// Follows what any entry has changed.
pub(crate) fn follow(before: &ClusterState, state: &mut ClusterState, entry: &Entry) {
    if state.cuts.is_empty() {
        return;
    }
    let next = next_cut(state, entry.at);
    let mut changed = differences(&before.definitions, &state.definitions);
    if changed.any(|(name, new)| {
        before
            .definitions
            .get(name)
            .is_some_and(|old| state.cuts.nodes.contains_key(&old.table) && new.is_none_or(|new| new.table != old.table))
    }) {
        let defined: BTreeSet<TableId> = state.definitions.values().map(|definition| definition.table).collect();
        let removed: Vec<TableId> = state.cuts.nodes.keys().copied().filter(|table| !defined.contains(table)).collect();
        if !removed.is_empty() {
            state.cuts.remove(&removed, next);
        }
    }
    for (table, new) in differences(&before.derived, &state.derived) {
        let Some((old, new)) = before.derived.get(table).zip(new) else { continue };
        if new.version != old.version {
            state.cuts.publish(*table, next);
        }
        if new.aborted.len() > old.aborted.len() {
            state.cuts.aim(*table, None);
        }
    }
    if let Operation::Command(command) = &entry.what {
        match command.0.plain() {
            Command::Claim { table, cut: Some(cut), .. } => state.cuts.aim(*table, Some(*cut)),
            Command::Publish(publish) => {
                let reached = before.claims.get(&publish.claim).and_then(|claim| reached_by(state, claim.table, publish));
                reached.iter().for_each(|reached| state.cuts.reach(reached));
            }
            _ => {}
        }
    }
    if state.cuts != before.cuts {
        state.cuts.place_holds();
    }
}

/// A table without windows reaches a cut with one run, if that has read the versions of the cut.
fn reached_by(state: &ClusterState, table: TableId, publish: &Publish) -> Option<Reached> {
    let (cut, derived, node) = (publish.record.cut?.id, state.derived.get(&table)?, state.cuts.node(table)?);
    let is_at_cut = |input: &TableId| {
        let followed = derived.inputs.iter().find(|followed| followed.input == *input).zip(state.cuts.at(Track::Rows(*input), cut));
        followed.is_some_and(|(followed, span)| followed.dirty.is_empty() && followed.cursor == span.contents.version)
    };
    let is_done = publish.windows == RangeSet::all() && derived.due_anyway().is_empty() && node.dependencies.inputs.iter().all(is_at_cut);
    let stalled = publish.record.mixed_with.iter().map(|name| (name.clone(), RangeSet::all())).collect();
    is_done.then(|| Reached {
        table,
        cut,
        contents: Contents { version: VersionMap::whole(derived.version), stalled, ..Contents::default() },
    })
}
