//! Reporting: the status of tables, the run log, metrics and alerts.
//!
//! - `connector_alerts` has the alert rule of sources and exports.
//! - `shared_state` is the handle that both sides hold.
//! - `status` builds the status of each table.
//! - `table_states` caches and stores the durable state of each table.
//! - `failures` changes the failures in that state, and `failure_cause` says what could repair one.
//! - `failure_bisect` isolates the failing windows of a run.
//! - `lags` measures how long tables have lacked changes of their sources.
//! - `catch_up` tracks a wait for tables and their ancestors.
//! - `source_freshness` watches sources for silence.
//! - `wait_reasons` remembers why windows were blocked.
//! - `backfill_progress` reports the progress of backfills.
//! - `alerts` decides when to raise and resolve alerts.
//! - `exchange` passes the updaters' signs of life and the pods' states through the master leader.
//! - `feed` replicates the status of all tables to the master leader.
//! - `pod` describes the pod of a table.
//! - `time_requests` asks tables to reach the present.
//! - `outbox` writes run and change records to the system tables, and `webhook` delivers alerts.
//! - `metrics` exports runs and the health of tables to Prometheus.
//! - `string_enums` defines the enums that API responses carry as strings.

pub(crate) mod alerts;
pub mod backfill_progress;
pub mod catch_up;
pub(crate) mod connector_alerts;
pub(crate) mod exchange;
pub(crate) mod failure_bisect;
pub(crate) mod failure_cause;
pub(crate) mod failures;
pub(crate) mod feed;
pub(crate) mod lags;
pub(crate) mod metrics;
pub mod outbox;
pub mod pod;
pub(crate) mod shared_state;
pub(crate) mod source_freshness;
pub mod status;
pub mod string_enums;
pub(crate) mod table_states;
pub mod time_requests;
pub(crate) mod wait_reasons;
pub(crate) mod webhook;
