//! Automatic bootstrap of real masters in this process, from the states that a crash can leave.

use super::bootstrap_cluster;
use crate::Master;
use crate::identity;
use crate::raft::Disk;
use common::time::SystemClock;
use common::{ErrorKind, Result, store};
use protocol::config::MasterConfig;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

/// The settings of `count` masters on one store.
fn configs(folder: &Path, count: usize) -> Vec<MasterConfig> {
    let sockets: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let masters: Vec<String> = sockets.iter().map(|socket| socket.local_addr().unwrap().to_string()).collect();
    let store = folder.join("store").to_str().unwrap().to_owned();
    let config = |n: usize| MasterConfig {
        bootstrap: true,
        masters: masters.clone(),
        ..MasterConfig::new(masters[n].parse().unwrap(), folder.join(format!("master{n}")), store.clone())
    };
    (0..count).map(config).collect()
}

async fn start(config: &MasterConfig) -> Result<Master> {
    tokio::time::timeout(Duration::from_secs(60), Master::start(config.clone(), SystemClock::shared())).await.unwrap()
}

/// Leaves the folder as a crash right after the create-if-absent does. Returns the store's cluster id.
async fn crash_after_offer(config: &MasterConfig) -> String {
    let (disk, store) = (Disk::open(&config.data_dir).unwrap(), store::open(&config.store).unwrap());
    identity::offer_candidate(&disk, &store).await.unwrap().cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn the_winner_founds_and_the_loser_joins_after_both_crashed() {
    let folder = tempfile::tempdir().unwrap();
    let configs = configs(folder.path(), 3);
    let cluster = crash_after_offer(&configs[1]).await;
    assert_eq!(crash_after_offer(&configs[0]).await, cluster);
    let (loser, winner) = tokio::join!(start(&configs[0]), start(&configs[1]));
    let (loser, winner) = (loser.unwrap(), winner.unwrap());
    assert_eq!([loser.cluster(), winner.cluster()], [cluster.as_str(); 2]);
    loser.shutdown().await.unwrap();
    let (_, node) = identity::read_folder(&Disk::open(&configs[0].data_dir).unwrap()).unwrap().unwrap();
    assert!(!identity::is_bootstrap_node(node));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_master_founds_restarts_and_refuses_a_wiped_folder() {
    let folder = tempfile::tempdir().unwrap();
    let config = configs(folder.path(), 1).remove(0);
    let first = start(&config).await.unwrap();
    let cluster = first.cluster().to_owned();
    first.shutdown().await.unwrap();
    let again = start(&config).await.unwrap();
    assert_eq!(again.cluster(), cluster);
    again.shutdown().await.unwrap();
    std::fs::remove_dir_all(&config.data_dir).unwrap();
    let e = start(&config).await.map(drop).unwrap_err();
    assert!(e.kind == ErrorKind::FailedPrecondition && e.message.contains("run `stele master restore`"), "{e}");
}

#[tokio::test(flavor = "multi_thread")]
async fn init_founds_once_with_the_same_settings_on_every_master() {
    let folder = tempfile::tempdir().unwrap();
    let configs = configs(folder.path(), 3);
    let cluster = bootstrap_cluster(&configs[0]).await.unwrap();
    for config in &configs {
        assert_eq!(bootstrap_cluster(config).await.unwrap(), cluster);
    }
    let founder = start(&configs[0]).await.unwrap();
    let elsewhere = folder.path().join("elsewhere");
    let mistyped = MasterConfig { store: elsewhere.to_str().unwrap().to_owned(), ..configs[2].clone() };
    assert_eq!(bootstrap_cluster(&mistyped).await.unwrap_err().kind, ErrorKind::FailedPrecondition);
    assert!(!elsewhere.exists());
    let second = start(&configs[1]).await.unwrap();
    assert_eq!([founder.cluster(), second.cluster()], [cluster.as_str(); 2]);
}
