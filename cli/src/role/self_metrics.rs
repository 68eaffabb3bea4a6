//! Self-monitoring: a process with `self_metrics` writes the content of its `/metrics` to a metrics table.
//!
//! Each process writes its own samples, so none needs discovery or another's credentials. A failed write leaves a gap.

use cluster_client::Cluster;
use common::schema::{MetricsSpec, RetentionSpec, TableSpec};
use common::time::SystemClock;
use common::{Error, Result};
use gateway::Gateway;
use gateway::frontend::Frontend;
use protocol::rpc::master::Command;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

const TABLE: &str = "metrics.stele";
const RETENTION: &str = "15d";
const INTERVAL: Duration = Duration::from_secs(15);

/// Stores the metrics of a master or a tablet server, until the result is dropped.
pub(super) fn start(masters: Vec<String>, address: SocketAddr) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            match Cluster::connect(&masters, SystemClock::shared()).await {
                Ok(cluster) => return run(&cluster, address, None).await,
                Err(e) => tracing::warn!(error = %e, "self_metrics cannot reach the masters; retrying"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }))
}

/// Stores the metrics of a gateway's process, until its shutdown.
pub(super) fn start_in(gateway: &Gateway) {
    let address = gateway.local_addr();
    gateway.spawn(move |frontend| async move {
        frontend.stopping().run_until_cancelled(run(frontend.cluster(), address, Some(&frontend))).await;
    });
}

async fn run(cluster: &Arc<Cluster>, address: SocketAddr, gateway: Option<&Frontend>) {
    let instance = instance(address);
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let stored = tokio::time::timeout(INTERVAL, store(cluster, &instance, gateway)).await;
        if let Err(e) = stored.unwrap_or_else(|_| Err(Error::deadline("the write timed out"))) {
            tracing::warn!(error = %e, table = TABLE, "cannot store the metrics of this process");
        }
    }
}

async fn store(cluster: &Arc<Cluster>, instance: &str, gateway: Option<&Frontend>) -> Result<usize> {
    if cluster.catalog().table(TABLE).is_none() {
        let retention = Some(RetentionSpec { raw: Some(RETENTION.into()), ..RetentionSpec::default() });
        let spec = TableSpec::of_metrics(TABLE, MetricsSpec { retention, ..MetricsSpec::default() });
        cluster.submit(Command::CreateTable { spec }).await?;
    }
    let text = match gateway {
        Some(frontend) => frontend.exposition().await,
        None => common::metrics::encode(),
    };
    // The dashboard selects a cluster by `namespace` and `job`.
    let labels = [("instance", instance), ("job", "stele"), ("namespace", "stele")];
    prometheus_frontend::store_exposition(cluster, TABLE, &format!("up 1\n{text}"), &labels, cluster.clock().now()).await
}

/// Processes on different hosts can share a wildcard or loopback address, so the host's name replaces it.
fn instance(address: SocketAddr) -> String {
    let is_shared = address.ip().is_unspecified() || address.ip().is_loopback();
    gateway::host_name().filter(|_| is_shared).map_or_else(|| address.to_string(), |host| format!("{host}:{}", address.port()))
}
