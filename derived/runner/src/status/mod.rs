//! Runner status: the state that the scheduler maintains and the API reads.
//!
//! - `connector_alerts` has the alert rule of sources and exports.
//! - `shared_state` is the handle that both sides hold.
//! - `report` builds the status of each table.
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

pub(crate) mod alerts;
pub(crate) mod backfill_progress;
pub(crate) mod catch_up;
mod connector_alerts;
pub(crate) mod exchange;
pub(crate) mod failure_bisect;
pub(crate) mod failure_cause;
pub(crate) mod failures;
pub(crate) mod feed;
pub(crate) mod lags;
pub(crate) mod pod;
pub(crate) mod report;
pub(crate) mod shared_state;
pub(crate) mod source_freshness;
pub(crate) mod table_states;
pub(crate) mod time_requests;
pub(crate) mod wait_reasons;
