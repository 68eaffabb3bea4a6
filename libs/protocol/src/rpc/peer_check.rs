//! Cluster identity on the wire, which keeps processes of different clusters apart.
//!
//! - A client names its cluster in the `user-agent` header of every call ([`bind`]).
//! - A server names its cluster in every response, and rejects calls from another cluster without executing them.

use super::channel;
use super::in_process::ServiceRegistry;
use super::net::{Io, Listening, Net, SharedNet};
use super::version::is_wrong_version;
use common::identity::ClusterId;
use common::{Error, Result};
use futures::future::{BoxFuture, join_all};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, header};
use tower::ServiceExt;

/// The `user-agent` product token that precedes a client's cluster id.
const PRODUCT: &str = "stele-cluster/";
/// The response header with the server's cluster id.
pub const CLUSTER_HEADER: &str = "stele-cluster";
/// Marks the rejection of a call from another cluster.
const REJECTED: &str = "stele-wrong-cluster";
/// A peer that takes longer to name its cluster counts as unreachable. Its later calls are still checked.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// The same network, whose channels name `cluster` in every call.
#[must_use]
pub fn bind(net: SharedNet, cluster: ClusterId) -> SharedNet {
    Arc::new(Bound { net, cluster })
}

#[derive(Debug)]
struct Bound {
    net: SharedNet,
    cluster: ClusterId,
}

impl Net for Bound {
    fn listen(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        self.net.listen(at)
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        self.net.dial(address)
    }

    fn local_services(&self) -> Option<&ServiceRegistry> {
        self.net.local_services()
    }

    fn user_agent(&self) -> Option<String> {
        Some(format!("{PRODUCT}{}", self.cluster))
    }
}

/// The rejection of a call, if its headers name another cluster than `own`.
pub(super) fn reject(headers: &HeaderMap, own: &ClusterId) -> Option<Status> {
    let agent = headers.get(header::USER_AGENT)?.to_str().ok()?;
    let caller = agent.split(' ').find_map(|token| token.strip_prefix(PRODUCT)).filter(|caller| *caller != own.as_str())?;
    // `NotMine` tells every client that the call was not executed and may succeed elsewhere.
    let mut status =
        Status::from(Error::not_mine(format!("the process at this address belongs to cluster {own}, not to cluster {caller}")));
    status.metadata_mut().insert(REJECTED, tonic::metadata::MetadataValue::from_static("1"));
    Some(status)
}

/// Whether a call was rejected because the server belongs to another cluster.
#[must_use]
pub fn is_wrong_cluster(status: &Status) -> bool {
    status.metadata().contains_key(REJECTED)
}

/// The error of a failed call to the master at `address`: `FailedPrecondition` if it belongs to another cluster or a distant release.
#[must_use]
pub fn master_error(address: &str, status: Status) -> Error {
    if is_wrong_version(&status) {
        return Error::refused(format!("master {address}: {}", status.message()));
    }
    if is_wrong_cluster(&status) {
        return Error::refused(format!("master {address}: {}: correct `masters`", status.message()));
    }
    status.into()
}

/// The clusters of those `addresses` that answer and name one.
pub async fn identify<'a>(net: &SharedNet, addresses: &'a [String]) -> Vec<(&'a str, ClusterId)> {
    let ask = |address: &'a String| async move {
        let cluster = tokio::time::timeout(IDENTIFY_TIMEOUT, cluster_at(net, address)).await.ok()??;
        Some((address.as_str(), cluster))
    };
    join_all(addresses.iter().map(ask)).await.into_iter().flatten().collect()
}

async fn cluster_at(net: &SharedNet, address: &str) -> Option<ClusterId> {
    let request = Request::get("/healthz").body(Body::empty()).ok()?;
    let response = channel::connect(net, address).await.ok()?.oneshot(request).await.ok()?;
    response.headers().get(CLUSTER_HEADER)?.to_str().ok().map(ClusterId::from)
}

/// Checks that all reachable `masters` belong to the cluster of the object store.
///
/// # Errors
/// `FailedPrecondition`, naming the first master that does not.
pub async fn check_masters(net: &SharedNet, masters: &[String], store_cluster: &ClusterId) -> Result<()> {
    match identify(net, masters).await.into_iter().find(|(_, cluster)| cluster != store_cluster) {
        None => Ok(()),
        Some((address, cluster)) => Err(Error::refused(format!(
            "master {address} belongs to cluster {cluster} but the object store to cluster {store_cluster}: correct `masters` or `store`"
        ))),
    }
}
