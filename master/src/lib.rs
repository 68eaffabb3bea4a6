//! The master: replicated cluster state, tablet server leases and tablet assignment.
//!
//! Only the Raft leader changes the cluster state. Other roles send it reports and commands.
//!
//! - [`entry`] defines the entries of the Raft log.
//! - [`state`] is the pure state machine that applies them.
//! - [`policy`] makes the leader's decisions, as a pure function of the state, the reports and the time.
//! - [`raft`] stores the log and the state machine on local disk, and replicates them.
//! - [`upgrade`] is the master's part of the upgrade boundary: the cluster version, and the repair of old state.
//! - [`timing`] holds the intervals and timeouts.
//! - `cluster_clock` judges wall clocks against the majority.
//! - `admission` validates commands before they are proposed.
//! - `server` runs the gRPC services and the leader loop.
//! - `bootstrap` creates a cluster, and `identity` ties data folders and object stores to it.
//! - `succession` refuses a data folder that is a copy of another one, and `store_proof` such an object store.
//! - `checkpoint` writes the state to the object store, and `restore` rebuilds a master from it.
//! - `runner_reports` relays the state of derived table runners and their pods.
//! - `telemetry` keeps the heat map, the history and the status of gateways for the console.
//! - `backup` writes, verifies and restores the backups of tables and of the cluster.
//! - `metrics` exports the Raft state and a summary of the cluster to Prometheus.
//! - `json` measures JSON documents, and `offload` moves large encodings to blocking threads.
//!
//! Entry points: [`Master::start`], [`Running::start`], [`state::apply`], [`policy::decide`].

mod admission;
mod backup;
mod bootstrap;
mod checkpoint;
mod cluster_clock;
pub mod entry;
mod identity;
mod json;
mod metrics;
mod offload;
pub mod policy;
pub mod raft;
mod restore;
mod runner_reports;
mod server;
pub mod state;
mod store_proof;
mod succession;
mod telemetry;
pub mod timing;
pub mod upgrade;

pub use backup::Progress;
pub use backup::cluster::{ClusterRestore, Repository, RestoreSource, Verifier, restore_cluster};
pub use bootstrap::{bootstrap_cluster, check_bootstrapped};
pub use restore::{Report, restore, restore_onto};
pub use server::{Master, Running};
pub use state::RestoreSummary;
