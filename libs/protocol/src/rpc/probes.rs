//! Health probes and Prometheus scrapes: `/healthz`, `/readyz` and `/metrics`.
//!
//! Masters and tablet servers answer them on their RPC port. [`serve`] gives a port to a process that has no other.

use super::net::{Io, Net, Tcp};
use super::readiness::SharedReadiness;
use super::{caller_check, version};
use common::grpc_status::not_executed;
use common::{Error, Result, metrics};
use futures::future::{BoxFuture, Fuse, FusedFuture};
use futures::{FutureExt, StreamExt};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, StatusCode, header};
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower::Service;

/// How long a connection may stay open after the server was told to stop.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A running probe server. It stops when dropped.
#[derive(Debug)]
pub struct ProbeServer {
    address: SocketAddr,
    /// Dropping it stops the server.
    _running: watch::Sender<()>,
}

impl ProbeServer {
    /// The address that it listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }
}

/// Serves the three paths over HTTP/1.1 and HTTP/2. Responses name no cluster. A gRPC call fails as unavailable and not executed.
///
/// # Errors
/// `Unavailable` if the address cannot be bound.
pub async fn serve(listen: SocketAddr, readiness: SharedReadiness) -> Result<ProbeServer> {
    let listening = Tcp.listen(listen).await.map_err(|e| Error::unavailable(format!("cannot listen on {listen}: {e}")))?;
    let (running, stop) = watch::channel(());
    let signal = stopped(stop.clone());
    let incoming = listening.incoming.map(move |io| io.map(|io| Connection::wrap(io, stop.clone()))).boxed();
    tokio::spawn(Server::builder().accept_http1(true).serve_with_incoming_shutdown(Probes(readiness), incoming, signal));
    Ok(ProbeServer { address: listening.address, _running: running })
}

async fn stopped(mut stop: watch::Receiver<()>) {
    // Nothing is ever sent, so this returns when the sender is dropped.
    let _ = stop.changed().await;
}

/// The response to a request, if it is for one of the three paths.
pub(super) fn answer(request: &Request<Body>, readiness: &SharedReadiness) -> Option<BoxFuture<'static, Response<Body>>> {
    match request.uri().path() {
        "/healthz" => Some(async { text(StatusCode::OK, "ok") }.boxed()),
        "/readyz" => Some(ready(readiness.clone(), caller_check::may_see_details(request)).boxed()),
        "/metrics" => {
            let refusal = caller_check::reject(request);
            Some(async { refusal.unwrap_or_else(|| respond(StatusCode::OK, metrics::CONTENT_TYPE, metrics::encode())) }.boxed())
        }
        _ => None,
    }
}

/// The response to any other request that is not a gRPC call.
pub(super) fn not_found() -> Response<Body> {
    text(StatusCode::NOT_FOUND, "this port serves only /healthz, /readyz and /metrics")
}

async fn ready(readiness: SharedReadiness, gives_reason: bool) -> Response<Body> {
    match readiness.check().await {
        Ok(()) => text(StatusCode::OK, "ready"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, if gives_reason { &reason.message } else { "not ready" }),
    }
}

fn text(status: StatusCode, line: &str) -> Response<Body> {
    respond(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(Body::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The service of a [`ProbeServer`].
#[derive(Clone)]
struct Probes(SharedReadiness);

impl Service<Request<Body>> for Probes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if let Some(response) = answer(&request, &self.0) {
            return response.map(Ok).boxed();
        }
        if let Some(refusal) = caller_check::reject(&request) {
            return std::future::ready(Ok(refusal)).boxed();
        }
        let mut response = if caller_check::is_grpc(&request) {
            not_executed(Error::unavailable("the process at this address is still starting, or serves no RPC calls")).into_http()
        } else {
            not_found()
        };
        version::stamp(response.headers_mut());
        std::future::ready(Ok(response)).boxed()
    }
}

/// A connection that fails [`CLOSE_TIMEOUT`] after the stop signal, so that an unresponsive client cannot delay a shutdown.
struct Connection {
    io: Io,
    deadline: Fuse<BoxFuture<'static, ()>>,
}

impl Connection {
    fn wrap(io: Io, stop: watch::Receiver<()>) -> Io {
        let deadline = async move {
            stopped(stop).await;
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        };
        let caller = io.connect_info();
        Io::with_caller(Self { io, deadline: deadline.boxed().fuse() }, caller)
    }

    fn open(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut Io>> {
        if self.deadline.is_terminated() || self.deadline.poll_unpin(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(Pin::new(&mut self.io))
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(cx)?.poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().open(cx)?.poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(cx)?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::master_service::master_client::MasterClient;
    use crate::rpc::readiness::Readiness;
    use crate::rpc::{Json, channel, peer_check};
    use common::grpc_status::was_not_executed;
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    #[derive(Debug)]
    struct Starting;

    #[async_trait::async_trait]
    impl Readiness for Starting {
        async fn check(&self) -> Result<()> {
            Err(Error::unavailable("still starting"))
        }
    }

    async fn start() -> ProbeServer {
        serve("127.0.0.1:0".parse().unwrap(), Arc::new(Starting)).await.unwrap()
    }

    async fn get(server: &ProbeServer, path: &str) -> String {
        let (mut stream, mut response) = (TcpStream::connect(server.local_addr()).await.unwrap(), String::new());
        stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes()).await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn the_three_paths_are_served_over_http_1() {
        let server = start().await;
        for (path, status, body) in
            [("/healthz", 200, "ok\n"), ("/readyz", 503, "still starting"), ("/metrics", 200, "# EOF"), ("/other", 404, "serves only")]
        {
            let response = get(&server, path).await;
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(body), "{response}");
        }
    }

    #[tokio::test]
    async fn a_call_is_not_executed_and_no_cluster_is_named() {
        let server = start().await;
        let addresses = [server.local_addr().to_string()];
        let mut client = MasterClient::new(channel::connect(&Tcp::shared(), &addresses[0]).await.unwrap());
        let status = client.submit(Json::default()).await.unwrap_err();
        assert!(status.code() == tonic::Code::Unavailable && was_not_executed(&status), "{status:?}");
        assert!(peer_check::identify(&Tcp::shared(), &addresses).await.is_empty());
    }

    #[tokio::test]
    async fn a_drop_closes_the_port_and_an_unresponsive_connection() {
        let server = start().await;
        let address = server.local_addr();
        // An HTTP/2 client that sends its preface and settings, and then answers no ping.
        let mut silent = TcpStream::connect(address).await.unwrap();
        silent.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        silent.read_u8().await.unwrap();
        let closed = async {
            drop(server);
            // A reset is a close too.
            let _ = silent.read_to_end(&mut Vec::new()).await;
            while TcpListener::bind(address).await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), closed).await.unwrap();
    }
}
