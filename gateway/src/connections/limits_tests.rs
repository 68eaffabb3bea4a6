use super::*;
use axum::Router;
use axum::routing::{get, post};
use bytes::Bytes;
use futures::StreamExt;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tower::ServiceExt;

const SHORT: Duration = Duration::from_millis(50);
const NEVER: Duration = Duration::from_secs(3600);
const PATIENT: Limits = Limits { connections: 100, shared_requests: 100, timeouts: Timeouts { header: NEVER, idle: NEVER, send: NEVER } };

/// A server whose slow routes each hand out a token, which is cancelled when their handler or response is dropped.
struct Server {
    address: SocketAddr,
    started: mpsc::UnboundedReceiver<CancellationToken>,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    async fn start(limits: Limits) -> Self {
        let (sender, started) = mpsc::unbounded_channel();
        let begin = move || {
            let dropped = CancellationToken::new();
            sender.send(dropped.clone()).unwrap();
            dropped.drop_guard()
        };
        let (begin_upload, begin_stream) = (begin.clone(), begin.clone());
        let hang = move || async move {
            let _guard = begin();
            std::future::pending::<()>().await;
        };
        let upload = move |body: Body| async move {
            let _guard = begin_upload();
            body.into_data_stream().count().await.to_string()
        };
        let endless = move || async move {
            let chunks = futures::stream::repeat(Arc::new(begin_stream()));
            Body::from_stream(chunks.map(|_| Ok::<_, Infallible>(Bytes::from_static(&[0; 1 << 16]))))
        };
        let router = Router::new().route("/ok", get(async || "ok")).route("/hang", get(hang));
        let router = router.route("/upload", post(upload)).route("/endless", get(endless));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(serve_within(listener, router, CancellationToken::new(), limits));
        Self { address, started, _task: AbortOnDropHandle::new(task) }
    }

    async fn send(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(text.as_bytes()).await.unwrap();
        stream
    }

    async fn http2(&self) -> Channel {
        Channel::from_shared(format!("http://{}", self.address)).unwrap().connect().await.unwrap()
    }

    async fn started(&mut self) -> CancellationToken {
        soon(self.started.recv()).await.unwrap()
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("the condition is met before the deadline")
}

/// What the server sends until it closes the connection.
async fn until_closed(mut stream: TcpStream) -> String {
    let mut received = Vec::new();
    // A reset counts as closed.
    let _ = soon(stream.read_to_end(&mut received)).await;
    String::from_utf8(received).unwrap()
}

fn get_request(path: &str) -> axum::http::Request<tonic::body::Body> {
    axum::http::Request::get(path).body(tonic::body::Body::empty()).unwrap()
}

#[tokio::test]
async fn unfinished_headers_and_idle_connections_time_out() {
    let server = Server::start(Limits { timeouts: Timeouts { header: SHORT, ..PATIENT.timeouts }, ..PATIENT }).await;
    for stream in [server.send("").await, server.send("GET /ok HTTP/1.1\r\nhost").await] {
        assert_eq!(until_closed(stream).await, "");
    }
    let server = Server::start(Limits { timeouts: Timeouts { idle: SHORT, ..PATIENT.timeouts }, ..PATIENT }).await;
    assert!(until_closed(server.send("GET /ok HTTP/1.1\r\n\r\n").await).await.ends_with("ok"));
}

#[tokio::test]
async fn a_response_that_is_not_read_is_dropped() {
    let mut server = Server::start(Limits { timeouts: Timeouts { send: SHORT, ..PATIENT.timeouts }, ..PATIENT }).await;
    let _http1 = server.send("GET /endless HTTP/1.1\r\n\r\n").await;
    let _http2 = server.http2().await.oneshot(get_request("/endless")).await.unwrap();
    for dropped in [server.started().await, server.started().await] {
        soon(dropped.cancelled()).await;
    }
}

#[tokio::test]
async fn a_disconnect_drops_the_handler_and_the_response() {
    let mut server = Server::start(PATIENT).await;
    for request in ["GET /hang HTTP/1.1\r\n\r\n", "GET /hang HTTP/1.1\r\n\r\nGET /pipelined", "GET /endless HTTP/1.1\r\n\r\n"] {
        let stream = server.send(request).await;
        let dropped = server.started().await;
        drop(stream);
        soon(dropped.cancelled()).await;
    }
    let call = AbortOnDropHandle::new(tokio::spawn(server.http2().await.oneshot(get_request("/hang"))));
    let dropped = server.started().await;
    drop(call);
    soon(dropped.cancelled()).await;
}

#[tokio::test]
async fn at_the_limit_a_new_client_replaces_a_waiting_one_but_no_busy_one() {
    let mut server = Server::start(Limits { connections: 2, ..PATIENT }).await;
    let _busy = server.send("GET /hang HTTP/1.1\r\n\r\n").await;
    let busy = server.started().await;
    let stalled = server.send("POST /upload HTTP/1.1\r\ncontent-length: 9\r\n\r\n1").await;
    server.started().await;
    let idle = server.send("").await;
    assert!(until_closed(server.send("GET /ok HTTP/1.1\r\nconnection: close\r\n\r\n").await).await.ends_with("ok"));
    assert_eq!([until_closed(stalled).await, until_closed(idle).await], ["", ""]);
    assert!(!busy.is_cancelled());
}

#[tokio::test]
async fn many_streams_of_one_connection_do_not_lock_out_others() {
    let mut server = Server::start(Limits { shared_requests: 1, ..PATIENT }).await;
    let (channel, mut calls) = (server.http2().await, Vec::new());
    for _ in 0..=OWN_REQUESTS {
        calls.push(AbortOnDropHandle::new(tokio::spawn(channel.clone().oneshot(get_request("/hang")))));
        server.started().await;
    }
    assert_eq!(channel.oneshot(get_request("/ok")).await.unwrap().status(), 429);
    assert_eq!(server.http2().await.oneshot(get_request("/ok")).await.unwrap().status(), 200);
}
