//! Row writes under admission control. The caller gets the table from [`writable_table`](super::writable_table), which checks its rights.

use super::handle::Frontend;
use crate::admission::write_each;
use crate::rest::routes::ingest::{Ingested, hold, ingest_body, load};
use axum::body::Body;
use cluster_client::Loaded;
use cluster_client::rows::json::{JsonRows, WriteMode};
use common::Result;
use common::row::columnar::ColumnarRows;
use common::row::{Committed, RowMutation};
use common::schema::Table;
use protocol::rpc::master::Command;
use std::sync::Arc;
use tokio::time::Instant;

impl Frontend {
    /// Writes the valid ones of `rows`, which have about `bytes`. Returns one result for each row.
    ///
    /// # Errors
    /// `ResourceExhausted` under overload, and as [`write_each`].
    pub async fn write(&self, table: &Table, rows: Vec<Result<RowMutation>>, bytes: usize) -> Result<Vec<Result<Committed>>> {
        let _permit = self.admission().acquire(bytes, Instant::now()).await?;
        write_each(self.cluster(), table, rows).await
    }

    /// Stores the batches of a bulk load, whose memory the caller bounds.
    ///
    /// # Errors
    /// `ResourceExhausted` under overload, and as [`Cluster::load`](cluster_client::Cluster::load).
    pub async fn load(&self, table: &Table, batches: &[ColumnarRows]) -> Result<Loaded> {
        load::store(self.app(), table, batches, Some(Instant::now())).await
    }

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
