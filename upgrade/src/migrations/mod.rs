//! The numbered migrations of the catalog, one in each file.
//!
//! A migration decides from the catalog whether it is needed, because old state can arrive at any time: with a restored backup, a
//! rollback, or an old gateway's apply during a rolling upgrade. These rules hold for each:
//!
//! 1. It is idempotent, and two gateways may run it at once. It writes with compare-and-swap.
//! 2. The previous release can read what it writes.
//! 3. Code outside this crate refuses the state that it has yet to migrate.

mod documents;
mod m01_cluster_version;
mod m02_cron_patterns;
mod m03_promql_version;
mod m04_access_notices;
mod m05_sql_semantics;

use cluster_client::Cluster;
use common::Result;
use futures::future::BoxFuture;
use protocol::catalog::Catalog;

/// One step towards the present form of the catalog.
pub(crate) struct Migration {
    /// For logs.
    pub(crate) name: &'static str,
    /// Called after each change of a table or a definition, so it must be cheap.
    pub(crate) is_needed: fn(&Catalog) -> bool,
    /// After an error, it is called again with a backoff. After a success, it is not called until a table or a definition changes.
    pub(crate) run: for<'a> fn(&'a Cluster) -> BoxFuture<'a, Result<()>>,
}

/// In the order in which they run.
pub(crate) const ALL: &[Migration] = &[
    m01_cluster_version::MIGRATION,
    m02_cron_patterns::MIGRATION,
    m03_promql_version::MIGRATION,
    m04_access_notices::MIGRATION,
    m05_sql_semantics::MIGRATION,
];
