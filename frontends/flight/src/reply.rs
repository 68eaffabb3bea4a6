//! gRPC responses: a stream of messages, and a status at its end.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use futures::{Stream, TryStreamExt, stream};
use gateway::frontend::{grpc, is_cancellation};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBody, SingleMessageCompressionOverride};
use tonic_prost::ProstEncoder;

pub fn streamed<M: Message + 'static>(messages: impl Stream<Item = Result<M>> + Send + 'static) -> Response {
    let (encoder, messages) = (ProstEncoder::<M>::new(BufferSettings::default()), messages.map_err(|e| status(&e)));
    let body = EncodeBody::new_server(encoder, messages, None, SingleMessageCompressionOverride::default(), None);
    ([(CONTENT_TYPE, "application/grpc")], Body::new(body)).into_response()
}

pub fn all<M: Message + 'static>(messages: Vec<M>) -> Response {
    streamed(stream::iter(messages.into_iter().map(Ok)))
}

pub fn one<M: Message + 'static>(message: M) -> Response {
    all(vec![message])
}

pub fn failure(error: &Error) -> Response {
    status(error).into_http()
}

fn status(error: &Error) -> Status {
    if is_cancellation(error) { Status::cancelled("the query was cancelled") } else { grpc::status(error) }
}
