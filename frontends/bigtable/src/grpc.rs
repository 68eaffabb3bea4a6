//! gRPC framing: a request body becomes one encoded message, and encoded messages become a response with trailers.
//!
//! Unlike a generated server, it lets a method admit and inspect a message before that is decoded.

use crate::status;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use common::{Error, Result};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use gateway::frontend::{self, Admission, BodyPermit, Frontend, offload};
use http_body::Frame;
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};
use tonic::Status;

/// Bytes before a message: the compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// The size limit of a request that writes no rows.
const MAX_READ_REQUEST_BYTES: usize = 4 << 20;

/// Buffers of read requests. They are separate from those of writes, so that write overload refuses no read.
static READ_BUDGET: LazyLock<Admission> = LazyLock::new(|| Admission::of(64 << 20).with_uncounted(16 << 10));

/// Receives the message of a call that writes no rows.
pub async fn receive(body: Body) -> Result<Bytes> {
    let (pieces, _room) = frontend::receive(body, &READ_BUDGET, framed_length).await?;
    match framed_length(&pieces) {
        Some(bytes) if bytes > MAX_READ_REQUEST_BYTES => {
            Err(Error::invalid(format!("a request of {bytes} bytes; at most {MAX_READ_REQUEST_BYTES} are allowed: send it in parts")))
        }
        _ => unframe(pieces),
    }
}

/// Receives the message of a write under admission control, and has `check` inspect it.
pub async fn receive_write(frontend: &Frontend, body: Body, check: fn(&[u8]) -> Result<()>) -> Result<(Bytes, BodyPermit)> {
    let (pieces, permit) = frontend::take(body, frontend.admission(), framed_length).await?;
    let bytes = pieces.iter().map(Bytes::len).sum();
    let message = offload(bytes, move || unframe(pieces).and_then(|message| check(&message).map(|()| message))).await?;
    Ok((message, permit))
}

/// The length of a message with its prefix, once that has arrived.
fn framed_length(pieces: &[Bytes]) -> Option<usize> {
    let mut bytes = pieces.iter().flatten().copied().skip(1);
    Some(PREFIX_BYTES + u32::from_be_bytes([bytes.next()?, bytes.next()?, bytes.next()?, bytes.next()?]) as usize)
}

fn unframe(mut pieces: Vec<Bytes>) -> Result<Bytes> {
    let length = framed_length(&pieces);
    let whole = if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() };
    if length != Some(whole.len()) {
        return Err(Error::invalid(format!("the request ends after {} bytes: send one complete gRPC message", whole.len())));
    }
    if whole[0] != 0 {
        return Err(Error::unimplemented("compressed requests are not supported: turn compression off"));
    }
    Ok(whole.slice(PREFIX_BYTES..))
}

/// Decodes a message, whose byte fields then share the buffer.
pub fn decode<M: Message + Default>(message: &Bytes) -> Result<M> {
    M::decode(message.clone()).map_err(undecodable)
}

pub fn undecodable(reason: impl std::fmt::Display) -> Error {
    Error::invalid(format!("the request does not decode: {reason}"))
}

/// Encodes a message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut out = Vec::with_capacity(PREFIX_BYTES + length);
    out.push(0);
    out.extend((length as u32).to_be_bytes());
    message.encode_raw(&mut out);
    out.into()
}

/// A response of one message.
pub fn unary(message: &impl Message) -> Response {
    finished([frame(message)])
}

/// A response of [framed](frame) messages that cannot fail.
pub fn finished(messages: impl IntoIterator<Item = Bytes, IntoIter: Send + 'static>) -> Response {
    streaming(stream::iter(messages.into_iter().map(Ok)).boxed())
}

/// A response of [framed](frame) messages. The first error ends it.
pub fn streaming(messages: BoxStream<'static, Result<Bytes>>) -> Response {
    let mut response = Response::new(Body::new(MessageBody(Some(messages))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// A response without messages.
pub fn failure(error: &Error) -> Response {
    status::of_call(error).into_http()
}

/// Holds `None` after the trailers.
struct MessageBody(Option<BoxStream<'static, Result<Bytes>>>);

impl http_body::Body for MessageBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(messages) = &mut self.0 else { return Poll::Ready(None) };
        let trailers = match ready!(messages.poll_next_unpin(cx)) {
            Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
            Some(Err(error)) => error_trailers(&error),
            None => HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]),
        };
        self.0 = None;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

fn error_trailers(error: &Error) -> HeaderMap {
    let mut headers = failure(error).into_parts().0.headers;
    headers.remove(CONTENT_TYPE);
    headers
}
