//! gRPC client channels. All roles connect with the flow-control windows, keep-alive and connect timeout that are set here.

use super::net::{Io, SharedNet};
use super::version;
use boxed::boxed;
use common::{Error, Result};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::Service;

/// Bytes that one unread response stream may have in flight.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Bytes that all streams of one connection may have in flight: far above any number of unread streams,
/// because a query that waits for one stream while the others fill this window would wait for ever.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// The maximum HTTP/2 frame size. With the default of 16 KiB, a message with rows would take hundreds of frames.
pub const MAX_FRAME_BYTES: u32 = 256 << 10;
/// The size of a client's HTTP/2 headers. The default of 16 KiB has no room for the largest bearer token.
pub const MAX_HEADER_LIST_BYTES: u32 = 64 << 10;
/// Time for name resolution and the TCP handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between pings, and the time after which an unanswered ping closes the connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The time that a stage worker has to answer a ping. It runs at a low CPU priority, so it answers late on a busy machine.
pub const STAGE_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection to the role that listens at `address` (`host:port`): made when first used, and again whenever it is lost.
///
/// # Errors
/// `InvalidArgument` if that is not an address.
pub fn lazy(net: &SharedNet, address: &str) -> Result<Channel> {
    Ok(endpoint(net, address, None)?.connect_with_connector_lazy(connector(net)))
}

/// As [`lazy`] for a stage worker, with more product tokens in the `user-agent` header.
pub(super) fn lazy_to_stage_worker(net: &SharedNet, address: &str, products: String) -> Result<Channel> {
    Ok(endpoint(net, address, Some(products))?.keep_alive_timeout(STAGE_KEEP_ALIVE_TIMEOUT).connect_with_connector_lazy(connector(net)))
}

/// A connection to the role that listens at `address`, made now.
///
/// # Errors
/// `InvalidArgument` if that is not an address, `Unavailable` if nobody answers there.
#[boxed]
pub async fn connect(net: &SharedNet, address: &str) -> Result<Channel> {
    let made = endpoint(net, address, None)?.connect_with_connector(connector(net)).await;
    made.map_err(|e| Error::unavailable(format!("cannot connect to {address}: {e}")))
}

fn connector(net: &SharedNet) -> impl Service<Uri, Response = TokioIo<Io>, Error = std::io::Error, Future: Send> + Send + use<> {
    let net = net.clone();
    tower::service_fn(move |to: Uri| {
        let address = to.authority().map(ToString::to_string).unwrap_or_default();
        let dialled = net.dial(address.clone());
        // The timeout is inside the connector, so that tonic reports it as a `ConnectError` like every other failure to connect.
        async move {
            let timed_out = |_| std::io::Error::new(std::io::ErrorKind::TimedOut, "connect timed out");
            let io = tokio::time::timeout(CONNECT_TIMEOUT, dialled).await.map_err(timed_out)??;
            match tls::Connector::current() {
                Some(tls) => tls.connect(&address, io).await.map(Io::new).map(TokioIo::new),
                None => Ok(TokioIo::new(io)),
            }
        }
    })
}

fn endpoint(net: &SharedNet, address: &str, products: Option<String>) -> Result<Endpoint> {
    let endpoint =
        Endpoint::from_shared(format!("http://{address}")).map_err(|e| Error::invalid(format!("'{address}' is not host:port: {e}")))?;
    let agent = net.user_agent().into_iter().chain([version::user_agent()]).chain(products).collect::<Vec<_>>().join(" ");
    let endpoint = endpoint.user_agent(&agent).map_err(|e| Error::corrupt(format!("'{agent}' is not a valid user agent: {e}")))?;
    Ok(endpoint
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_INTERVAL)
        .keep_alive_while_idle(true)
        .max_frame_size(MAX_FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}
