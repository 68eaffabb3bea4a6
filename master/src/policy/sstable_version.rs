//! Format gate for rolling upgrades: decides when a cluster begins to write SSTables of version 5, which release 0.2.0 cannot read.
//!
//! The decision is committed as a record and is final. From then on, the leader refuses tablet servers of earlier releases.

use super::{Now, SoftState};
use crate::state::ClusterState;
pub use protocol::catalog::SSTABLE_V5;
use protocol::environment::undo;
use std::time::Duration;
use storage::format::SstableVersion;

/// A dead server may restart with its old release, so it counts until it has been silent for so long.
pub(super) const RETURN_PERIOD: Duration = Duration::from_secs(15 * 60);

/// The format that tablet servers write, and that each of them must read.
#[must_use]
pub fn sstable_version(state: &ClusterState) -> SstableVersion {
    if state.records.contains_key(SSTABLE_V5) { SstableVersion::V5 } else { SstableVersion::V4 }
}

/// Whether to write [`SSTABLE_V5`], provided that all masters read that format. `state` must be the newest committed one.
///
/// The format must not end a rollback that is still possible. A new cluster, which has no system tables yet, has no release to
/// return to. An upgraded one has none once it keeps undo records.
#[must_use]
pub fn is_sstable_v5_due(state: &ClusterState, soft_state: &SoftState, now: Now) -> bool {
    let has_no_rollback = state.tables.is_empty() || state.records.contains_key(undo::ENABLED);
    sstable_version(state) < SstableVersion::V5 && has_no_rollback && all_servers_read_v5(state, soft_state, now)
}

/// A server that has not reported to this leader counts as one of an earlier release.
fn all_servers_read_v5(state: &ClusterState, soft_state: &SoftState, now: Now) -> bool {
    state.servers.iter().all(|(id, server)| {
        let latest = soft_state.latest_report(*id);
        let heard = latest.map_or(soft_state.since, |latest| latest.at.monotonic);
        let is_gone = !server.live && now.monotonic.saturating_sub(heard) >= RETURN_PERIOD;
        is_gone || latest.is_some_and(|latest| SstableVersion::up_to(latest.report.sstable_version) >= SstableVersion::V5)
    })
}
