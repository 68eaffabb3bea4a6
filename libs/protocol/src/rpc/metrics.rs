//! Metrics and spans of served RPCs, over the network and within a process.
//!
//! A [`Call`] begins with a request and ends with the response, or with the end of the response stream.

use super::trace_context;
use bytes::Bytes;
use common::metrics::{Counter, Counters, Histogram, LATENCY_BUCKETS, counters, histograms};
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderName, Request, Response};
use tonic::{Code, Status};
use tracing::Span;
use tracing::field::Empty;

/// When a call ends for the metrics.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// With its response.
    Unary,
    /// With the end of its response stream.
    Stream,
    /// Once it is opened. It may last as long as its caller does, so it has no latency.
    Session,
}

/// When a call gets a span.
#[derive(Clone, Copy)]
enum Traced {
    Always,
    /// Only as part of the caller's trace, because background tasks make such calls all the time.
    WithParent,
    Never,
}

/// The path of each method. The last entry stands for all unknown paths.
const METHODS: [(&str, Shape, Traced); 35] = [
    ("/stele.v1.Tablets/Read", Shape::Stream, Traced::Always),
    ("/stele.v1.Tablets/Select", Shape::Stream, Traced::Always),
    ("/stele.v1.Tablets/WriteSamples", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Write", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/WriteTablets", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/DeleteRange", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Transact", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Conditional", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/ReadPage", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Scan", Shape::Stream, Traced::Always),
    ("/stele.v1.Tablets/Changes", Shape::Stream, Traced::Always),
    ("/stele.v1.Tablets/ChangedTimes", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/ChangeLog", Shape::Unary, Traced::Never),
    ("/stele.v1.Tablets/RowDiff", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Stage", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Apply", Shape::Unary, Traced::Always),
    ("/stele.v1.Tablets/Poll", Shape::Unary, Traced::WithParent),
    ("/stele.v1.Tablets/Status", Shape::Unary, Traced::WithParent),
    ("/stele.v1.Tablets/Purge", Shape::Unary, Traced::WithParent),
    ("/stele.v1.Tablets/Survey", Shape::Stream, Traced::WithParent),
    ("/stele.v1.Tablets/Probe", Shape::Unary, Traced::Never),
    ("/stele.v1.Tablets/Replicate", Shape::Unary, Traced::Never),
    ("/stele.v1.Tablets/Follow", Shape::Session, Traced::Never),
    ("/stele.v1.Tablets/Persist", Shape::Unary, Traced::WithParent),
    ("/stele.v1.Master/Submit", Shape::Unary, Traced::WithParent),
    ("/stele.v1.Master/Heartbeat", Shape::Session, Traced::Never),
    ("/stele.v1.Master/Watch", Shape::Session, Traced::Never),
    ("/stele.v1.Raft/Append", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/Vote", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/Snapshot", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/Elect", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/LogFormat", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/Links", Shape::Unary, Traced::Never),
    ("/stele.v1.Raft/SeesMark", Shape::Unary, Traced::Never),
    ("/other", Shape::Session, Traced::Never),
];

/// The positions of `Read` and `Write` in [`METHODS`].
const READ: usize = 0;
const WRITE: usize = 3;

/// The names of the gRPC codes, by number.
const CODES: [&str; 17] = [
    "ok",
    "cancelled",
    "unknown",
    "invalid_argument",
    "deadline_exceeded",
    "not_found",
    "already_exists",
    "permission_denied",
    "resource_exhausted",
    "failed_precondition",
    "aborted",
    "out_of_range",
    "unimplemented",
    "internal",
    "unavailable",
    "data_loss",
    "unauthenticated",
];

/// A method with its series, which are looked up once.
struct Method {
    path: &'static str,
    name: &'static str,
    shape: Shape,
    traced: Traced,
    succeeded: Counter,
    duration: Option<Histogram>,
}

static REQUESTS: LazyLock<Counters<2>> = LazyLock::new(|| counters("stele_rpc_requests", "RPCs served, by method and gRPC code"));

static SERIES: LazyLock<[Method; METHODS.len()]> = LazyLock::new(|| {
    let durations = histograms::<1>("stele_rpc_request_duration_seconds", "Time to serve an RPC and its response stream", LATENCY_BUCKETS);
    METHODS.map(|(path, shape, traced)| {
        let name = path.rsplit('/').next().unwrap_or(path);
        let counter = |code: &'static str| REQUESTS.get_or_create_owned(&[("method", name), ("code", code)]);
        counter("unavailable");
        counter("internal");
        let duration = (shape != Shape::Session).then(|| durations.get_or_create_owned(&[("method", name)]));
        Method { path, name, shape, traced, succeeded: counter("ok"), duration }
    })
});

/// Creates the known series with the value 0.
pub(super) fn register() {
    LazyLock::force(&SERIES);
}

/// An RPC that is being served. It is recorded when dropped, as `cancelled` if it has had no result yet.
pub(super) struct Call {
    method: &'static Method,
    began: Instant,
    span: Span,
    code: Code,
}

impl Call {
    pub(super) fn begin(request: &Request<Body>) -> Self {
        let methods: &'static [Method; METHODS.len()] = &SERIES;
        let path = request.uri().path();
        let method = methods.iter().find(|method| method.path == path).unwrap_or(&methods[METHODS.len() - 1]);
        Self { method, began: Instant::now(), span: span(method, request.headers()), code: Code::Cancelled }
    }

    /// A `Read` within this process. Its span is a child of the current one.
    pub(super) fn local_read() -> Self {
        Self::local(READ)
    }

    /// The same for a `Write`.
    pub(super) fn local_write() -> Self {
        Self::local(WRITE)
    }

    fn local(position: usize) -> Self {
        let methods: &'static [Method; METHODS.len()] = &SERIES;
        let method = &methods[position];
        Self { method, began: Instant::now(), span: span(method, &HeaderMap::new()), code: Code::Cancelled }
    }

    /// Runs `handler` in the call's span, and ends the call with its result.
    pub(super) async fn run<T>(self, handler: impl Future<Output = common::Result<T>>) -> common::Result<T> {
        let result = trace_context::in_span(&self.span, pin!(handler)).await;
        self.end(result.as_ref().map_or_else(|e| Code::from(e.kind.row().grpc), |_| Code::Ok));
        result
    }

    /// Runs the handler in the call's span, and follows its response to the end.
    pub(super) async fn observe<E>(self, handler: impl Future<Output = Result<Response<Body>, E>>) -> Result<Response<Body>, E> {
        let response = match trace_context::in_span(&self.span, pin!(handler)).await {
            Ok(response) => response,
            Err(e) => {
                self.end(Code::Internal);
                return Err(e);
            }
        };
        // A call that fails before its first message has its code in the headers.
        match code_in(response.headers()) {
            None if self.method.shape == Shape::Stream => Ok(response.map(|body| Body::new(ObservedBody { body, call: Some(self) }))),
            code => {
                self.end(code.unwrap_or(Code::Ok));
                Ok(response)
            }
        }
    }

    fn end(mut self, code: Code) {
        self.code = code;
        drop(self);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let code = CODES.get(self.code as usize).copied().unwrap_or("unknown");
        if self.code == Code::Ok {
            self.method.succeeded.inc();
        } else {
            REQUESTS.get_or_create(&[("method", self.method.name), ("code", code)]).inc();
        }
        if let Some(duration) = &self.method.duration {
            duration.observe(self.began.elapsed().as_secs_f64());
        }
        if self.span.is_disabled() {
            return;
        }
        // An exported span ends when it was last exited.
        let _entered = self.span.enter();
        self.span.record("rpc.status", code);
        if matches!(self.code, Code::Unknown | Code::DeadlineExceeded | Code::Internal | Code::Unavailable | Code::DataLoss) {
            self.span.record("otel.status_code", "error");
        }
    }
}

fn span(method: &Method, headers: &HeaderMap) -> Span {
    let is_traced = match method.traced {
        Traced::Always => true,
        Traced::WithParent => trace_context::has_parent(headers),
        Traced::Never => false,
    };
    if !is_traced {
        return Span::none();
    }
    let span = tracing::debug_span!(
        target: "stele_trace",
        "rpc",
        otel.name = method.path.trim_start_matches('/'),
        otel.kind = "server",
        otel.status_code = Empty,
        rpc.system = "grpc",
        rpc.method = method.name,
        rpc.status = Empty
    );
    trace_context::set_parent(&span, headers);
    span
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(const { HeaderName::from_static("grpc-status") }).map(|code| Code::from_bytes(code.as_bytes()))
}

/// A response stream that is polled in its call's span, and that ends the call with its trailers.
struct ObservedBody {
    body: Body,
    call: Option<Call>,
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, call } = self.get_mut();
        let frame = {
            let _entered = call.as_ref().map(|call| call.span.enter());
            ready!(Pin::new(body).poll_frame(cx))
        };
        let code = match &frame {
            Some(Ok(frame)) => frame.trailers_ref().map(|trailers| code_in(trailers).unwrap_or(Code::Unknown)),
            Some(Err(status)) => Some(status.code()),
            None => Some(Code::Ok),
        };
        if let Some(code) = code {
            if let Some(ended) = call.take() {
                ended.end(code);
            }
        } else if let Some(open) = call {
            // A caller that has the rows it needs drops the stream before its end.
            open.code = Code::Ok;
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

    #[test]
    fn local_calls_count_as_their_rpcs() {
        assert_eq!([READ, WRITE].map(|position| METHODS[position].0), ["/stele.v1.Tablets/Read", "/stele.v1.Tablets/Write"]);
    }
    use std::convert::Infallible;

    #[test]
    fn a_local_read_counts_as_the_read_method() {
        assert_eq!(METHODS[READ].0, "/stele.v1.Tablets/Read");
    }

    /// A response stream that has only trailers.
    struct Trailers(Option<HeaderMap>);

    impl HttpBody for Trailers {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.take().map(|trailers| Ok(Frame::trailers(trailers))))
        }
    }

    fn count(method: &'static str, code: &'static str) -> u64 {
        REQUESTS.get_or_create(&[("method", method), ("code", code)]).get()
    }

    async fn serve(path: &str, response: Response<Body>) -> Body {
        let call = Call::begin(&Request::post(path).body(Body::empty()).unwrap());
        call.observe(std::future::ready(Ok::<_, Infallible>(response))).await.unwrap().into_body()
    }

    fn failing_stream() -> Response<Body> {
        let trailers = Status::data_loss("damaged").into_http::<()>().into_parts().0.headers;
        Response::new(Body::new(Trailers(Some(trailers))))
    }

    #[test]
    fn every_generated_method_is_listed() {
        let routes = include_str!("../../build.rs").lines().filter(|line| line.trim_start().starts_with("Rpc(\""));
        let routes: Vec<_> = routes.filter_map(|line| line.split('"').nth(3)).collect();
        assert_eq!(routes.len(), METHODS.len() - 1);
        for route in routes {
            assert!(SERIES.iter().any(|method| method.name == route), "add {route} to METHODS");
        }
    }

    #[tokio::test]
    async fn a_stream_is_counted_at_its_end_with_the_code_of_its_trailers() {
        let mut body = serve("/stele.v1.Tablets/Scan", failing_stream()).await;
        assert_eq!(count("Scan", "data_loss"), 0);
        std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await.unwrap().unwrap();
        drop(body);
        drop(serve("/stele.v1.Tablets/Scan", failing_stream()).await);
        assert_eq!([count("Scan", "data_loss"), count("Scan", "cancelled"), count("Scan", "ok")], [1, 1, 0]);
    }

    #[tokio::test]
    async fn a_stream_that_is_dropped_after_a_message_has_succeeded() {
        let mut body = serve("/stele.v1.Tablets/Read", Response::new(Body::new("a row".to_owned()))).await;
        std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await.unwrap().unwrap();
        drop(body);
        assert_eq!([count("Read", "ok"), count("Read", "cancelled")], [1, 0]);
    }

    #[tokio::test]
    async fn sessions_have_no_latency_and_unknown_paths_share_one_label() {
        let _open = serve("/stele.v1.Master/Watch", failing_stream()).await;
        serve("/stele.v1.Tablets/Secret", Status::unimplemented("no").into_http()).await;
        assert_eq!([count("Watch", "ok"), count("other", "unimplemented")], [1, 1]);
        let text = common::metrics::encode();
        assert!(!text.contains("Secret") && !text.contains("seconds_count{method=\"Watch\"}"), "{text}");
    }
}
