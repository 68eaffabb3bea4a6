//! The state that all REST handlers share.

use crate::admission::Admission;
use cluster_client::Cluster;
use query::Sql;
use runner::Runner;
use std::sync::Arc;

/// The state that all handlers share.
pub struct App {
    /// The cluster client.
    pub cluster: Arc<Cluster>,
    /// The SQL engine.
    pub sql: Arc<Sql>,
    /// The runner of derived tables, if this gateway has one.
    pub runner: Option<Arc<Runner>>,
    /// Admission control for row writes.
    pub admission: Arc<Admission>,
}
