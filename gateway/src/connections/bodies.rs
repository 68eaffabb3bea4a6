//! Request and response bodies that report their progress to the connection.

use super::activity::{OpenRequest, Phase};
use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// Responses are handed over in chunks of at most this size, so that a slow reader of a large response shows progress.
const CHUNK_BYTES: usize = 256 << 10;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A request body that reports its end.
pub struct RequestBody {
    body: Body,
    request: Weak<OpenRequest>,
}

impl RequestBody {
    /// Wraps the body of `request`. An empty body has ended already, and needs no wrapper.
    pub fn wrap(body: Body, request: &Arc<OpenRequest>) -> Body {
        if body.is_end_stream() {
            request.end_upload(true);
            return body;
        }
        Body::new(Self { body, request: Arc::downgrade(request) })
    }

    /// Only the first call counts.
    fn end(&mut self, is_complete: bool) {
        if let Some(request) = std::mem::take(&mut self.request).upgrade() {
            request.end_upload(is_complete);
        }
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.end(true);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.end(false);
    }
}

/// A response body that keeps its request open. Hyper polls it only when the client has accepted earlier chunks.
pub struct ResponseBody {
    body: Body,
    /// The part of the last data frame that is not handed over yet.
    rest: Bytes,
    request: Arc<OpenRequest>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl ResponseBody {
    /// Wraps the response to `request`, and holds `slot` until the response ends.
    pub fn new(body: Body, request: Arc<OpenRequest>, slot: Option<OwnedSemaphorePermit>) -> Self {
        request.enter(Phase::Sending(Instant::now()));
        Self { body, rest: Bytes::new(), request, _slot: slot }
    }

    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Polled {
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)?) else { return Poll::Ready(None) };
            match frame.into_data() {
                Ok(data) => self.rest = data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(self.rest.len().min(CHUNK_BYTES))))))
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let polled = self.poll_chunk(cx);
        self.request.enter(if polled.is_pending() { Phase::Computing } else { Phase::Sending(Instant::now()) });
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint().exact().map_or_else(SizeHint::default, |bytes| SizeHint::with_exact(bytes + self.rest.len() as u64))
    }
}
