//! The Kubernetes controller: keeps one `stele updater --watch` pod for each derived table with `runner: pod`.
//!
//! The controller has no durable state and is not on the data path. A pod's name follows from its table, so a table never has two
//! pods. Claims in Raft decide who may compute a window, whatever the pods do.
//!
//! - `template` builds the pod of a table.
//! - `observed` reduces a listed pod to the facts that matter.
//! - `plan` decides what to create, delete and report. It has no clock and does no I/O.
//! - `api` calls the Kubernetes API, with timeouts.
//! - `reconcile` is the loop that connects them to the catalog.
//! - `secret` creates the Helm chart's generated Secret.
//! - `zone` reads the zone of a node.
//! - `metrics` declares the Prometheus metrics.

mod api;
mod metrics;
mod observed;
mod plan;
mod reconcile;
mod secret;
mod template;
#[cfg(test)]
mod tests;
mod zone;

pub use reconcile::{Controller, Settings};
pub use secret::NewSecret;
pub use zone::node_zone;
