//! The tablet server: hosts storage tablets behind the `stele.v1.Tablets` service.
//!
//! - `server`: starts and stops all parts. `engine_settings` configures its storage engine.
//! - `bootstrap`, `identity`: check the cluster identity, and keep the server id and incarnation in the data folder.
//! - `succession`: refuses a data folder that is a copy of another one.
//! - `replication`: sends the WAL to peers, and holds and seals replicas of theirs.
//! - `read_replicas`: keeps read-only copies of other servers' tablets current, and feeds the copies of its own.
//! - `volume`: rejects writes while a local disk is almost full.
//! - `heartbeat`, `lease`: report to the master leader and receive assignments. Without a lease, it serves for a limited time.
//! - `reconcile_plan`, `reconciler`: decide and execute the steps that make the local tablets match the assignments.
//! - `registry`, `host`: the state of each local tablet, and the state that all parts share.
//! - `service`: handles requests. `writer_fence` rejects those of a replaced source instance.
//! - `pool`, `ipc`: run scans on dedicated threads, and encode their results as Arrow IPC streams.
//! - `load`: measures the load of each tablet, for splits and placement.
//! - `heat`, `telemetry`: sample the traffic by key, and summarize it with the server's statistics for the console.
//! - `maintenance`: runs the flushes and major compactions that operators request.
//! - `pins`: asks the master before SSTables are deleted that others may reference.
//! - `cache_folder`: reserves a folder in `cache_dir` for the disk cache.
//! - `readiness`, `metrics`: the check behind `/readyz`, and the values behind `/metrics`.

mod bootstrap;
mod cache_folder;
mod engine_settings;
mod heartbeat;
mod heat;
mod host;
mod identity;
mod ipc;
mod lease;
mod load;
mod maintenance;
mod metrics;
mod pins;
mod pool;
mod read_replicas;
mod readiness;
mod reconcile_plan;
mod reconciler;
mod registry;
mod replication;
mod server;
mod service;
mod succession;
mod telemetry;
#[cfg(test)]
mod tests;
mod volume;
mod writer_fence;

pub use identity::Identity;
pub use server::TabletServer;
