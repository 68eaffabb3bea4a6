//! The stage worker: a child process of a tablet server that executes the stages of distributed queries and runs.
//!
//! The worker has a hard memory limit and a low CPU priority, so a join can neither end the server nor starve its row reads.
//! The server reports the worker in its heartbeats, and the master lists it in the catalog.
//!
//! - `settings` derives the worker's settings from the server's.
//! - `supervisor` starts the process, watches it and restarts it.
//! - `process` is the main function of the worker.
//! - `wire` defines the messages between the two.
//! - `metrics` exports the state of the worker, and the number of workers that a gateway can use.

mod metrics;
mod process;
mod settings;
mod supervisor;
mod wire;

pub use metrics::export_usable_workers;
pub use process::serve;
pub use settings::WorkerSettings;
pub use supervisor::{Supervisor, forward_reports};
