//! Read-your-writes in a session: the version token of its writes, which read replicas must have reached for its queries.

use cluster_client::{Cluster, VersionToken, WriteMark};

#[derive(Default)]
pub(crate) struct OwnWrites {
    token: VersionToken,
    /// The position before the first write that `token` may lack.
    pending: Option<WriteMark>,
}

impl OwnWrites {
    /// Precedes every statement that may write.
    pub(crate) fn begin(&mut self, cluster: &Cluster) {
        self.pending.get_or_insert_with(|| cluster.write_mark());
    }

    /// Must not be called during a write. The later it is called, the more writes of other sessions the token includes.
    pub(crate) fn settle(&mut self, cluster: &Cluster) -> &VersionToken {
        if let Some(mark) = self.pending.take() {
            self.token.merge(&cluster.written_since(mark), &cluster.catalog());
        }
        &self.token
    }
}
