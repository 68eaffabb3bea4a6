//! The check of the masters' release. A rolling upgrade starts from 0.4.0, and an older cluster upgrades with a stop.

use common::Result;
use futures::future::join_all;
use protocol::rpc::net::SharedNet;
use protocol::rpc::raft_service::raft_client::RaftClient;
use protocol::rpc::{Frame, channel};
use std::time::Duration;
use tonic::Code;

/// A master that takes longer counts as stopped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that no master of a release before 0.4.0 runs at `addresses`. Call it before a process touches its folder or the store.
///
/// # Errors
/// `FailedPrecondition`, with the master and the upgrade step.
pub async fn check_masters(net: &SharedNet, addresses: &[String]) -> Result<()> {
    let answers = join_all(addresses.iter().map(|address| tokio::time::timeout(ANSWER_TIMEOUT, is_too_old(net, address)))).await;
    match addresses.iter().zip(answers).find(|(_, answer)| *answer == Ok(true)) {
        Some((address, _)) => Err(master::upgrade::too_old(&format!("the master at {address}"))),
        None => Ok(()),
    }
}

/// Releases 0.2.0 to 0.4.0 have one RPC version, but only 0.4.0 has this method. It refuses the empty question, without an effect.
async fn is_too_old(net: &SharedNet, address: &str) -> bool {
    let Ok(channel) = channel::lazy(net, address) else { return false };
    let answer = RaftClient::new(channel).sees_mark(Frame::default()).await;
    answer.is_err_and(|status| status.code() == Code::Unimplemented)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::rpc::net::Tcp;
    use tonic::service::Routes;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;

    #[tokio::test]
    async fn a_master_without_the_method_is_refused_and_a_stopped_one_is_not() {
        let bind = || TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let (old, silent) = (bind(), bind());
        let addresses = [&silent, &old].map(|port| port.local_addr().unwrap().to_string());
        tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(old));
        check_masters(&Tcp::shared(), &addresses[..1]).await.unwrap();
        let refusal = check_masters(&Tcp::shared(), &addresses).await.unwrap_err().message;
        assert!(refusal.contains(&addresses[1]) && refusal.contains("stop all processes"), "{refusal}");
    }
}
