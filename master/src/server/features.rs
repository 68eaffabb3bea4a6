//! Upgrade gates: what each feature needs of the masters and the tablet servers, and whether they have it.
//!
//! A master that cannot decode a command stops, and one that ignores a part of it gets another state than the leader.

use super::node::Node;
use common::{Error, Result};
use protocol::rpc::master::Report;

/// Something that an earlier release lacks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Feature {
    /// Flushes, compactions, and the audit of administrative commands.
    Maintenance,
    /// See [`common::schema::TableSpec::newer_feature`].
    NewerSpecs,
    Records,
    /// The Bigtable admin API, and connectors.
    BigtableAdmin,
    Metrics,
    /// Undo records and grace periods.
    Undo,
    ClusterBackups,
    /// Giving up a WAL, and checking derived tables against their tablets.
    Recovery,
    /// Giving up a WAL in the object store.
    DamagedWals,
    /// Alerts of sources that no definition reads.
    SourceAlerts,
    DeltaState,
    /// Masters read SSTables for backups.
    SstableV5,
    /// Histories, SQL DDL, read replicas, indexes, and the later settings of metrics tables.
    TableSettings,
    Scrubs,
    /// Reads that judge ages at an earlier time.
    AgedReads,
    Cuts,
    /// Raft entries with several commands.
    Batches,
    IncrementalCheckpoints,
    /// The lineage of SQL copies.
    Lineage,
    /// Two-phase commits, whose staged rows any tablet server must be able to take over.
    Commits,
    /// SQL types, `CHECK` and `UNIQUE`.
    SqlTypes,
    ContinuousBackup,
}

impl Feature {
    /// The log format that all masters must read, and the test that all live tablet servers must pass.
    fn needs(self) -> (u32, fn(&Report) -> bool) {
        match self {
            Self::Maintenance => (2, |_| true),
            Self::NewerSpecs => (2, |report| report.rpc_version >= 2),
            Self::Records => (3, |_| true),
            Self::BigtableAdmin => (4, |_| true),
            Self::Metrics => (5, |_| true),
            Self::Undo | Self::ClusterBackups | Self::Recovery | Self::SourceAlerts | Self::DeltaState | Self::SstableV5 => (6, |_| true),
            Self::TableSettings => (6, |report| report.keeps_history),
            Self::Scrubs => (6, |report| report.scrubs),
            Self::AgedReads => (6, |report| report.holds_ages),
            Self::Cuts | Self::Batches | Self::IncrementalCheckpoints | Self::Lineage | Self::DamagedWals => (7, |_| true),
            // These came with one release.
            Self::Commits | Self::ContinuousBackup | Self::SqlTypes => (7, |report| report.holds_ages),
        }
    }

    /// Whether all masters are known to have it.
    pub(super) fn is_known(self, node: &Node) -> bool {
        node.control.all_read(self.needs().0)
    }

    /// Says which process lacks it, and what to do. It may wait for unreachable masters.
    pub(super) async fn obstacle(self, node: &Node) -> Option<String> {
        if !self.is_known(node) {
            node.control.refresh_formats().await;
        }
        if !self.is_known(node) {
            return Some(
                "a master runs an older release, or has not answered since the leader started: upgrade, start or remove that master".into(),
            );
        }
        let (applied, soft_state, passes) = (node.state(), node.soft_state(), self.needs().1);
        let mut live = applied.state.servers.iter().filter(|(_, server)| server.live);
        let (_, old) =
            live.find(|(id, server)| soft_state.report_of(**id, server.incarnation).is_some_and(|seen| !passes(&seen.report)))?;
        Some(format!("the tablet server at {} runs an older release: upgrade it", old.address))
    }

    /// Refuses `action` while there is an [obstacle](Self::obstacle).
    pub(super) async fn require(self, node: &Node, action: &str) -> Result<()> {
        self.obstacle(node).await.map_or(Ok(()), |why| Err(Error::refused(format!("cannot {action}: {why}"))))
    }
}
