//! Suspected servers: those that have missed two heartbeats, but whose lease may still last.
//!
//! Their tablets stay assigned, because the owner may be serving reads. Only the work on their WALs begins early. A wrong suspicion
//! costs some reads of the object store, or, if the WAL was fenced, a restart of the server.

use super::{LatestReport, Now, SoftState};
use crate::state::{ClusterState, WalRef};
use crate::timing::{LEASE, LEASE_MARGIN, SUSPECT_AFTER};
use protocol::config::LogKind;
use protocol::rpc::master::wal::WalId;
use std::time::Duration;

/// The WALs that a server is asked to prefetch at a time.
const MAX_PREFETCHED: usize = 4;

/// The WALs whose indexes the other servers should load.
#[must_use]
pub fn to_prefetch(state: &ClusterState, soft_state: &SoftState, now: Now) -> Vec<WalId> {
    let expiring = silent(state, soft_state, now).filter(|(wal, _)| !lease_left(soft_state, wal, now).is_zero());
    expiring.map(|(wal, _)| (wal.server, wal.incarnation)).take(MAX_PREFETCHED).collect()
}

/// The WALs of the suspects whose port is closed. The caller revokes their leases and fences them.
#[must_use]
pub fn exited(state: &ClusterState, soft_state: &SoftState, now: Now) -> Vec<WalRef> {
    let refused = silent(state, soft_state, now).filter(|(wal, seen)| soft_state.links.is_refused_since(wal.server, seen.at.monotonic));
    refused.map(|(wal, _)| wal).collect()
}

/// The time until the writer of a WAL can be declared dead, if it stays silent.
#[must_use]
pub fn lease_left(soft_state: &SoftState, wal: &WalRef, now: Now) -> Duration {
    (LEASE + LEASE_MARGIN).saturating_sub(soft_state.silence(wal.server, wal.incarnation, now))
}

/// A server that has never reported to this leader may still be looking for it.
fn silent<'a>(state: &'a ClusterState, soft_state: &'a SoftState, now: Now) -> impl Iterator<Item = (WalRef, &'a LatestReport)> {
    state.servers.iter().filter(|(_, known)| known.live && known.log == LogKind::Object).filter_map(move |(&server, known)| {
        let (incarnation, seen) = (known.incarnation, soft_state.report_of(server, known.incarnation)?);
        let is_suspect = soft_state.silence(server, incarnation, now) > SUSPECT_AFTER && soft_state.index.owned(server, incarnation) > 0;
        is_suspect.then_some((WalRef { server, incarnation, log: known.log }, seen))
    })
}
