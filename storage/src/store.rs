//! The object store as the engine sees it: every request is counted by its kind, for each costs money and time.

use crate::metrics::Metrics;
use crate::store_requests::Requests;
use bytes::Bytes;
use common::store::SharedStore;
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, OBJECT_STORE_COALESCE_DEFAULT, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, RenameOptions, Result, UploadPart,
};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// An object store decorator that counts requests by kind.
#[derive(Debug)]
pub(crate) struct Counted {
    inner: SharedStore,
    metrics: Arc<Metrics>,
}

impl Counted {
    /// The same store, counting.
    pub(crate) fn wrap(inner: SharedStore, metrics: Arc<Metrics>) -> SharedStore {
        Arc::new(Self { inner, metrics })
    }
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.inner)
    }
}

#[async_trait::async_trait]
impl ObjectStore for Counted {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        self.metrics.store_puts.add(1);
        self.inner.put_opts(location, payload, opts).await
    }

    async fn put_multipart_opts(&self, location: &Path, opts: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.metrics.store_puts.add(1);
        let upload = self.inner.put_multipart_opts(location, opts).await?;
        Ok(Box::new(CountedUpload { upload, metrics: self.metrics.clone() }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.metrics.store_gets.add(1);
        Requests::add(1);
        self.inner.get_opts(location, options).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let requests = joined(ranges);
        self.metrics.store_gets.add(requests);
        Requests::add(requests);
        self.inner.get_ranges(location, ranges).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let metrics = self.metrics.clone();
        self.inner.delete_stream(locations.inspect(move |_| metrics.store_deletes.add(1)).boxed())
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metrics.store_lists.add(1);
        self.inner.list(prefix)
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metrics.store_lists.add(1);
        self.inner.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.metrics.store_lists.add(1);
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.metrics.store_puts.add(1);
        self.inner.copy_opts(from, to, options).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        self.metrics.store_puts.add(1);
        self.inner.rename_opts(from, to, options).await
    }
}

/// How many requests a store makes of rising ranges: those that lie near each other it reads as one.
fn joined(ranges: &[Range<u64>]) -> u64 {
    let is_apart = |pair: &&[Range<u64>]| pair[1].start.saturating_sub(pair[0].end) > OBJECT_STORE_COALESCE_DEFAULT;
    u64::from(!ranges.is_empty()) + ranges.windows(2).filter(is_apart).count() as u64
}

#[derive(Debug)]
struct CountedUpload {
    upload: Box<dyn MultipartUpload>,
    metrics: Arc<Metrics>,
}

#[async_trait::async_trait]
impl MultipartUpload for CountedUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.metrics.store_puts.add(1);
        self.upload.put_part(data)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.metrics.store_puts.add(1);
        self.upload.complete().await
    }

    async fn abort(&mut self) -> Result<()> {
        self.metrics.store_deletes.add(1);
        self.upload.abort().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;

    #[tokio::test]
    async fn ranges_that_a_store_reads_at_once_are_one_request() {
        let (metrics, at) = (Arc::new(Metrics::default()), Path::from("object"));
        let store = Counted::wrap(Arc::new(InMemory::new()), metrics.clone());
        store.put_opts(&at, vec![0_u8; 4 << 20].into(), PutOptions::default()).await.unwrap();
        let requests = async |ranges: &[Range<u64>]| {
            let before = metrics.store_gets.get();
            assert_eq!(store.get_ranges(&at, ranges).await.unwrap().len(), ranges.len());
            metrics.store_gets.get() - before
        };
        assert_eq!(requests(&[]).await, 0);
        assert_eq!(requests(&[0..10, 10..20, 1000..2000]).await, 1);
        assert_eq!(requests(&[0..10, 3 << 20..4 << 20]).await, 2);
    }
}
