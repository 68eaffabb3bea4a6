//! Deterministic simulation testing: a whole cluster and its clients in one process, on one thread and in virtual time.
//!
//! A seed determines the workload and the injected faults, so the same seed gives the same run. The roles run production code.
//! `protocol::runtime` gives them a simulated clock, network and object store, and no threads of their own.
//!
//! - `plan`: draws the configuration and the faults from the seed.
//! - `scenarios`: plans with long cuts of links, which `links` carries out.
//! - `wal_scenarios`: plans for the replicated WAL, whose disks are in `replica_disk`.
//! - `run`: executes a plan, and returns the verdict.
//! - `cluster`: starts the hosts.
//! - `world`: the state that all hosts share.
//! - `clients`, `commits`, `operator`: the workloads of rows, transactions and admin commands.
//! - `witness`: records externally visible events.
//! - `checks`, `linear`: the invariants and the linearizability checker.
//! - `trace`: hashes all events into one number.
//! - `clock`, `net`, `store`, `volume`: the simulated clock, network, object store and Raft disk.
//!
//! Only `main` may run a simulation, because only that binary also seeds the C library's randomness.

pub mod checks;
mod clients;
mod clock;
mod cluster;
mod commits;
#[path = "../../it/consistency/history.rs"]
pub mod linear;
mod links;
mod net;
mod operator;
pub mod plan;
mod replica_disk;
mod run;
pub mod scenarios;
mod store;
pub mod trace;
pub mod volume;
mod wal_scenarios;
pub mod witness;
mod world;

pub use run::{Outcome, run};
