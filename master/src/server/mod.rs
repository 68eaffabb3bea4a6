//! The master server: gRPC services, the leader loop, startup and shutdown.
//!
//! - `master` gives the server its own runtime, and `start` assembles and stops it.
//! - `migrate` applies the upgrade boundary.
//! - `node` holds the state that all parts share. It includes `in_flight` (background tasks) and `master_clients` (connections).
//! - `service` implements `stele.v1.Master` through `submit`, `heartbeat` and `watch`. On a follower, `forward` relays the calls
//!   to the leader.
//! - `batcher` commits concurrent claims and publishes in one Raft entry.
//! - `assignment_stream` computes the replies of one heartbeat stream.
//! - `admin` lists servers, tablets, procedures and snapshots for operators. `admin::telemetry` runs [`crate::telemetry`].
//! - `leader` is the loop that commits the decisions of [`crate::policy::decide`]. It transfers leadership at shutdown.
//!   `leader::wal_gc` deletes the WALs of servers that have stopped, and `leader::ended_tablets` the SSTables whose pins have ended.
//! - `fencing` fences the WALs of dead incarnations.
//! - `procedures` writes the manifests of new tablets and deletes obsolete tablets, with object pins from `pins`.
//! - `table_procedures` takes snapshots, and clones, backs up and restores tables.
//! - `backups` schedules and runs the backups of the cluster.
//! - `read_index` confirms leadership in batches.
//! - `members` changes the Raft membership, `join` adds this node to it, and `peers` serves the Raft RPCs.
//! - `members::fitness` gives up leadership when a link is broken, and `leader::faults` reports partial failures.
//! - `readiness` answers `/readyz`.

mod admin;
mod assignment_stream;
mod backups;
mod batcher;
mod fencing;
mod forward;
mod heartbeat;
mod in_flight;
mod join;
mod leader;
mod master;
mod master_clients;
mod members;
mod migrate;
mod node;
mod peers;
mod pins;
mod procedures;
mod read_index;
mod readiness;
mod service;
mod start;
mod submit;
mod table_procedures;
mod watch;

#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod tests;

pub use master::Master;
pub use start::Running;
