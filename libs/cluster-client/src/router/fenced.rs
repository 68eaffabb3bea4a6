//! Fenced writes: a source's writes to its captured tables. A tablet rejects them once it has seen a higher writer epoch.

use super::{Batch, MAX_CONCURRENT_WRITES, Writer, route};
use crate::Cluster;
use crate::call::Client;
use crate::erasure::ErasedRows;
use bytes::Bytes;
use common::row::packed::PackedRows;
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::{ErrorKind, Result};
use futures::future::{try_join, try_join_all};
use protocol::catalog::Tablet;
use protocol::rpc::tablet::WriteRequest;

impl Cluster {
    /// Returns once every write of a lower epoch is either visible or certain to be rejected.
    ///
    /// # Errors
    /// `FailedPrecondition` if there is a higher epoch; `Unavailable` and the like.
    pub async fn fence(&self, table: &Table, writer_epoch: u64) -> Result<()> {
        for tablets in self.view().tablets(table)?.chunks(MAX_CONCURRENT_WRITES) {
            let calls: Vec<_> = tablets.iter().map(|tablet| self.fence_tablet(tablet, writer_epoch)).collect();
            try_join_all(calls).await?;
        }
        Ok(())
    }

    async fn fence_tablet(&self, tablet: &Tablet, writer_epoch: u64) -> Result<()> {
        let send = |mut client: Client, target| async move {
            client.write(WriteRequest { target: Some(target), writer_epoch, ..WriteRequest::default() }).await
        };
        self.call(tablet.table, tablet.id, send).await.map(drop)
    }

    /// Writes and deletes rows of distinct keys, and waits out any backpressure. A row of an erased subject is deleted instead.
    ///
    /// # Errors
    /// As [`Self::fence`]. Any of the rows may have been written.
    pub async fn write_fenced(&self, table: &Table, epoch: u64, mut puts: PackedRows, mut deletes: Vec<Bytes>) -> Result<()> {
        if let Some(mut erased) = ErasedRows::of(&self.catalog(), table.id) {
            let (kept, rejected): (Vec<_>, Vec<_>) = (0..puts.len()).partition(|row| erased.check_packed(&puts, *row).is_ok());
            // A key with the subject was deleted by the erasure, and its tombstone would store the subject again.
            if erased.key_part().is_none() {
                deletes.extend(rejected.into_iter().map(|row| puts.key(row)));
            }
            puts = puts.select(&kept);
        }
        let deletes: Vec<_> = deletes.into_iter().map(|key| RowMutation { key, mutations: vec![Mutation::DeleteRow] }).collect();
        let put = self.write_all(table, epoch, Batch::Packed(&puts), puts.len());
        try_join(put, self.write_all(table, epoch, Batch::Mutations(&deletes), deletes.len())).await.map(drop)
    }

    async fn write_all(&self, table: &Table, epoch: u64, rows: Batch<'_>, count: usize) -> Result<()> {
        let mut results = vec![None; count];
        while results.iter().any(Option::is_none) {
            let outcomes = route(self, table, rows, results, Writer { epoch, ..Writer::default() }).await?;
            if let Some(error) = outcomes.iter().filter_map(|row| row.as_ref().err()).find(|e| e.kind != ErrorKind::ResourceExhausted) {
                return Err(error.clone());
            }
            results = outcomes.into_iter().map(|row| row.ok().map(Ok)).collect();
        }
        Ok(())
    }
}
