//! The listener of a master that has not started Raft yet.
//!
//! It answers the health probes and its peers' census. It rejects every RPC as not executed, so that clients try another master.

use super::census::{CLAIM_HEADER, Claim};
use common::Error;
use common::grpc_status::not_executed;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use protocol::rpc::caller_check;
use protocol::rpc::net::{Io, Listening};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{oneshot, watch};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, StatusCode, Version, header};
use tonic::transport::Server;

/// Serves the master's port until it is dropped or gives up the socket.
pub(crate) struct WaitingServer {
    local_addr: SocketAddr,
    /// Shared with the server task, which locks it for one poll at a time.
    incoming: Arc<Mutex<BoxStream<'static, std::io::Result<Io>>>>,
    status: watch::Sender<WaitStatus>,
    /// Stops the server task when dropped.
    _stop: oneshot::Sender<()>,
}

struct WaitStatus {
    /// The master's entry in `masters`.
    address: String,
    claim: Option<Claim>,
    /// The body of `/readyz`.
    reason: String,
}

impl WaitingServer {
    /// Starts serving, as the master that `masters` lists as `address`.
    pub(super) fn start(listening: Listening, address: String) -> Self {
        let (status, current) = watch::channel(WaitStatus { address, claim: None, reason: "this master is starting".to_owned() });
        let (stop, stopped) = oneshot::channel::<()>();
        let incoming = Arc::new(Mutex::new(listening.incoming));
        let shared = incoming.clone();
        let connections = stream::poll_fn(move |cx| shared.lock().poll_next_unpin(cx)).boxed();
        let service = tower::service_fn(move |request: Request<Body>| {
            let response = respond(&request, &current.borrow());
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let serving = Server::builder().accept_http1(true).serve_with_incoming_shutdown(service, connections, stopped.map(drop));
        tokio::spawn(serving.map(log_failure));
        Self { local_addr: listening.address, incoming, status, _stop: stop }
    }

    /// Sets the answer to the peers' census. `None`: the data folder belongs to a cluster.
    pub(super) fn set_claim(&self, claim: Option<Claim>) {
        self.status.send_modify(|status| status.claim = claim);
    }

    /// Sets the reason that `/readyz` reports, and logs it if it has changed.
    pub(super) fn set_reason(&self, reason: String) {
        if self.status.borrow().reason != reason {
            tracing::info!(%reason, "this master is not ready");
            self.status.send_modify(|status| status.reason = reason);
        }
    }

    /// Stops serving and returns the socket, which stays open throughout.
    pub(crate) fn into_listening(self) -> Listening {
        let incoming = std::mem::replace(&mut *self.incoming.lock(), stream::pending().boxed());
        Listening { address: self.local_addr, incoming }
    }
}

fn log_failure(served: Result<(), tonic::transport::Error>) {
    if let Err(e) = served {
        tracing::error!(error = %e, "the listener of the waiting master failed");
    }
}

fn respond(request: &Request<Body>, status: &WaitStatus) -> Response<Body> {
    const TEXT: &str = "text/plain; charset=utf-8";
    if let Some(refusal) = caller_check::reject(request) {
        return refusal;
    }
    let mut response = match request.uri().path() {
        "/healthz" => page(StatusCode::OK, TEXT, "ok\n".to_owned()),
        "/readyz" if !caller_check::may_see_details(request) => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, "not ready\n".to_owned()),
        "/readyz" => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{}\n", status.reason)),
        "/metrics" => page(StatusCode::OK, common::metrics::CONTENT_TYPE, common::metrics::encode()),
        _ if request.version() != Version::HTTP_2 => {
            page(StatusCode::NOT_FOUND, TEXT, "this RPC port serves only /healthz, /readyz and /metrics\n".to_owned())
        }
        _ => not_executed(Error::unavailable(status.reason.clone())).into_http(),
    };
    let claim = status.claim.filter(|_| caller_check::is_trusted(request));
    if let Some(value) = claim.and_then(|claim| HeaderValue::from_str(&claim.header_value(&status.address)).ok()) {
        response.headers_mut().insert(CLAIM_HEADER, value);
    }
    response
}

fn page(status: StatusCode, content_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(Body::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
