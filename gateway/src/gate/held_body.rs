//! Response bodies that hold quota permits, so that a streamed response counts as running until it ends.

use auth::Permit;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A body of known length is already complete, and holds nothing.
pub(super) fn hold_until_end(response: Response, permits: Vec<Permit>) -> Response {
    if permits.is_empty() || response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| Body::new(HeldBody { body, permits }))
}

struct HeldBody {
    body: Body,
    permits: Vec<Permit>,
}

impl HttpBody for HeldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(cx));
        // Released before the client sees the end, so that its next request is admitted.
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.permits.clear();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
