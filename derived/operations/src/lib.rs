//! What operators do to derived tables, and the upkeep that uses the runner's protocol. No run depends on this crate.
//!
//! - [`api`] is what the REST routes call.
//! - [`deploy`] plans, applies, previews and tests definitions.
//! - `ops` holds the operator commands, verification and repair.
//! - [`erasure`] removes the data of subjects from all tables and files.
//! - [`retention`] deploys the roll-ups of metrics tables, and expires their samples.
//! - `indexes` builds and updates secondary indexes, and chooses the automatic ones.

pub mod api;
pub mod deploy;
pub mod erasure;
mod indexes;
mod ops;
pub mod retention;
#[cfg(test)]
mod tests;

pub use ops::scrubber::{repair_suspects, verify_daily};

use cluster_client::Cluster;
use query::Sql;
use runner::Runner;
use std::sync::Arc;

/// Maintains indexes and the retention of metrics tables for as long as a gateway's runner lives.
pub fn start_upkeep(runner: &Runner, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) {
    runner.spawn(retention::run(cluster.clone(), sql));
    runner.spawn(indexes::run(cluster, name));
}
