//! Passes a request through the access gate, and renders a refusal in the route's protocol.

use super::problem::ApiError;
use crate::gate::Gate;
use crate::grpc;
use crate::timeseries::Api;
use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use common::{Error, ErrorKind};
use futures::TryFutureExt;
use std::sync::Arc;

/// Has `handler` serve a request of the route `template`, if an enforced `gate` admits it.
pub(super) fn serve<F: Future<Output = Response>>(
    gate: &Arc<Gate>,
    template: Option<&str>,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> impl Future<Output = Response> {
    gate.serve(template, request, handler).unwrap_or_else(move |error| refusal(gate, template, error))
}

pub(super) fn refusal(gate: &Gate, template: Option<&str>, error: Error) -> Response {
    if let Some(status) = template.and_then(|template| grpc::refusal(template, &error)) {
        return status.into_http();
    }
    let challenge = (error.kind == ErrorKind::Unauthenticated).then(|| [(WWW_AUTHENTICATE, gate.challenge(template))]);
    match template.and_then(Api::of) {
        Some(api) => (challenge, api.failure(&error)).into_response(),
        None => (challenge, ApiError(error)).into_response(),
    }
}
