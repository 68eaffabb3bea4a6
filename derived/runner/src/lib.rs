//! Incremental maintenance of derived tables (materialized views): the runner keeps each table equal to its SQL over its inputs.
//!
//! All durable state of a derived table is in the catalog and in the table itself. A runner can therefore stop at any moment.
//! Another runner, or several at once, continue the work.
//!
//! [`Runner`] starts and stops the background tasks. A run passes through these modules in order:
//!
//! 1. [`detect`] turns input changes into dirty windows.
//! 2. `schedule` decides which run starts next, and fixes all that it depends on in a [`run_spec`].
//! 3. `plan` chooses between a delta and a recomputation.
//! 4. [`execute`] computes and stages the edits, usually in a worker process.
//! 5. [`publish`] commits them under the run's claim.
//! 6. [`report`] keeps the status, the run log, metrics and alerts.
//!
//! They share [`table`], which reads and encodes the stored rows, and [`queries`], which restricts the SQL to windows or keys.

pub mod detect;
pub mod execute;
mod plan;
pub mod publish;
pub mod queries;
pub mod report;
pub mod run_spec;
mod runner;
mod schedule;
pub mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use execute::key_layout::inferred_key;
pub use report::feed::StatusFeed;
pub use report::outbox::{drain_changes, windows_json};
pub use report::status::StatusView;
pub use report::webhook::Webhook;
pub use runner::Runner;
