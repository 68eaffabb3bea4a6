mod applied_catalog;

use super::start::Running;
use crate::entry::Operation;
use crate::raft::Disk;
use applied_catalog::AppliedCatalog;
use common::envelope::AsJson;
use common::identity::ClusterId;
use common::time::SharedClock;
use common::{Error, Result};
use protocol::catalog::{RecordWrite, history};
use protocol::config::MasterConfig;
use protocol::rpc::http_api::{CatalogSource, HttpApi};
use protocol::rpc::master::Command;
use protocol::runtime::RuntimeEnv;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::{Builder, Runtime};

/// The master does little, but its answers keep leases alive.
const THREADS: usize = 2;

/// A running master node, on threads of its own: in one process with busy queries, leases and commands must
/// not wait for a free worker.
pub struct Master {
    running: Running,
    threads: Threads,
}

/// A runtime that may be dropped anywhere.
struct Threads(Option<Runtime>);

impl Master {
    /// Starts the node on its machine: founds the cluster on an empty data folder and object store,
    /// joins the cluster of `config.masters` with an empty folder, else takes up what the folder holds. A node that is the
    /// only voter leads and has applied all that was committed when this returns; another one goes on joining, and looking
    /// for the leader, by itself.
    ///
    /// With `config.bootstrap`, an empty folder waits without a deadline until it has founded or joined a cluster. The port
    /// answers health probes meanwhile.
    ///
    /// # Errors
    /// `FailedPrecondition` if the folder is in use, old, or belongs to another cluster than the object store, or the
    /// store ignores create-if-absent; `Unavailable` if the address or the store cannot be had; `Corrupt`.
    pub async fn start(config: MasterConfig, clock: SharedClock) -> Result<Self> {
        Self::start_in(config, RuntimeEnv::machine(clock)).await
    }

    /// As [`Self::start`], in these surroundings.
    ///
    /// # Errors
    /// As there.
    pub async fn start_in(config: MasterConfig, around: RuntimeEnv) -> Result<Self> {
        let threads = Threads::start()?;
        let running = threads.run(async move {
            let disk = Disk::open(&config.data_dir)?;
            Running::start(config, disk, around).await
        });
        let running = running.await?;
        Ok(Self { running, threads })
    }

    /// Where the RPC listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.running.address
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.running.cluster
    }

    /// The catalog of this master's own applied state.
    #[must_use]
    pub fn catalog_source(&self) -> Arc<dyn CatalogSource> {
        Arc::new(AppliedCatalog::new(ClusterId::from(self.cluster()), self.running.node.applied.clone()))
    }

    /// Serves `api` on the RPC port from now on. RPC calls, probes and scrapes do not reach it.
    ///
    /// # Errors
    /// `Internal` if the master already has an HTTP API.
    pub fn serve_http(&self, api: Box<dyn HttpApi>) -> Result<()> {
        self.running.http.set(api).map_err(|_| Error::internal("this master already has an HTTP API"))
    }

    /// Records a start of `stele up`, whose master is the only voter. With `is_rewound`, all earlier cursors and tokens become invalid.
    ///
    /// # Errors
    /// `Unavailable` if it cannot be committed.
    pub async fn record_start(&self, is_rewound: bool) -> Result<()> {
        let node = self.running.node.clone();
        let starts = node.state().state.records.get(history::STARTS).and_then(|record| record.parse().ok()).unwrap_or_default();
        let mut writes = vec![history::append_start(starts, rand::random())?];
        if is_rewound {
            writes.push(RecordWrite::put(history::CLUSTER, &rand::random::<u64>())?);
        }
        let command = Operation::Command(AsJson(Command::write_records(writes)));
        self.threads.run(async move { node.propose(command).await.map(drop) }).await
    }

    /// Returns once Raft has stopped by itself, because its disk failed or it met a state that must not be.
    /// The process should then end and be started again.
    pub async fn failed(&self) -> Error {
        self.running.failed().await
    }

    /// Transfers leadership, ends the streams, finishes calls in flight, writes a checkpoint and releases the data folder.
    ///
    /// # Errors
    /// `Internal` if a part has panicked.
    pub async fn shutdown(self) -> Result<()> {
        self.threads.run(self.running.shutdown()).await
    }
}

impl Threads {
    fn start() -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(THREADS).thread_name("master").enable_all().build();
        Ok(Self(Some(runtime.map_err(|e| Error::unavailable(format!("cannot start the master's threads: {e}")))?)))
    }

    async fn run<T: Send + 'static>(&self, what: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
        let runtime = self.0.as_ref().ok_or_else(|| Error::internal("the master's threads have ended"))?;
        runtime.spawn(what).await.map_err(|e| Error::internal(format!("a task of the master panicked: {e}")))?
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
