//! TTL expiry: proposes the end of claims and bulk ingests that were not renewed, and of retired definitions past their rollback
//! period.

use super::{Now, SoftState};
use crate::entry::Change;
use crate::state::{Claim, ClusterState, overdue_retired};
use common::time::Timing;
use protocol::rpc::master::CLAIM_TTL;

/// Claims that nobody has kept.
pub(super) fn claims(state: &ClusterState, soft_state: &SoftState, now: Now) -> Option<Change> {
    let short = Timing::current().claim_ttl;
    let ttl = |claim: &Claim| if claim.short_ttl { short } else { CLAIM_TTL.max(short) };
    let expired = state.claims.iter().filter(|(id, claim)| soft_state.time_since_keep_alive(**id, now) > ttl(claim));
    let expired: Vec<_> = expired.map(|(id, _)| *id).collect();
    (!expired.is_empty()).then_some(Change::ExpireClaims(expired))
}

/// Retired definitions and dropped tables that nobody can ask for any more.
pub(super) fn retired(state: &ClusterState, now: Now) -> Option<Change> {
    (!overdue_retired(state, now.wall).is_empty() || !state.overdue_drops(now.wall).is_empty()).then_some(Change::ForgetRetired)
}

/// The tables with an open ingest, if they are others than committed.
pub(super) fn ingests(state: &ClusterState, soft_state: &SoftState, now: Now) -> Option<Change> {
    let mut open = soft_state.ingesting(Timing::current().ingest_ttl, now);
    open.retain(|table| state.live_table(*table).is_some());
    (open != state.ingesting).then_some(Change::Ingesting(open))
}
