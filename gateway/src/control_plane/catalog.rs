//! The catalog feed of a master's control-plane routes: the master's applied state goes in, and the cluster client's catalog comes out.
//!
//! Requests drive the feed, so it does no work while the API is idle. A request first catches up with the applied state. The catalog
//! then stays current until the request ends, because a command waits until its effect is visible.

use super::routes::PROCESS;
use crate::rest::ApiError;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use cluster_client::{CatalogFeed, Cluster};
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::rpc::http_api::CatalogSource;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The pause between two updates during a request, so that a burst of Raft entries costs one update.
const UPDATE_INTERVAL: Duration = Duration::from_millis(20);

/// Copies the catalog from a [`CatalogSource`] to a [`Cluster`].
pub(super) struct CatalogFollower {
    source: Arc<dyn CatalogSource>,
    cluster: Arc<Cluster>,
    /// Locked during an update, on a blocking thread, so that versions are shown in order.
    feed: Arc<Mutex<CatalogFeed>>,
    /// Held by the one request that follows the source on behalf of all.
    following: Mutex<()>,
}

impl CatalogFollower {
    pub(super) fn new(source: Arc<dyn CatalogSource>, cluster: Arc<Cluster>, feed: CatalogFeed) -> Self {
        feed.show(Catalog { cluster: Some(source.cluster()), ..Catalog::default() });
        Self { source, cluster, feed: Arc::new(Mutex::new(feed)), following: Mutex::new(()) }
    }

    fn shown_version(&self) -> u64 {
        self.cluster.catalog().version
    }

    /// Returns once the catalog has everything that the master had applied before this call.
    pub(super) async fn catch_up(&self) -> Result<()> {
        let wanted = self.source.version();
        if wanted == 0 {
            return Err(Error::unavailable("this master has no cluster state yet: wait until it reaches a leader, or use another master"));
        }
        let feed = self.feed.clone().lock_owned().await;
        if self.shown_version() >= wanted {
            return Ok(());
        }
        let source = self.source.clone();
        let updated = tokio::task::spawn_blocking(move || feed.show(source.catalog())).await;
        updated.map_err(|e| Error::internal(format!("cannot build the catalog: {e}")))
    }

    /// Keeps the catalog current until it is dropped or an update fails.
    async fn follow(&self) -> Error {
        let _following = self.following.lock().await;
        loop {
            self.source.newer_than(self.shown_version()).await;
            if let Err(e) = self.catch_up().await {
                return e;
            }
            tokio::time::sleep(UPDATE_INTERVAL).await;
        }
    }

    /// Runs `work` with a current catalog.
    pub(super) async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.catch_up().await?;
        tokio::select! {
            biased;
            done = work => Ok(done),
            error = self.follow() => Err(error),
        }
    }
}

/// Middleware that gives each request a current catalog.
pub(super) async fn keep_current(State(follower): State<Arc<CatalogFollower>>, request: Request, next: Next) -> Result<Response, ApiError> {
    if request.uri().path() == PROCESS {
        return Ok(next.run(request).await);
    }
    Ok(follower.during(next.run(request)).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;
    use common::identity::ClusterId;
    use common::time::SystemClock;
    use futures::future::BoxFuture;
    use protocol::runtime::RuntimeEnv;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::watch;

    #[derive(Debug, Default)]
    struct Source {
        version: watch::Sender<u64>,
        builds: AtomicUsize,
    }

    impl CatalogSource for Source {
        fn cluster(&self) -> ClusterId {
            ClusterId::from("c")
        }

        fn version(&self) -> u64 {
            *self.version.borrow()
        }

        fn newer_than(&self, version: u64) -> BoxFuture<'_, ()> {
            let mut versions = self.version.subscribe();
            Box::pin(async move {
                let is_newer = versions.wait_for(|now| *now > version).await.is_ok();
                assert!(is_newer);
            })
        }

        fn catalog(&self) -> Catalog {
            self.builds.fetch_add(1, Ordering::Relaxed);
            Catalog { version: self.version(), ..Catalog::default() }
        }
    }

    fn start() -> (Arc<Source>, Arc<Cluster>, CatalogFollower) {
        let source = Arc::new(Source::default());
        let (cluster, feed) = Cluster::shown(&RuntimeEnv::machine(SystemClock::shared()));
        let follower = CatalogFollower::new(source.clone(), cluster.clone(), feed);
        (source, cluster, follower)
    }

    #[tokio::test]
    async fn a_master_without_state_is_unavailable_but_names_its_cluster() {
        let (source, cluster, follower) = start();
        assert_eq!(follower.during(async {}).await.unwrap_err().kind, ErrorKind::Unavailable);
        assert_eq!(cluster.catalog().cluster, Some(source.cluster()));
    }

    #[tokio::test]
    async fn the_catalog_is_built_only_for_requests() {
        let (source, cluster, follower) = start();
        for version in 1..=100 {
            source.version.send_replace(version);
            tokio::task::yield_now().await;
        }
        assert_eq!(source.builds.load(Ordering::Relaxed), 0);
        for _ in 0..3 {
            assert_eq!(follower.during(async { cluster.catalog().version }).await.unwrap(), 100);
        }
        assert_eq!(source.builds.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn concurrent_requests_see_the_changes_that_they_wait_for() {
        let (source, cluster, follower) = start();
        source.version.send_replace(1);
        let first = follower.during(async {
            source.version.send_replace(2);
            cluster.catalog_at_least(2).await.version
        });
        let second = follower.during(async {
            cluster.catalog_at_least(2).await;
            source.version.send_replace(3);
            cluster.catalog_at_least(3).await.version
        });
        let (first, second) = tokio::time::timeout(Duration::from_secs(60), futures::future::join(first, second)).await.unwrap();
        assert!(first.unwrap() >= 2 && second.unwrap() == 3);
    }
}
