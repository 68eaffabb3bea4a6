//! Client connections: serves HTTP/1.1, HTTP/2 and gRPC on one port, with or without TLS.
//!
//! Each connection has a watchdog that closes it when its client is too slow. Closing a connection drops its handlers and
//! responses.
//!
//! The modules are:
//!
//! - `activity` tracks the state of one connection.
//! - `socket` and `bodies` report I/O progress to that state.
//! - `registry` bounds the number of connections and evicts waiting ones.
//! - `repoll` keeps a connection that wakes itself on its thread.

mod activity;
mod bodies;
#[cfg(test)]
mod limits_tests;
mod registry;
mod repoll;
mod socket;

use crate::rest::late_error::LateErrors;
use crate::rest::{ApiError, Routes, Session};
use activity::{Activity, Timeouts};
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Version};
use axum::response::{IntoResponse, Response};
use axum::serve::Listener;
use bodies::{RequestBody, ResponseBody};
use bytes::Bytes;
use common::Error;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use protocol::rpc::caller_check::{TLS_REQUIRED, is_probe};
use protocol::rpc::channel::{MAX_FRAME_BYTES, MAX_HEADER_LIST_BYTES};
use registry::{Registration, Registry};
use repoll::Repoll;
use socket::Socket;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tls::{Accepted, Caller, CallerSlot};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Concurrent requests per HTTP/2 connection. Further requests would queue in the client, which cannot tell that from a slow
/// gateway. Their memory is bounded separately, by the connection window and by admission control.
const MAX_CONCURRENT_STREAMS: u32 = 10_000;
/// Bytes of bodies that a connection of HTTP/2 may have sent and nobody has read yet. Many times what one request may have, or a few that
/// are not read for now would hold up all others; and far above what comes until a busy gateway turns to the connection again, or senders
/// would wait for that instead of being refused.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// Open connections at most, if the open-file limit allows twice as many.
const MAX_CONNECTIONS: u64 = 10_000;
/// Concurrent requests that every connection may have, whatever the others do.
const OWN_REQUESTS: usize = 8;
/// Concurrent requests beyond [`OWN_REQUESTS`], over all connections.
const SHARED_REQUESTS: usize = 30_000;
/// The idle timeout is above that of common client pools and load balancers (60 to 90 s), so that they close first.
const TIMEOUTS: Timeouts = Timeouts { header: Duration::from_secs(20), idle: Duration::from_secs(120), send: Duration::from_secs(60) };
/// How often a watchdog checks its connection.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
struct Limits {
    connections: usize,
    shared_requests: usize,
    timeouts: Timeouts,
}

/// What all connections share.
struct Shared {
    routes: Routes,
    request_slots: Arc<Semaphore>,
    timeouts: Timeouts,
    stop: CancellationToken,
}

/// What the requests of one connection share. They count references here, so that connections contend for no cache line.
struct Client {
    shared: Arc<Shared>,
    activity: Arc<Activity>,
    caller: CallerSlot,
    session: Session,
}

/// Serves all who connect. Told to stop it takes no more connections and requests, and ends when those under way have.
pub(crate) async fn serve(listener: TcpListener, routes: impl Into<Routes>, stop: CancellationToken) {
    // The other half of the open files is left to storage and to connections within the cluster.
    let connections = rlimit::Resource::NOFILE.get_soft().map_or(MAX_CONNECTIONS, |files| (files / 2).clamp(1, MAX_CONNECTIONS));
    let limits = Limits { connections: connections as usize, shared_requests: SHARED_REQUESTS, timeouts: TIMEOUTS };
    serve_within(listener, routes, stop, limits).await;
}

async fn serve_within(mut listener: TcpListener, routes: impl Into<Routes>, stop: CancellationToken, limits: Limits) {
    let routes: Routes = routes.into();
    let (open, registry) = (TaskTracker::new(), Registry::new(limits.connections));
    let shared =
        Arc::new(Shared { routes, request_slots: Arc::new(Semaphore::new(limits.shared_requests)), timeouts: limits.timeouts, stop });
    for id in 0.. {
        let accepting = async { (Listener::accept(&mut listener).await.0, registry.admit(id).await) };
        let Some((stream, registration)) = shared.stop.run_until_cancelled(accepting).await else { break };
        open.spawn(connection(stream, registration, shared.clone()));
    }
    drop(listener);
    open.close();
    open.wait().await;
}

