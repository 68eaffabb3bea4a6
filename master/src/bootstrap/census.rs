//! Peer discovery: asks a master's `/healthz` whether that master belongs to a cluster.
//!
//! A master without a cluster says so in a response header. A missing header or a missing answer never counts as "no cluster".

use common::identity::ClusterId;
use futures::future::join_all;
use protocol::rpc::channel;
use protocol::rpc::net::SharedNet;
use protocol::rpc::peer_check::CLUSTER_HEADER;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request};
use tower::ServiceExt;

/// The response header of a master that has no cluster. See [`Claim::header_value`].
pub(super) const CLAIM_HEADER: &str = "stele-master-state";
/// A peer that takes longer to answer counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a master without a cluster says about its data folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// The folder is empty.
    Empty,
    /// The master is trying to create the identity object, and does not know the outcome yet.
    Founding,
}

impl Claim {
    /// The value names the master's address, so that a master with two names is not counted twice.
    pub(super) fn header_value(self, address: &str) -> String {
        match self {
            Self::Empty => format!("empty {address}"),
            Self::Founding => format!("founding {address}"),
        }
    }
}

/// The answer of one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerState {
    /// The name does not resolve, or nothing answers in time.
    Unreachable,
    /// The master has no cluster.
    Waiting(Claim),
    /// A process answers. Members that are still starting name no cluster.
    Running(Option<ClusterId>),
}

/// Asks all `addresses` concurrently. The answers are in the same order.
pub(crate) async fn probe_all(net: &SharedNet, addresses: Vec<String>) -> Vec<(String, PeerState)> {
    let probes: Vec<_> = addresses.iter().map(|address| probe(net, address)).collect();
    let states = join_all(probes).await;
    addresses.into_iter().zip(states).collect()
}

/// Asks one address.
pub(crate) async fn probe(net: &SharedNet, address: &str) -> PeerState {
    match tokio::time::timeout(PROBE_TIMEOUT, response_headers(net, address)).await {
        Ok(Some(headers)) => classify(&headers, address),
        Ok(None) | Err(_) => PeerState::Unreachable,
    }
}

async fn response_headers(net: &SharedNet, address: &str) -> Option<HeaderMap> {
    let request = Request::get("/healthz").body(Body::empty()).ok()?;
    let connected = channel::connect(net, address).await.ok()?;
    let response = connected.oneshot(request).await.ok()?;
    Some(response.headers().clone())
}

fn classify(headers: &HeaderMap, address: &str) -> PeerState {
    let text = |name: &'static str| headers.get(name).and_then(|value| value.to_str().ok());
    let claim = [Claim::Empty, Claim::Founding].into_iter().find(|claim| text(CLAIM_HEADER) == Some(claim.header_value(address).as_str()));
    claim.map_or_else(|| PeerState::Running(text(CLUSTER_HEADER).map(ClusterId::from)), PeerState::Waiting)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_claim_for_the_probed_address_counts_as_empty() {
        let mut headers = HeaderMap::new();
        assert_eq!(classify(&headers, "a:1"), PeerState::Running(None));
        headers.insert(CLAIM_HEADER, Claim::Empty.header_value("a:1").parse().unwrap());
        assert_eq!(classify(&headers, "a:1"), PeerState::Waiting(Claim::Empty));
        assert_eq!(classify(&headers, "alias:1"), PeerState::Running(None));
    }
}
