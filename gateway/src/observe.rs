//! Middleware that measures and traces each client request, until its response has ended.
//!
//! Spans carry the route template, the method and the status. They carry no keys, SQL text or other user data.

use crate::metrics::{Endpoint, IN_FLIGHT};
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use protocol::rpc::trace_context;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tonic::Code;
use tracing::Span;
use tracing::field::Empty;

/// Probes and scrapes are frequent and fast, so they would distort latencies and error rates.
const UNOBSERVED: [&str; 3] = ["/healthz", "/readyz", "/metrics"];
/// The status of a request whose client left before the response began, as in nginx.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// Has `handler` serve `request`. It must run inside the router, which names the matched route.
pub async fn observe<F: Future<Output = Response>>(request: Request, handler: impl FnOnce(Request) -> F) -> Response {
    let template = request.extensions().get::<MatchedPath>().cloned();
    observe_route(template.as_ref().map(MatchedPath::as_str), request, handler).await
}

/// As [`observe`], for a request that has matched the route `template`.
pub async fn observe_route<F>(template: Option<&str>, request: Request, handler: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    let Some(mut exchange) = Exchange::begin(template, &request) else { return handler(request).await };
    let response = trace_context::in_span(&exchange.span, pin!(handler(request))).await;
    // A gRPC call that fails at once has its status in the headers.
    let is_grpc = response.headers().get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
    exchange.status = is_grpc.then(|| grpc_status(response.headers())).flatten().unwrap_or(response.status().as_u16());
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| Body::new(ObservedBody { body, exchange: Some(exchange) }))
}

fn grpc_status(headers: &HeaderMap) -> Option<u16> {
    headers.get("grpc-status").map(|code| http_equivalent(Code::from_bytes(code.as_bytes())))
}

/// The mapping of `google.rpc.Code`.
fn http_equivalent(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Cancelled => CLIENT_CLOSED_REQUEST,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    }
}

/// A request in flight. It is recorded when dropped.
pub struct Exchange {
    endpoint: &'static Endpoint,
    began: Instant,
    pub span: Span,
    pub status: u16,
}

impl Exchange {
    fn begin(template: Option<&str>, request: &Request) -> Option<Self> {
        if template.is_some_and(|template| UNOBSERVED.contains(&template)) {
            return None;
        }
        let exchange = Self::of(Endpoint::of(template, request.method()));
        trace_context::set_parent(&exchange.span, request.headers());
        Some(exchange)
    }

    pub fn of(endpoint: &'static Endpoint) -> Self {
        let span = tracing::debug_span!(
            target: "stele_trace",
            "request",
            otel.name = format!("{} {}", endpoint.method, endpoint.route).as_str(),
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = endpoint.method,
            http.route = endpoint.route,
            http.response.status_code = Empty
        );
        IN_FLIGHT.inc();
        Self { endpoint, began: Instant::now(), span, status: CLIENT_CLOSED_REQUEST }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        IN_FLIGHT.dec();
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        self.endpoint.record(status, self.began.elapsed());
        if self.span.is_disabled() {
            return;
        }
        // An exported span ends when it was last exited.
        let _entered = self.span.enter();
        self.span.record("http.response.status_code", i64::from(self.status));
        if status.is_server_error() {
            self.span.record("otel.status_code", "error");
        }
    }
}

/// A streamed response that is produced in its request's span.
struct ObservedBody {
    body: Body,
    exchange: Option<Exchange>,
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, exchange } = self.get_mut();
        let frame = {
            let _entered = exchange.as_ref().map(|exchange| exchange.span.enter());
            ready!(Pin::new(body).poll_frame(cx))
        };
        if let Some(Ok(frame)) = &frame
            && let Some(status) = frame.trailers_ref().and_then(grpc_status)
            && let Some(mut ended) = exchange.take()
        {
            ended.status = status;
        }
        if !matches!(frame, Some(Ok(_)))
            && let Some(ended) = exchange.take()
            && frame.is_some()
        {
            // The status has been sent already, so only the span shows that the response was cut off.
            ended.span.record("otel.status_code", "error");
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

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::http::Method;
    use axum::middleware::{Next, from_fn};
    use axum::routing::get;
    use futures::FutureExt;
    use tower::ServiceExt;

    async fn observed(request: Request, next: Next) -> Response {
        observe(request, |request| next.run(request)).await
    }

    async fn call(method: &str, path: &str) -> Response {
        let router: Router = Router::new()
            .route("/test/rows/{key}", get(async || "row"))
            .route("/test/stream", get(async || Body::from_stream(futures::stream::iter([Ok::<_, std::io::Error>("row")]))))
            .route("/test/stuck", get(async || std::future::pending::<()>().await))
            .route("/test/grpc", get(async || tonic::Status::not_found("no table").into_http::<Body>()))
            .route("/healthz", get(async || "ok"))
            .layer(from_fn(observed));
        router.oneshot(axum::http::Request::builder().method(method).uri(path).body(Body::empty()).unwrap()).await.unwrap()
    }

    fn count(template: &str, method: &str, status: u16) -> u64 {
        Endpoint::of(Some(template), &method.parse::<Method>().unwrap()).counter(StatusCode::from_u16(status).unwrap()).get()
    }

    #[tokio::test]
    async fn labels_never_come_from_the_request() {
        for (method, path) in [("GET", "/test/rows/secret"), ("SECRET", "/test/rows/a"), ("GET", "/secret"), ("GET", "/healthz")] {
            call(method, path).await;
        }
        assert_eq!([count("/test/rows/{key}", "GET", 200), count("/test/rows/{key}", "UNKNOWN", 405)], [1, 1]);
        let text = common::metrics::encode();
        assert!(!text.to_lowercase().contains("secret") && !text.contains("/healthz"), "{text}");
    }

    #[tokio::test]
    async fn a_streamed_response_is_counted_at_its_end() {
        let body = call("GET", "/test/stream").await.into_body();
        assert_eq!(count("/test/stream", "GET", 200), 0);
        assert_eq!(axum::body::to_bytes(body, 100).await.unwrap(), "row");
        assert_eq!(count("/test/stream", "GET", 200), 1);
    }

    #[tokio::test]
    async fn abandoned_requests_and_grpc_failures_get_an_http_status() {
        assert!(call("GET", "/test/stuck").now_or_never().is_none());
        call("GET", "/test/grpc").await;
        assert_eq!([count("/test/stuck", "GET", 499), count("/test/grpc", "GET", 404)], [1, 1]);
    }
}
