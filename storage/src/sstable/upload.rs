//! Streaming upload: puts a small object in one request, and a large one in parts.
//!
//! One part is in flight while the writer fills the next, so encoding does not wait for the store.

use common::store::{SharedStore, failed};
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
            none => none.insert(self.store.put_multipart(&self.path).await.map_err(|e| failed("create", &self.path, &e))?),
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
            self.store.put(&self.path, self.buffer.freeze()).await.map_err(|e| failed("create", &self.path, &e))?;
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
        parts.complete().await.map(drop).map_err(|e| failed("create", &self.path, &e))
    }

    /// Gives up; parts that were sent are removed as far as the store allows.
    pub(super) async fn abort(mut self) {
        self.in_flight.shutdown().await;
        if let Some(parts) = &mut self.parts {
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