async fn connection(stream: TcpStream, registration: Registration, shared: Arc<Shared>) {
    // An answer of several small pieces must not wait for its first one to be confirmed. A socket that refuses is slower.
    let _ = stream.set_nodelay(true);
    let session = shared.routes.session(|| stream.peer_addr().ok());
    let stream = Accepted::new(stream);
    let client = Arc::new(Client { shared: shared.clone(), activity: registration.activity.clone(), caller: stream.caller(), session });
    let socket = Socket::new(stream, registration.activity.clone());
    let mut http = Builder::new(TokioExecutor::new());
    http.http2()
        .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(MAX_HEADER_LIST_BYTES)
        .max_frame_size(MAX_FRAME_BYTES);
    let service = tower::service_fn(move |request: axum::http::Request<_>| respond(request.map(into_body), client.clone()));
    let mut serving = pin!(http.serve_connection(TokioIo::new(socket.clone()), TowerToHyperService::new(service)));
    let repoll = Repoll::new();
    // The first alarm begins a graceful shutdown, which tells an HTTP/2 client to reconnect. The second one closes the socket.
    for is_closing in [false, true] {
        // The set polls the alarms only when one of them is woken. They take locks that all connections share.
        let mut alarms = FuturesUnordered::new();
        alarms.push(next_alarm(&socket, &registration, &shared, is_closing));
        tokio::select! {
            biased;
            ended = poll_fn(|cx| repoll.poll(serving.as_mut(), cx)) => {
                return ended.unwrap_or_else(|e| tracing::trace!(error = %e, "a connection broke off"));
            }
            alarm = alarms.next() => if matches!(alarm, Some(Alarm::Disconnected | Alarm::Evicted)) { return },
        }
        serving.as_mut().graceful_shutdown();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Alarm {
    Disconnected,
    Evicted,
    TimedOut,
    Stopping,
}

async fn next_alarm(socket: &Socket, registration: &Registration, shared: &Shared, is_closing: bool) -> Alarm {
    tokio::select! {
        biased;
        () = registration.evicted.cancelled() => Alarm::Evicted,
        alarm = watchdog(socket, &registration.activity, &shared.timeouts) => alarm,
        () = shared.stop.cancelled(), if !is_closing => Alarm::Stopping,
    }
}

async fn watchdog(socket: &Socket, activity: &Activity, timeouts: &Timeouts) -> Alarm {
    loop {
        tokio::time::sleep(WATCHDOG_INTERVAL).await;
        if socket.is_closed() {
            return Alarm::Disconnected;
        }
        if activity.has_timed_out(timeouts) {
            return Alarm::TimedOut;
        }
    }
}

/// A request without a body allocates nothing for it.
fn into_body<B>(body: B) -> Body
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    if body.is_end_stream() { Body::empty() } else { Body::new(body) }
}

async fn respond(request: Request, client: Arc<Client>) -> Result<Response<ResponseBody>, Infallible> {
    let Client { shared, activity, caller, session } = &*client;
    let open = Arc::new(activity.begin_request());
    let slot = (activity.requests() > OWN_REQUESTS).then(|| shared.request_slots.clone().try_acquire_owned()).transpose();
    if slot.is_err() {
        crate::metrics::count_unrouted_rejection();
    }
    let (version, request) = (request.version(), request.map(|body| RequestBody::wrap(body, &open)));
    let lacks_tls = caller.get() == Caller::Plaintext && tls::serves_https() && !is_probe(request.uri().path());
    let late_errors = LateErrors::of_request(request.headers());
    let mut response = match slot {
        Ok(_) if lacks_tls => ApiError(Error::invalid(TLS_REQUIRED)).into_response(),
        Ok(_) => shared.routes.respond(request, session).await,
        Err(_) => ApiError(Error::exhausted("this gateway has too many concurrent requests: send fewer at a time", Duration::from_secs(1)))
            .into_response(),
    };
    // Hyper closes an HTTP/1 connection whose request body is left unread. Unless it is told, the client loses its next request.
    if version < Version::HTTP_2 && !open.is_body_read() {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(late_errors.report_in(response).map(|body| ResponseBody::new(body, open, slot.ok().flatten())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::routing::post;
    use std::sync::Arc;
    use std::time::Duration;
    use tokio::sync::Notify;
    use tokio_util::task::AbortOnDropHandle;
    use tonic::transport::Channel;
    use tower::ServiceExt;

    #[tokio::test]
    async fn a_body_that_nobody_reads_yet_holds_up_no_other_of_its_connection() {
        let begun = Arc::new(Notify::new());
        let begins = begun.clone();
        let waiting = move |body: Body| async move {
            begins.notify_one();
            std::future::pending::<()>().await;
            drop(body);
        };
        let reading = |body: Bytes| async move { body.len().to_string() };
        let router = Router::new().route("/waiting", post(waiting)).route("/reading", post(reading));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _serving = AbortOnDropHandle::new(tokio::spawn(serve(listener, router, CancellationToken::new())));

        let channel = Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
        let call = |path: &str, bytes: usize| {
            let body = tonic::body::Body::new(Body::from(vec![0_u8; bytes]));
            channel.clone().oneshot(axum::http::Request::post(path).body(body).unwrap())
        };
        let _waiting = AbortOnDropHandle::new(tokio::spawn(call("/waiting", 2 << 20)));
        begun.notified().await;
        let answered = tokio::time::timeout(Duration::from_secs(60), call("/reading", 100 << 10)).await;
        assert_eq!(answered.expect("an answer in time").unwrap().status(), 200);
    }
}
