//! Incremental maintenance of derived tables (materialized views): the runner keeps each table equal to its SQL over its inputs.
//!
//! All durable state of a derived table is in the catalog and in the table itself. A runner can therefore stop at any moment.
//! Another runner, or several at once, continue the work.
//!
//! - [`Runner`] is the handle that starts and stops the background tasks. [`api`] is what the REST routes call.
//! - `schedule` decides which run starts next. `run_spec` describes one run.
//! - [`detect`] turns input changes into dirty windows.
//! - `execute` claims the windows of a run, has them computed, and publishes the result.
//! - [`compute`] evaluates the SQL and stages the delta, usually in a worker process.
//! - `refresh` has the refresh methods, which decide the rows that a run computes and replaces.
//! - `window_query` builds the query plans for a set of windows or keys.
//! - [`encode`] turns query output into stored rows.
//! - `materialize` reads the derived table, computes the delta against it, and checks constraints.
//! - `state` keeps the state of delta plans in hidden rows of the table.
//! - `data_tests` evaluates the tests of a definition on the rows that a run writes, and on the stored rows.
//! - `status` holds the state that the scheduler shares with the API.
//! - `states` defines the enums that API responses carry as strings.
//! - `metrics` exports runs and the health of tables to Prometheus.
//! - `events` writes the run log and delivers webhook notices.
//! - [`deploy`] plans, applies, previews and tests definitions.
//! - [`erasure`] removes the data of subjects from all tables and files.
//! - [`retention`] deploys the roll-ups of metrics tables, and expires their samples.
//! - `indexes` builds and updates secondary indexes, and chooses the automatic ones.
//! - `review` finds the tables in which an earlier release has stored wrong rows.
//! - `ops` holds the operator commands, verification and repair.

pub mod api;
pub mod compute;
mod data_tests;
pub mod deploy;
pub mod detect;
pub mod encode;
pub mod erasure;
mod events;
mod execute;
mod indexes;
mod materialize;
mod metrics;
mod ops;
mod refresh;
pub mod retention;
mod review;
mod run_spec;
mod runner;
mod schedule;
mod state;
mod states;
mod status;
#[cfg(test)]
mod tests;
mod window_query;

pub use events::outbox::{drain_changes, windows_json};
pub use events::webhook::Webhook;
pub use ops::scrubber::{repair_suspects, verify_daily};
pub use refresh::inferred_key;
pub use runner::Runner;
pub use status::feed::StatusFeed;
pub use status::report::StatusView;
