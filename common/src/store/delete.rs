//! Idempotent bulk deletes.

use super::failed;
use crate::{Error, Result};
use futures::{StreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;

/// Objects per batch. This is Azure's limit for one request; S3's is 1,000.
const BATCH_OBJECTS: usize = 256;

/// Deletes objects in no particular order, in as few round trips as the store allows.
///
/// An object that is already gone counts as deleted. S3 reports success for it, but GCS, Azure and folders report `NotFound`.
///
/// # Errors
/// `Unavailable`, naming the first object of the failed batch. Any subset may have been deleted, and the call can be repeated.
pub async fn delete_objects(store: &dyn ObjectStore, paths: &[Path]) -> Result<()> {
    for batch in paths.chunks(BATCH_OBJECTS) {
        let requests: Vec<_> = batch.iter().cloned().map(Ok).collect();
        let results: Vec<_> = store.delete_stream(stream::iter(requests).boxed()).collect().await;
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if let Some(e) = errors.find(|e| !matches!(e, object_store::Error::NotFound { .. })) {
            return Err(failed("delete", &batch[0], e));
        }
        // A 404 for a whole bulk request confirms none of its objects.
        if results.len() != batch.len() {
            let (confirmed, all) = (results.len(), batch.len());
            return Err(Error::unavailable(format!(
                "cannot delete {all} objects from '{}' on: the store answered for {confirmed}",
                batch[0]
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{DurableLocal, Faults, FaultyStore};
    use object_store::ObjectStoreExt;
    use std::sync::Arc;

    #[tokio::test]
    async fn missing_objects_count_as_deleted_but_failures_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let store = FaultyStore::new(Arc::new(DurableLocal::open(dir.path()).unwrap()), Faults::default(), 1);
        let paths: Vec<_> = (0..2 * BATCH_OBJECTS).map(|n| Path::from(n.to_string())).collect();
        store.put(&paths[BATCH_OBJECTS + 1], "x".into()).await.unwrap();
        delete_objects(store.as_ref(), &paths).await.unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        store.set(Faults { before: 1.0, ..Faults::default() });
        delete_objects(store.as_ref(), &paths).await.unwrap_err();
    }
}
