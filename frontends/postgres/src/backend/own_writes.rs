//! Read-your-writes in a session: the version token of its writes, which read replicas must have reached for its queries.

use cluster_client::{Cluster, VersionToken, WriteMark};
use std::time::{Duration, Instant};

/// The time that the tablets of a materialized view get to apply a published version. Its staleness counts only from then.
const APPLY_MARGIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct OwnWrites {
    token: VersionToken,
    /// The position before the first write that `token` may lack.
    pending: Option<WriteMark>,
    /// When the last DDL statement ended. No token covers the runs that it has waited for.
    ddl_ended: Option<Instant>,
}

impl OwnWrites {
    /// Precedes every statement that may write.
    pub(crate) fn begin(&mut self, cluster: &Cluster) {
        self.pending.get_or_insert_with(|| cluster.write_mark());
    }

    pub(crate) fn end_ddl(&mut self) {
        self.ddl_ended = Some(Instant::now());
    }

    /// The highest staleness at which a read sees the effects of the session's DDL.
    pub(crate) fn max_staleness(&self) -> Duration {
        self.ddl_ended.map_or(Duration::MAX, |ended| ended.elapsed().saturating_sub(APPLY_MARGIN))
    }

    /// Must not be called during a write. The later it is called, the more writes of other sessions the token includes.
    pub(crate) fn settle(&mut self, cluster: &Cluster) -> &VersionToken {
        if let Some(mark) = self.pending.take() {
            self.token.merge(&cluster.written_since(mark), &cluster.catalog());
        }
        &self.token
    }
}
