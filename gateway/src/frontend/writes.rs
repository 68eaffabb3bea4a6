//! Ingests under admission control. The caller gets the table from [`writable_table`](super::writable_table), which checks its rights.

use super::handle::Frontend;
use crate::rest::routes::ingest::{Ingested, hold, ingest_body};
use axum::body::Body;
use cluster_client::rows::json::{JsonRows, WriteMode};
use common::Result;
use common::schema::Table;
use protocol::rpc::master::Command;
use std::sync::Arc;

impl Frontend {
    /// Streams `body` into a table as REST's ingest route does. `options` are that route's read options, such as `format`.
    ///
    /// # Errors
    /// If the body is unreadable or the cluster accepts no rows. Earlier rows stay stored. Invalid rows are reported in the result.
    pub async fn ingest(&self, table: Arc<Table>, mode: WriteMode, options: &[(&str, &str)], body: Body) -> Result<Ingested> {
        ingest_body(self.app(), JsonRows::new(table).with_mode(mode)?, options, body).await
    }

    /// Runs `load` as a bulk ingest, so that the windowed derived tables that read `table` wait for its end.
    ///
    /// # Errors
    /// `Unavailable` without a master, and those of `load`.
    pub async fn in_bulk<T>(&self, table: &Table, load: impl Future<Output = Result<T>>) -> Result<T> {
        let ingest = format!("client-{:032x}", rand::random::<u128>());
        let lease = hold(self.app().clone(), table.name.clone(), ingest.clone()).await?;
        let outcome = load.await;
        drop(lease);
        if let Err(e) = self.cluster().submit(Command::CloseIngest { ingest }).await {
            tracing::debug!(error = %e, "a bulk ingest could not be closed; it will expire");
        }
        outcome
    }
}
