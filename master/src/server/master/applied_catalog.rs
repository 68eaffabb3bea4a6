//! The catalog of this master's applied state. It is built on demand and incrementally, so applying a Raft entry costs nothing extra.

use crate::raft::Applied;
use crate::state;
use common::identity::ClusterId;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::catalog::{Catalog, CatalogChanges};
use protocol::rpc::http_api::CatalogSource;
use std::sync::Arc;
use tokio::sync::watch;

/// Holds no reference to the node, so it does not keep the data folder locked.
#[derive(Debug)]
pub(super) struct AppliedCatalog {
    cluster: ClusterId,
    applied: watch::Receiver<Arc<Applied>>,
    /// The last catalog and its state. The lock is held while the next catalog is built. Raft never takes it.
    last: Mutex<Option<(Arc<Applied>, Catalog)>>,
}

impl AppliedCatalog {
    pub(super) fn new(cluster: ClusterId, applied: watch::Receiver<Arc<Applied>>) -> Self {
        Self { cluster, applied, last: Mutex::default() }
    }
}

impl CatalogSource for AppliedCatalog {
    fn cluster(&self) -> ClusterId {
        self.cluster.clone()
    }

    fn version(&self) -> u64 {
        self.applied.borrow().state.version
    }

    fn newer_than(&self, version: u64) -> BoxFuture<'_, ()> {
        let mut applied = self.applied.clone();
        Box::pin(async move {
            let has_stopped = applied.wait_for(|applied| applied.state.version > version).await.is_err();
            if has_stopped {
                std::future::pending::<()>().await;
            }
        })
    }

    fn catalog(&self) -> Catalog {
        let mut last = self.last.lock();
        let now = self.applied.borrow().clone();
        let (before, catalog) = last.take().unzip();
        let changes = state::catalog_changes(before.as_ref().map(|before| &before.state), &now.state);
        let changes = CatalogChanges { cluster: Some(self.cluster.clone()), ..changes };
        let catalog = catalog.unwrap_or_default().after(changes).expect("the changes begin at the state of the last catalog");
        *last = Some((now, catalog.clone()));
        catalog
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use futures::FutureExt;

    #[test]
    fn the_catalog_follows_the_state_and_shares_what_is_unchanged() {
        let (sender, applied) = watch::channel(Arc::new(Applied::default()));
        let source = AppliedCatalog::new(ClusterId::from("c"), applied);
        let first = source.catalog();
        assert_eq!((first.version, first.cluster.clone()), (0, Some(source.cluster())));
        assert!(source.newer_than(0).now_or_never().is_none());

        sender.send_modify(|applied| {
            let state = &mut Arc::make_mut(applied).state;
            state.version = 5;
            state.protected.insert(TableId(7));
        });
        assert!(source.version() == 5 && source.newer_than(0).now_or_never().is_some());
        let second = source.catalog();
        assert!(second.version == 5 && second.protected.contains(&TableId(7)));
        assert!(Arc::ptr_eq(&first.tablets, &second.tablets));

        drop(sender);
        assert!(source.newer_than(5).now_or_never().is_none());
    }
}
