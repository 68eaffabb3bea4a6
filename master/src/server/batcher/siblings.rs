//! Batching delay: a batch waits briefly for the commands of other runs, but only for those that are about to arrive.

use crate::state::ClusterState;
use common::ids::{ClaimId, TableId};
use common::time::Micros;
use protocol::catalog::cuts::{CutId, Track};
use protocol::rpc::master::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait of a claim. A runner starts the ready tables of a layer in one pass.
const MAX_CLAIM_WAIT: Duration = Duration::from_millis(3);
/// The longest wait of a publish. A run that is overdue by as much is no longer expected.
pub(super) const MAX_PUBLISH_WAIT: Duration = Duration::from_millis(25);

/// Predicts the next claims and publishes.
#[derive(Debug, Default)]
pub(super) struct Siblings {
    /// The time from the claim to the publish of each table's last run.
    run_times: BTreeMap<TableId, Duration>,
}

impl Siblings {
    /// Records the run time of a publish that has `arrived`.
    pub(super) fn note(&mut self, state: &ClusterState, command: &Command, arrived: Micros) {
        let Some(claim) = published_claim(command).and_then(|id| state.claims.get(&id)) else { return };
        let micros = u64::try_from(arrived.0.saturating_sub(claim.since.0)).unwrap_or(0);
        self.run_times.insert(claim.table, Duration::from_micros(micros));
        if self.run_times.len() > state.derived.len() {
            self.run_times.retain(|table, _| state.derived.contains_key(table));
        }
    }

    /// How long a batch may wait for another command, counted from `since`, when its first one arrived.
    pub(super) fn wait(&self, state: &ClusterState, batch: &[&Command], since: Micros) -> Duration {
        let claims: BTreeMap<TableId, Option<CutId>> = batch.iter().copied().filter_map(requested_claim).collect();
        let (is_expected, limit) = if claims.is_empty() {
            (self.expects_publish(state, batch, since), MAX_PUBLISH_WAIT)
        } else {
            (expects_claim(state, &claims), MAX_CLAIM_WAIT)
        };
        if is_expected { limit } else { Duration::ZERO }
    }

    /// Whether another run ends within the wait, if it takes as long as its table's last one.
    fn expects_publish(&self, state: &ClusterState, batch: &[&Command], since: Micros) -> bool {
        let published: BTreeSet<ClaimId> = batch.iter().copied().filter_map(published_claim).collect();
        let others = state.claims.iter().filter(|(id, _)| !published.contains(*id));
        let mut ends = others.filter_map(|(_, claim)| Some(claim.since.after(*self.run_times.get(&claim.table)?)));
        let soon = since.before(MAX_PUBLISH_WAIT)..=since.after(MAX_PUBLISH_WAIT);
        ends.any(|end| soon.contains(&end))
    }
}

/// Whether another idle table is ready to run for the cut of these claims.
fn expects_claim(state: &ClusterState, claims: &BTreeMap<TableId, Option<CutId>>) -> bool {
    let Some(cut) = claims.values().flatten().copied().max() else { return false };
    state.cuts.nodes.iter().any(|(table, node)| {
        node.pending.is_some_and(|pending| pending <= cut)
            && !claims.contains_key(table)
            && node.dependencies.inputs.iter().all(|input| state.cuts.at(Track::Rows(*input), cut).is_some())
            && state.claims.values().all(|claim| claim.table != *table)
    })
}

fn requested_claim(command: &Command) -> Option<(TableId, Option<CutId>)> {
    if let Command::Claim { table, cut, .. } = command { Some((*table, *cut)) } else { None }
}

fn published_claim(command: &Command) -> Option<ClaimId> {
    if let Command::Publish(publish) = command { Some(publish.claim) } else { None }
}
