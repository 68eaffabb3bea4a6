//! The REST handlers, one module per resource. Their doc comments and schemas become the OpenAPI document.
//!
//! The modules are:
//!
//! - `tables` creates, changes and drops tables, and sets watermarks.
//! - `rows` and `batch` read rows by key, by range and in batches.
//! - `mutate`, `conditional`, `delete` and `ingest` write and delete rows.
//! - `feed` serves the change feed of a table.
//! - `sql` runs queries.
//! - `derived` plans and applies definitions, and reports their status.
//! - `definitions` explains, lints and tests definitions.
//! - `runs` lists and controls the runs of derived tables.
//! - `connectors` lists and controls sources and exports.
//! - `environments` lists, compares, promotes and drops environments.
//! - `admin`, `tablets` and `snapshots` serve operators.
//! - `operations` summarizes the cluster's state, load and hot keys. `queries` lists and cancels running queries.
//! - `dag` shows the graph of derived tables, and `changes` the audit log.
//! - `auth` has logins, tokens, quotas and audit events. `roles` shows the access policy.
//! - `privacy` erases data subjects.
//! - `health` has the liveness and readiness probes, and the cluster layout.
//! - `metrics` serves Prometheus.

pub(crate) mod admin;
pub(crate) mod auth;
pub(super) mod batch;
pub(super) mod changes;
pub(super) mod conditional;
pub(crate) mod connectors;
pub(super) mod dag;
pub(super) mod definitions;
pub(super) mod delete;
pub(super) mod derived;
pub(crate) mod environments;
pub(super) mod feed;
pub(super) mod health;
pub(crate) mod ingest;
pub(crate) mod metrics;
pub(super) mod mutate;
pub(crate) mod operations;
pub(crate) mod privacy;
pub(crate) mod queries;
pub(super) mod roles;
pub(super) mod rows;
pub(super) mod runs;
pub(super) mod snapshots;
pub(crate) mod sql;
pub(super) mod tables;
pub(super) mod tablets;
