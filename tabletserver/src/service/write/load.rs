//! Bulk loads: columnar batches go to the engine, which attaches them as SSTables or declines them.

use crate::heat::Access;
use crate::host::Host;
use bytes::Bytes;
use common::Result;
use common::ids::FamilyId;
use common::row::Committed;
use common::row::columnar::{ColumnarRows, LoadSize};
use protocol::rpc::tablet::WriteRequest;
use storage::Tablet;

/// Stores all columnar rows, or returns `None` and stores nothing. The `hidden` families are left to the checks of ordinary writes.
pub(super) async fn load(
    host: &Host,
    tablet: &Tablet,
    request: &WriteRequest,
    hidden: &[FamilyId],
    request_id: Option<[u8; 16]>,
) -> Result<Option<Committed>> {
    let (mut batches, mut size) = (Vec::new(), LoadSize::default());
    for bytes in request.columnar.iter().chain(&request.new_columnar) {
        let batch = ColumnarRows::decode(bytes)?;
        size.add(&batch);
        size.check()?;
        if batch.columns().iter().any(|column| hidden.contains(&column.name().0)) {
            return Ok(None);
        }
        batches.push(batch);
        // A whole load would hold up the row reads of this thread.
        tokio::task::yield_now().await;
    }
    let loaded = if request.new_columnar.is_empty() {
        tablet.load(batches.clone(), request.checked_version, request_id).await
    } else {
        tablet.load_new(batches.clone(), request.checked_version, request_id).await
    };
    let Some(committed) = loaded.map_err(|e| host.refuse(tablet, e))? else { return Ok(None) };
    let meter = host.registry.meter(tablet.id());
    for batch in &batches {
        let row_bytes = batch.encoded().len() / batch.rows();
        meter.written(batch.rows(), || Some(Bytes::copy_from_slice(batch.key(batch.rows() / 2))));
        host.heat.record(tablet, &meter.traffic, Access::Write, batch.keys().map(|key| (key, row_bytes)));
        tokio::task::yield_now().await;
    }
    Ok(Some(committed))
}
