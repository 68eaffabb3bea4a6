//! Bulk loads in the gateway: columnar batches go to the cluster, where large ones become SSTables.

use super::batch::LINGER;
use crate::admission::Admission;
use crate::metrics::ATTACHED_ROWS;
use crate::rest::App;
use cluster_client::Loaded;
use common::Result;
use common::load::may_attach;
use common::row::columnar::{ColumnarRows, LoadSize};
use common::schema::Table;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// Stores `batches`, whose memory the caller holds in the write buffer. `arrived_at` is `None` for a later part of an admitted request.
///
/// A load that becomes SSTables takes no write permit. Its latency comes from its size, and would lower the limit of all other writes.
pub(crate) async fn store(app: &App, table: &Table, batches: &[ColumnarRows], arrived_at: Option<Instant>) -> Result<Loaded> {
    let size = LoadSize::of(batches);
    let _permit = match arrived_at {
        _ if may_attach(table, batches) && size.fills_sstable() => None,
        Some(arrived_at) => Some(app.admission.acquire(size.bytes, arrived_at).await?),
        None => Some(app.admission.acquire_waiting(size.bytes).await?),
    };
    let loaded = app.cluster.load(table, batches).await?;
    ATTACHED_ROWS.inc_by(loaded.attached);
    Ok(loaded)
}

/// The load that a streaming ingest is filling.
#[derive(Default)]
pub(super) struct PendingLoad {
    pub(super) batches: Vec<ColumnarRows>,
    /// The line of each row of each batch.
    pub(super) lines: Vec<Vec<u64>>,
    pub(super) size: LoadSize,
    /// When it is stored even if it is not full.
    pub(super) due: Option<Instant>,
    room: Option<OwnedSemaphorePermit>,
}

impl PendingLoad {
    /// Adds a batch, and returns whether the load is full. Loads leave half of the write buffer to other requests.
    pub(super) fn add(&mut self, rows: ColumnarRows, lines: Vec<u64>, admission: &Admission) -> bool {
        self.due.get_or_insert_with(|| Instant::now() + LINGER);
        self.size.add(&rows);
        self.batches.push(rows);
        self.lines.push(lines);
        let (bytes, limit) = (self.size.bytes + self.size.rows * size_of::<u64>(), admission.limit_bytes());
        // The request's previous load may still hold its own quarter.
        admission.used_bytes() > limit / 2
            || admission.hold(&mut self.room, bytes).is_err()
            || bytes >= limit / 4
            || self.size.is_full(limit)
    }
}
