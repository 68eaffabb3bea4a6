//! Telemetry requests to real masters in this process.

use crate::server::Master;
use common::time::SystemClock;
use protocol::catalog::Author;
use protocol::config::MasterConfig;
use protocol::rpc::Json;
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, MasterNode, Reply};
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::{channel, net::Tcp};
use std::path::Path;
use std::time::Duration;

async fn start(folder: &Path, data: &str, masters: Vec<String>) -> Master {
    let store = folder.join("store").to_str().unwrap().to_owned();
    let config = MasterConfig { masters, ..MasterConfig::new("127.0.0.1:0".parse().unwrap(), folder.join(data), store) };
    Master::start(config, SystemClock::shared()).await.unwrap()
}

/// `None` if the master rejects the command.
async fn submit(master: &Master, command: &Command) -> Option<Reply> {
    let mut client = MasterClient::new(channel::connect(&Tcp::shared(), &master.local_addr().to_string()).await.unwrap());
    Some(client.submit(Json::of(command).unwrap()).await.ok()?.into_inner().parse().unwrap())
}

async fn masters(master: &Master) -> Vec<MasterNode> {
    match submit(master, &Command::ListMasters).await {
        Some(Reply::Masters { nodes }) => nodes,
        _ => Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_with_an_author_is_answered_from_memory() {
    let folder = tempfile::tempdir().unwrap();
    let master = start(folder.path(), "a", Vec::new()).await;
    let what = Box::new(Command::Telemetry(TelemetryRequest::DeadServers));
    let command = Command::By { author: Author::default(), what, audited: false };
    assert_eq!(submit(&master, &command).await, Some(Reply::Telemetry(TelemetryReply::DeadServers { servers: Vec::new() })));
    master.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_masters_has_term_lag_and_silence() {
    let folder = tempfile::tempdir().unwrap();
    let first = start(folder.path(), "a", Vec::new()).await;
    let second = start(folder.path(), "b", vec![first.local_addr().to_string()]).await;
    let caught_up = async {
        loop {
            let nodes = masters(&first).await;
            if nodes.len() == 2 && nodes.iter().all(|node| node.votes && node.lag == 0) {
                return nodes;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    for node in tokio::time::timeout(Duration::from_secs(30), caught_up).await.unwrap() {
        assert!(node.term > 0 && node.silent_ms.is_some_and(|silent| !node.leads || silent == 0), "{node:?}");
    }
    first.shutdown().await.unwrap();
    second.shutdown().await.unwrap();
}
