//! Types and utilities that all Stele crates share. The catalog, the RPC messages and the settings are in the `protocol` crate.
//!
//! - Data model: [`ids`], [`time`], [`key`], [`value`], [`row`], [`schema`], [`version`] and [`limits`].
//! - Operations on rows: [`conditional`] writes, bulk [`load`]s, the [`edit`]s of a run, and [`predicate`] and [`partial_aggregate`]
//!   pushdown.
//! - The requests of a [`transaction`] to a tablet.
//! - The row filters of the Bigtable API: [`cell_filter`].
//! - Errors: [`error`], its conversion to a [`grpc_status`], retry [`backoff`], and [`suggest`] for "did you mean" hints.
//! - Object store: [`store`] access, names of [`objects`], the versioned [`register`], the record [`envelope`] and the cluster
//!   [`identity`].
//! - The settings of a [`connection`] to another database.
//! - Replication of keyed lists: [`delta_sync`].
//! - The leases, expiries and pacing intervals of a process: [`time::Timing`].
//! - Process resources: [`threads`], the limit of [`open_files`], the [`cgroup`] memory limit, and Prometheus [`metrics`].

pub mod backoff;
pub mod cell_filter;
pub mod cgroup;
pub mod conditional;
pub mod connection;
pub mod delta_sync;
pub mod edit;
pub mod envelope;
pub mod error;
pub mod grpc_status;
pub mod identity;
pub mod ids;
pub mod key;
pub mod limits;
pub mod load;
pub mod metrics;
pub mod objects;
pub mod open_files;
pub mod partial_aggregate;
pub mod predicate;
pub mod register;
pub mod row;
pub mod schema;
pub mod store;
pub mod suggest;
pub mod threads;
pub mod time;
pub mod token_text;
pub mod transaction;
pub mod value;
pub mod version;

pub use error::{Error, ErrorKind, Reason, Result};
