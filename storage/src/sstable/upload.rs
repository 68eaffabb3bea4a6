//! Streaming upload: puts a small object in one request, and a large one in parts.
//!
//! One part is in flight while the writer fills the next, so encoding does not wait for the store.

use common::store::{AbortOnDrop, SharedStore, failed};
use common::{Error, Result};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayloadMut};
use tokio::task::JoinSet;
use tracing::Instrument;

/// Bytes of every part but the last: R2 rejects unequal parts. S3 wants at least 5 MiB and at most 10,000 parts, so an object has at most 160 GiB.
const PART_BYTES: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct Upload {
    store: SharedStore,
    path: Path,
    /// A list of chunks. One growing vector would be copied, and its pages faulted in anew for every part.
    buffer: PutPayloadMut,
    /// Bytes before the buffer.
    sent: u64,
    parts: Option<Box<dyn MultipartUpload>>,
    /// At most one part. Dropping the upload cancels it.
    in_flight: JoinSet<object_store::Result<()>>,
}

impl Upload {
    pub(super) fn new(store: SharedStore, path: Path) -> Self {
        Self { store, path, buffer: PutPayloadMut::new(), sent: 0, parts: None, in_flight: JoinSet::new() }
    }

    /// Where the next byte goes.
    pub(super) fn offset(&self) -> u64 {
        self.sent + self.buffer.content_length() as u64
    }

    /// Bytes that wait in memory.
    pub(super) fn held(&self) -> usize {
        self.buffer.content_length() + self.in_flight.len() * PART_BYTES
    }

    pub(super) async fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while let Some(fitting) = bytes.split_off(..PART_BYTES - self.buffer.content_length()) {
            self.buffer.extend_from_slice(fitting);
            self.send_part().await?;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    async fn send_part(&mut self) -> Result<()> {
        self.join_part().await?;
        let parts = match &mut self.parts {
            Some(parts) => parts,
            none => {
                let parts = self.store.put_multipart(&self.path).await.map_err(|e| failed("create", &self.path, &e))?;
                // A tablet that moves drops its compaction.
                none.insert(AbortOnDrop::boxed(parts))
            }
        };
        self.sent += self.buffer.content_length() as u64;
        self.in_flight.spawn(parts.put_part(std::mem::take(&mut self.buffer).freeze()).in_current_span());
        Ok(())
    }

    /// Waits for the part in flight, if there is one.
    async fn join_part(&mut self) -> Result<()> {
        let Some(joined) = self.in_flight.join_next().await else { return Ok(()) };
        let put = joined.map_err(|e| Error::unavailable(format!("the upload of {} was interrupted: {e}", self.path)))?;
        put.map_err(|e| failed("write", &self.path, &e))
    }

    /// The object's size, once it is durable.
    pub(super) async fn finish(mut self) -> Result<u64> {
        fail::fail_point!("sstable-put", |_| Err(Error::unavailable("failpoint: sstable-put")));
        let size = self.offset();
        if self.parts.is_none() {
            self.store.put(&self.path, std::mem::take(&mut self.buffer).freeze()).await.map_err(|e| failed("create", &self.path, &e))?;
        } else if let Err(error) = self.complete().await {
            self.abort().await;
            return Err(error);
        }
        Ok(size)
    }

    async fn complete(&mut self) -> Result<()> {
        if !self.buffer.is_empty() {
            self.send_part().await?;
        }
        self.join_part().await?;
        let parts = self.parts.as_mut().ok_or_else(|| Error::internal("an upload without parts"))?;
        // A repeated request finds no upload if only the answer to the first was lost. Names are unique, so the object is this one.
        if let Err(error) = parts.complete().await
            && !self.store.head(&self.path).await.is_ok_and(|object| object.size == self.sent)
        {
            return Err(failed("create", &self.path, &error));
        }
        self.parts = None;
        Ok(())
    }

    /// Gives up; parts that were sent are removed as far as the store allows.
    pub(super) async fn abort(mut self) {
        self.in_flight.shutdown().await;
        if let Some(mut parts) = self.parts.take() {
            let _ = parts.abort().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;
    use std::sync::Arc;

    #[tokio::test]
    async fn all_parts_but_the_last_are_equal() {
        let (store, path): (SharedStore, _) = (Arc::new(InMemory::new()), Path::from("sstable"));
        let mut upload = Upload::new(store.clone(), path.clone());
        let writes = [vec![1; PART_BYTES - 1], vec![2; 1000], vec![3; 2 * PART_BYTES + 7]];
        for (bytes, parts) in writes.iter().zip([0, 1, 3]) {
            upload.write(bytes).await.unwrap();
            assert_eq!(upload.sent, parts * PART_BYTES as u64);
        }
        upload.finish().await.unwrap();
        assert!(store.get(&path).await.unwrap().bytes().await.unwrap() == writes.concat());
    }

    /// An upload whose completion is never confirmed. It tells when it is aborted.
    #[derive(Debug)]
    struct Unanswered(Box<dyn MultipartUpload>, Arc<tokio::sync::Notify>);

    #[async_trait::async_trait]
    impl MultipartUpload for Unanswered {
        fn put_part(&mut self, data: object_store::PutPayload) -> object_store::UploadPart {
            self.0.put_part(data)
        }

        async fn complete(&mut self) -> object_store::Result<object_store::PutResult> {
            self.0.complete().await.and(Err(object_store::Error::Generic { store: "test", source: "no such upload".into() }))
        }

        async fn abort(&mut self) -> object_store::Result<()> {
            self.1.notify_one();
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_lost_answer_fails_no_upload_and_a_dropped_one_is_aborted() {
        let begun = async || {
            let aborted = Arc::new(tokio::sync::Notify::new());
            let mut upload = Upload::new(Arc::new(InMemory::new()), Path::from("sstable"));
            upload.write(&vec![1; PART_BYTES + 1]).await.unwrap();
            upload.parts = Some(AbortOnDrop::boxed(Box::new(Unanswered(upload.parts.take().unwrap(), aborted.clone()))));
            (upload, aborted)
        };
        assert_eq!(begun().await.0.finish().await.unwrap(), PART_BYTES as u64 + 1);
        let (upload, aborted) = begun().await;
        drop(upload);
        tokio::time::timeout(std::time::Duration::from_secs(10), aborted.notified()).await.unwrap();
    }

    #[tokio::test]
    async fn a_part_that_fails_in_the_background_fails_the_upload() {
        for more_bytes in [0, 1] {
            let (store, path): (SharedStore, _) = (Arc::new(InMemory::new()), Path::from("sstable"));
            let mut upload = Upload::new(store.clone(), path.clone());
            upload.write(&vec![1; PART_BYTES + more_bytes]).await.unwrap();
            upload.in_flight.shutdown().await;
            upload.in_flight.spawn(async { Err(object_store::Error::Generic { store: "test", source: "reset".into() }) });
            assert!(upload.finish().await.is_err());
            assert!(store.head(&path).await.is_err());
        }
    }
}
