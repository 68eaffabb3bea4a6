//! Raises the cluster version under a master leader of release 0.4.0. A later leader does that by itself.

use super::Migration;
use cluster_client::Cluster;
use common::Result;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;

pub(super) const MIGRATION: Migration =
    Migration { name: "cluster version", is_needed: |catalog| !writes(catalog).is_empty(), run: |cluster| Box::pin(run(cluster)) };

fn writes(catalog: &Catalog) -> Vec<RecordWrite> {
    master::upgrade::pending_writes(catalog.record(master::upgrade::VERSION_RECORD).map(AsRef::as_ref))
}

async fn run(cluster: &Cluster) -> Result<()> {
    cluster.submit(Command::write_records(writes(&cluster.catalog()))).await.map(drop)
}
