//! Saved request ids: a copy, in the object store, of the deduplication entries of a closed tablet whose WAL is on disk.
//!
//! The next owner may be another server, which cannot read that disk. The object holds one WAL record.

use super::index::Part;
use crate::format::{LogRecord, names};
use common::Result;
use common::ids::TabletId;
use common::store::{SharedStore, delete_objects, failed};
use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path;

/// Stores the record under its tablet and epoch.
pub(crate) async fn save(store: &SharedStore, record: &LogRecord) -> Result<()> {
    let (path, bytes) = (names::saved_requests(record.tablet, record.epoch), bytes::Bytes::from(record.encode()?));
    store.put(&path, bytes.into()).await.map(drop).map_err(|e| failed("create", &path, &e))
}

/// The saved record, if there is one. A damaged record is skipped, as in a WAL: it must not keep the tablet closed.
pub(crate) async fn load(store: &SharedStore, (tablet, epoch): Part) -> Result<Option<LogRecord>> {
    let path = names::saved_requests(tablet, epoch);
    let bytes = match async { store.get(&path).await?.bytes().await }.await {
        Ok(bytes) => bytes,
        Err(object_store::Error::NotFound { .. }) => return Ok(None),
        Err(e) => return Err(failed("read", &path, &e)),
    };
    let decoded = LogRecord::decode(&bytes).inspect_err(|e| tracing::warn!(%path, error = %e, "skipping damaged request ids"));
    Ok(decoded.ok().map(|(record, _)| record))
}

/// Deletes the record of one epoch.
pub(crate) async fn remove(store: &SharedStore, (tablet, epoch): Part) -> Result<()> {
    delete_objects(store, &[names::saved_requests(tablet, epoch)]).await
}

/// Deletes all records of a tablet.
pub(crate) async fn remove_all(store: &SharedStore, tablet: TabletId) -> Result<()> {
    let folder = names::saved_requests_prefix(tablet);
    let listed: Vec<_> = store.list(Some(&folder)).try_collect().await.map_err(|e| failed("list", &folder, &e))?;
    let paths: Vec<Path> = listed.into_iter().map(|object| object.location).collect();
    delete_objects(store, &paths).await
}
