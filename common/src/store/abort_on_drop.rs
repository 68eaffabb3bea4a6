//! Cleanup of multipart uploads whose writer is cancelled. Their stored parts would cost money, and could keep erased rows.

use async_trait::async_trait;
use object_store::{MultipartUpload, PutPayload, PutResult, Result, UploadPart};

/// An upload that is aborted in the background if it is dropped before its end.
#[derive(Debug)]
pub struct AbortOnDrop {
    /// `None` only during the drop.
    inner: Option<Box<dyn MultipartUpload>>,
    has_ended: bool,
}

impl AbortOnDrop {
    /// Guards an upload that has just begun.
    #[must_use]
    pub fn boxed(inner: Box<dyn MultipartUpload>) -> Box<dyn MultipartUpload> {
        Box::new(Self { inner: Some(inner), has_ended: false })
    }

    fn inner(&mut self) -> &mut Box<dyn MultipartUpload> {
        self.inner.as_mut().expect("only the drop takes the upload")
    }
}

#[async_trait]
impl MultipartUpload for AbortOnDrop {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.inner().put_part(data)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let result = self.inner().complete().await;
        self.has_ended = result.is_ok();
        result
    }

    async fn abort(&mut self) -> Result<()> {
        let result = self.inner().abort().await;
        self.has_ended = true;
        result
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some((mut inner, runtime)) = self.inner.take().filter(|_| !self.has_ended).zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(async move { inner.abort().await });
        }
    }
}
